// One application process. For each message `{ key, calls, options }` it makes that many concurrent
// `getOrSet` calls. Its loader reports 'loading' and waits for the message 'finish'.
import { connect } from '../../../dist/src/client/index.js';

// A node that is silent for `hedgeMs` counts as hung, and then each process runs its own loader.
const client = connect(process.argv[2], { timeoutMs: 60_000, hedgeMs: 10_000 });
let finish = () => {};

function load() {
  process.send('loading');
  return new Promise((resolve) => {
    finish = () => resolve(process.pid);
  });
}

process.on('disconnect', () => process.exit());
process.on('message', async (message) => {
  if (message === 'finish') return finish();
  const { key, calls, options } = message;
  const results = Array.from({ length: calls }, () => client.getOrSet(key, load, options));
  // The first `has` follows the read of `getOrSet`, and the second its request for the lease.
  await client.has(key);
  await client.has(key);
  process.send('started');
  process.send({ values: await Promise.all(results) });
});
await client.ping();
process.send('ready');
