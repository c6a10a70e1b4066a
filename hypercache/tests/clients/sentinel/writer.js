'use strict';
// The ioredis writer for run.py.

const { setTimeout: sleep } = require('node:timers/promises');
const Redis = require('ioredis');

const [key, ...addresses] = process.argv.slice(2);
const sentinels = addresses.map((address) => address.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
const client = new Redis({ sentinels, name: 'mymaster' });
const report = (error) => console.error(`${key}: ${error.message}`);
client.on('error', report);

async function write(number) {
  await client.sadd(key, number);
  const info = await client.info('server').catch(() => 'node_id:unknown');
  console.log(`${number} ${info.match(/node_id:(\S+)/)[1]}`);
}

async function main() {
  for (let number = 0; ; number++) {
    await write(number).catch(report);
    await sleep(10);
  }
}

main();
