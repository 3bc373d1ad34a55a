// ioredis counts and reads: node ioredis.js NAME PORT [cluster].
const Redis = require('ioredis');
const count = require('./count');

const [name, port, kind] = process.argv.slice(2);
const address = { host: '127.0.0.1', port };
const client = kind === 'cluster'
  ? new Redis.Cluster([address], process.env.RESEND ? {} : { retryDelayOnFailover: 0 })
  : new Redis({ ...address, ...(process.env.RESEND ? {} : { autoResendUnfulfilledCommands: false }) });
for (const event of ['error', 'node error']) client.on(event, (error) => console.error(`${error}`));
count(client, name);
