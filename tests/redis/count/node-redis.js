// node-redis counts and reads: node node-redis.js NAME PORT [cluster].
const { createClient, createCluster } = require('redis');
const count = require('./count');

const [name, port, kind] = process.argv.slice(2);
const url = `redis://127.0.0.1:${port}`;
const client = kind === 'cluster' ? createCluster({ rootNodes: [{ url }] }) : createClient({ url });
for (const event of ['error', 'node-error']) client.on(event, (error) => console.error(`${error}`));
client.connect().then(() => count(client, name));
