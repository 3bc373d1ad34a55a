// @ts-check
// bullmq.js JOBS FOLDER PORT plain|wait: adds jobs and does them, until it is killed. See ../jobs.sh.
// With the kind sentinel, PORT is a list of addresses: HOST:PORT,….
const { openSync, writeSync } = require('node:fs');
const { setImmediate, setTimeout } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const { Redis } = require('ioredis');

const [jobs, folder, port, kind] = process.argv.slice(2);
const [accepted, done, repeated] = ['accepted', 'done', 'repeated'].map(name => openSync(`${folder}/${name}`, 'a'));
const sentinels = port.split(',').map(one => ({ host: one.split(':')[0], port: Number(one.split(':')[1]) }));
const address = kind === 'sentinel'
  ? { sentinels, name: 'flotilla', failoverDetector: true, sentinelCommandTimeout: 1000, connectTimeout: 1000 }
  : { host: '127.0.0.1', port: Number(port) };
const connect = () => new Redis({ ...address, maxRetriesPerRequest: null });
const connection = connect();
const queue = new Queue('jobs', { connection }).on('error', console.error);

const options = { connection: connect(), concurrency: 50, lockDuration: 10_000, stalledInterval: 5000, maxStalledCount: 10 };
new Worker('jobs', async job => writeSync(done, `${job.data}\n`), options)
  .on('stalled', id => writeSync(repeated, `${id.slice('job'.length)}\n`))
  .on('error', console.error);

let next = 0;

/** @type {Promise<unknown> | undefined} */
let waiting;

// WAIT blocks its connection, so the jobs that were answered together share one.
const replicated = () => waiting ??= setImmediate().then(() => {
  waiting = undefined;
  return connection.wait(1, 0);
});

async function produce() {
  for (let number; (number = ++next) <= Number(jobs);) {
    while (!await queue.add('job', number, { jobId: `job${number}` }).catch(console.error)) await setTimeout(100);
    if (kind === 'wait') await replicated();
    writeSync(accepted, `${number}\n`);
  }
}

Array.from({ length: 50 }, produce);
