// One application process. For each message `{ key, calls, options }` it makes that many concurrent
// `getOrSet` calls. Its loader reports 'loading' and waits for the message 'finish'.
import { connect } from '../../../dist/src/client/index.js';

// A node that misses one of these limits counts as lost, and each process then runs its own loader.
const limits = { timeoutMs: 60_000, connectTimeoutMs: 60_000, stallMs: 60_000, hedgeMs: 15_000 };
const client = connect(process.argv[2], limits);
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
  const call = () => client.getOrSet(key, load, { hardTimeout: '10m', ...options }).catch(String);
  const results = Array.from({ length: calls }, call);
  // The first `has` follows the read of `getOrSet`, and the second its request for the lease.
  await client.has(key);
  await client.has(key);
  process.send('started');
  process.send({ values: await Promise.all(results) });
});
await client.ping();
process.send('ready');
