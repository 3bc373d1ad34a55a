// @ts-check
// hit-rate.js PORT KEYS: reads keys with Zipf's distribution, and writes each that it misses. Prints the percent of hits after the cache
// has warmed up, and the mean number of its records then. See ../hit-rate.sh.
const { createHash } = require('node:crypto');
const { Redis } = require('ioredis');

const [port, keys] = process.argv.slice(2).map(Number);
const EXPONENT = 0.99;
const READS = 6 * keys;
const VALUE = 'x'.repeat(1000);
const cache = new Redis({ host: '127.0.0.1', port, db: 1, enableAutoPipelining: true });

let sum = 0;
const sums = Float64Array.from({ length: keys }, (_, rank) => sum += (rank + 1) ** -EXPONENT);

/** Every run reads the same keys, and popular ones do not lie together. @param {number} read */
function keyOf(read) {
  const wanted = sum * createHash('md5').update(`${read}`).digest().readUInt32LE() / 2 ** 32;
  let low = 0;
  for (let high = keys - 1; low < high;) {
    const middle = (low + high) >> 1;
    if (sums[middle] < wanted) low = middle + 1;
    else high = middle;
  }

  return createHash('md5').update(`key${low}`).digest('hex').slice(0, 16);
}

/** @type {number[]} */
const sizes = [];
let reads = 0;
let hits = 0;

async function run() {
  while (reads < READS) {
    const read = reads++;
    const key = keyOf(read);
    const isWarm = read >= READS / 2;
    if (await cache.get(key) === null) await cache.set(key, VALUE);
    else if (isWarm) hits++;
    if (isWarm && read % 1000 === 0) sizes.push(await cache.dbsize());
  }
}

Promise.all(Array.from({ length: 50 }, run)).then(() => {
  console.log((200 * hits / READS).toFixed(1), Math.round(sizes.reduce((a, b) => a + b) / sizes.length));
  process.exit();
});
