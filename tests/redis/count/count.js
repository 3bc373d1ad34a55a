// Counts and reads with a client of Node.js until the process is stopped. judge.py describes the output.
const { setTimeout: sleep } = require('node:timers/promises');

async function attempt(client, command, key) {
  try {
    console.log(`${command} ${key} ${(await client[command](key)) ?? 0}`);
    return true;
  } catch (error) {
    console.log(`${command}? ${key} ${error}`);
    return false;
  }
}

async function count(client, key) {
  for (;;) {
    await attempt(client, 'incr', key);
    while (!(await attempt(client, 'get', key))) await sleep(100);
    await sleep(100);
  }
}

module.exports = (client, name) => {
  for (let i = 0; i < 6; i++) count(client, `${name}:${i}`);
};
