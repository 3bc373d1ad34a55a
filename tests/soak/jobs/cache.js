// @ts-check
// cache.js PORT MEBIBYTES: writes so much to the cache in database 1. Meanwhile it renews locks in database 2, and runs a queue in 3.
// It fails at the first error, lost lock or lost job. See ../cache.sh.
const assert = require('node:assert');
const { randomBytes } = require('node:crypto');
const { setTimeout } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const { Redis } = require('ioredis');

const [port, mebibytes] = process.argv.slice(2).map(Number);
const VALUE_BYTES = 8 << 10;
const LOCK_MS = 3000;
const RENEW = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('pexpire', KEYS[1], ARGV[2]) end return 0";

/** Each database goes through another node. @param {number} db */
const connect = db => new Redis({ host: '127.0.0.1', port: port + db - 1, db, maxRetriesPerRequest: null }).on('error', assert.ifError);
const [cache, locks] = [connect(1), connect(2)];
const queue = new Queue('jobs', { connection: connect(3), defaultJobOptions: { removeOnComplete: true } }).on('error', assert.ifError);
const seen = { writes: 0, longestWriteMs: 0, renewals: 0, longestRenewalMs: 0, added: 0, done: 0 };
const isWriting = () => seen.writes * VALUE_BYTES < mebibytes * 2 ** 20;

async function write() {
  while (isWriting()) {
    const began = performance.now();
    const key = `page:${++seen.writes}:`.split('').reverse().join(''); // So new keys lie among old ones.
    assert.equal(await cache.set(key, randomBytes(VALUE_BYTES)), 'OK'); // Random bytes can't be compressed.
    seen.longestWriteMs = Math.max(seen.longestWriteMs, Math.round(performance.now() - began));
  }
}

/** @param {number} number */
async function hold(number) {
  assert.equal(await locks.set(`lock:${number}`, 'mine', 'PX', LOCK_MS, 'NX'), 'OK');
  for (; isWriting(); seen.renewals++) {
    await setTimeout(LOCK_MS / 3);
    const began = performance.now();
    assert.equal(await locks.eval(RENEW, 1, `lock:${number}`, 'mine', LOCK_MS), 1, 'a lock is lost');
    seen.longestRenewalMs = Math.max(seen.longestRenewalMs, Math.round(performance.now() - began));
  }
}

async function produce() {
  for (; isWriting(); seen.added++) {
    await Promise.all([queue.add('job', seen.added), setTimeout(20)]);
  }

  for (const end = Date.now() + 10_000; seen.done < seen.added && Date.now() < end;) await setTimeout(50);
  assert.equal(seen.done, seen.added, 'jobs are lost');
}

new Worker('jobs', async () => ++seen.done, { connection: connect(3), concurrency: 10 })
  .on('error', assert.ifError)
  .on('stalled', id => assert.fail(`the lock of job ${id} is lost`));
Promise.all([produce(), ...Array.from({ length: 32 }, write), ...Array.from({ length: 20 }, (_, number) => hold(number))]).then(() => {
  console.log(seen);
  process.exit();
});
