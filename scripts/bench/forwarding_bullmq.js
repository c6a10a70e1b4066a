// Adds and processes BullMQ jobs for forwarding_bench.py, and prints the jobs per second of each phase as JSON.

const { Queue, Worker } = require('bullmq');

const CONCURRENCY = 40;

async function rate(count, work) {
  const began = performance.now();
  await work();
  return (1000 * count) / (performance.now() - began);
}

async function main([host, port, batches]) {
  const connection = { host, port: Number(port) };
  const queue = new Queue('bench', { connection, defaultJobOptions: { removeOnComplete: true } });
  await queue.waitUntilReady();
  const jobs = Array.from({ length: CONCURRENCY }, (_, number) => ({ name: 'job', data: { number } }));
  const count = Number(batches) * CONCURRENCY;
  const inBatches = (add) => async () => {
    for (let added = 0; added < count; added += CONCURRENCY) await add();
  };
  const add = await rate(count, inBatches(() => Promise.all(jobs.map((job) => queue.add(job.name, job.data)))));
  const addBulk = await rate(count, inBatches(() => queue.addBulk(jobs)));
  const worker = new Worker('bench', async () => {}, { connection, concurrency: CONCURRENCY, autorun: false });
  await worker.waitUntilReady();
  let left = 2 * count;
  const processAll = (resolve, reject) => {
    worker.on('completed', () => --left || resolve()).on('error', reject);
    worker.run().catch(reject);
  };
  const processed = await rate(left, () => new Promise(processAll));
  await worker.close();
  await queue.close();
  console.log(JSON.stringify({ 'BullMQ add': add, 'BullMQ addBulk': addBulk, 'BullMQ worker': processed }));
}

main(process.argv.slice(2));
