// @ts-check
// backlogs.js PORT drain|trim|flow FACTOR: one large step of BullMQ. Prints its time, and whether it was done or refused whole.
// See ../backlogs.sh.
const assert = require('node:assert');
const { once } = require('node:events');
const { FlowProducer, Queue, Worker } = require('bullmq');
const { Redis } = require('ioredis');

const [port, step, factor] = process.argv.slice(2);
const connect = () => new Redis({ host: '127.0.0.1', port: Number(port), maxRetriesPerRequest: null });
const connection = connect();
const queue = new Queue('jobs', { connection });
const BATCH = 1000;

/** @param {number} count @param {number} from */
const numbers = (count, from = 0) => Array.from({ length: count }, (_, i) => from + i);

/**
 * BullMQ adds the first 100,000 jobs. Further ones are copies, which is quicker.
 * @param {number} count
 */
async function fill(count) {
  for (let from = 1; from <= Math.min(count, 100_000); from += BATCH) {
    await queue.addBulk(numbers(BATCH, from).map(number => ({ name: 'mail', data: { to: `user${number}@example.com` } })));
  }

  const job = await connection.hgetall('bull:jobs:1');
  for (let from = 100_001; from <= count; from += BATCH) {
    const ids = numbers(BATCH, from);
    await connection.pipeline([...ids.map(id => ['hset', `bull:jobs:${id}`, job]), ['lpush', 'bull:jobs:wait', ...ids]]).exec();
  }

  await connection.set('bull:jobs:id', count);
}

/**
 * @param {() => Promise<unknown>} work
 * @param {() => Promise<number>} measure
 * @param {number} expected
 */
async function judge(work, measure, expected) {
  const before = await measure();
  const began = performance.now();
  const refusal = await work().then(() => undefined, error => String(error.message));
  const seconds = ((performance.now() - began) / 1000).toFixed(2);
  assert.strictEqual(await measure(), refusal ? before : expected, refusal);
  console.log(refusal ? `${seconds} s, refused whole: ${refusal.slice(0, 160)}` : `${seconds} s`);
}

const countJobs = async () => (await connection.dbsize()) - (await connection.exists(
  ...['id', 'meta', 'wait', 'marker', 'events', 'completed', 'active', 'stalled-check', 'stalled'].map(name => `bull:jobs:${name}`)));

async function drain() {
  await fill(100_000 * Number(factor));
  await judge(() => queue.drain(), countJobs, 0);
}

// The job that finishes next removes all finished ones beyond its count.
async function trim() {
  const count = 50_000 * Number(factor);
  await fill(count);
  await connection.del('bull:jobs:wait');
  for (let from = 1; from <= count; from += BATCH) {
    await connection.zadd('bull:jobs:completed', ...numbers(BATCH, from).flatMap(id => [id, id]));
  }

  await queue.add('last', {}, { removeOnComplete: 10 });
  const worker = new Worker('jobs', undefined, { connection: connect() });
  await worker.waitUntilReady();
  const job = await worker.getNextJob('token');
  await judge(() => job.moveToCompleted('sent', 'token', false), () => connection.zcard('bull:jobs:completed'), 10);
}

async function flow() {
  const count = 10_000 * Number(factor);
  const producer = new FlowProducer({ connection });
  await producer.waitUntilReady();
  const children = numbers(count).map(number => ({ name: 'part', queueName: 'jobs', data: { number } }));
  await judge(() => producer.add({ name: 'whole', queueName: 'wholes', children }), () => connection.llen('bull:jobs:wait'), count);
}

once(connection, 'ready').then({ drain, trim, flow }[step]).then(() => process.exit(0));
