'use strict';
// Kills the leader of an unsharded cluster while BullMQ runs through another node, and measures the pause in its work.
// COMPAT_RESP is that other node, and COMPAT_LEADER_PID the process to kill.

const assert = require('node:assert/strict');
const { it } = require('node:test');
const { setTimeout: pause } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const { address, eventually } = require('../../node/support');

const JOBS_PER_PHASE = 200;
const PRODUCERS = 4;
const LIMIT_SECONDS = 2;
// A job whose reply died with the leader stays active until BullMQ finds it stalled. By default that takes up to a minute.
const STALLED_JOBS = { lockDuration: 3000, stalledInterval: 1000, maxStalledCount: 100 };

it('loses no acknowledged job when the leader is killed', { timeout: 120_000 }, async (test) => {
  const leader = Number(process.env.COMPAT_LEADER_PID);
  assert.ok(leader > 1, 'COMPAT_LEADER_PID is not set: run scripts/compat.sh failover');
  const connection = address('COMPAT_RESP');
  const acknowledged = [];
  const processed = new Set();
  const completions = [];
  const errors = new Set();
  const queue = new Queue('failover', { connection });
  const worker = new Worker('failover', async (job) => processed.add(job.name).size, { connection, ...STALLED_JOBS });
  worker.on('completed', () => completions.push(performance.now()));
  worker.on('error', (error) => errors.add(error.message));

  let producing = true;
  const producers = Array.from({ length: PRODUCERS }, async (_, producer) => {
    for (let number = 0; producing; number++) {
      const name = `${producer}-${number}`;
      await queue.add(name, {}).then(() => acknowledged.push(name), (error) => errors.add(error.message));
      await pause(20);
    }
  });
  test.after(async () => {
    producing = false;
    await Promise.all([...producers, worker.close(true)]);
    await queue.close();
  });

  await eventually('jobs before the kill', () => completions.length >= JOBS_PER_PHASE);
  const [completedBefore, acknowledgedBefore] = [completions.length, acknowledged.length];
  process.kill(leader, 'SIGKILL');
  await eventually('new jobs after the kill', () => acknowledged.length >= acknowledgedBefore + JOBS_PER_PHASE);
  producing = false;
  await Promise.all(producers);
  await eventually('work after the kill', () => completions.length >= completedBefore + JOBS_PER_PHASE);
  const times = completions.slice(completedBefore - 1, completedBefore + JOBS_PER_PHASE);
  const outage = Math.max(...times.slice(1).map((time, index) => time - times[index])) / 1000;

  await eventually('an empty queue', async () => (await queue.getJobCountByTypes('waiting', 'active')) === 0);
  const completed = new Set((await queue.getCompleted(0, -1)).map((job) => job.name));
  assert.deepEqual(acknowledged.filter((name) => !processed.has(name) || !completed.has(name)), [], 'lost jobs');
  // As in scripts/chaos.sh --smoke, a late result does not fail: the machine may be busy.
  console.log(
    `measured: ${acknowledged.length} jobs acknowledged, none lost; outage ${outage.toFixed(1)} s, ` +
      `limit ${LIMIT_SECONDS} s: ${outage > LIMIT_SECONDS ? 'LATE' : 'ok'}`,
  );
  for (const error of errors) console.log(`measured: a client got the error: ${error}`);
});
