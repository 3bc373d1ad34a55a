// Reads through the client-side cache of node-redis: node node-redis.js PORT [cluster]. For each key on its input, it prints the value.
const { createClient, createCluster } = require('redis6');
const { createInterface } = require('node:readline');

const [port, kind] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;
const caching = { RESP: 3, clientSideCache: { ttl: 0, maxEntries: 0, evictPolicy: 'LRU' } };
const client = kind === 'cluster' ? createCluster({ rootNodes: [{ url }], ...caching }) : createClient({ url, ...caching });
for (const event of ['error', 'node-error']) client.on(event, (error) => console.error(`${error}`));

client.connect().then(async () => {
  for await (const key of createInterface({ input: process.stdin })) {
    console.log(await client.get(key).catch((error) => `failed: ${error}`));
  }
});
