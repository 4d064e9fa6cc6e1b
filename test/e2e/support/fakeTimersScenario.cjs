/**
 * Uses every kind of timer in the client while fake timers are installed and never advanced. It is
 * CommonJS so that every test runner can load it unchanged.
 */
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:net');

/** `load` returns the client module, and `before` is called with the name of each step. */
exports.run = async (url, load, before) => {
  before('import');
  const { connect } = await load();
  before('connect');
  const cache = connect(url, { timeoutMs: 60_000 });
  await cache.ping();
  before('call');
  await cache.set('key', 'value');
  assert.equal(await cache.get('key'), 'value');
  await cache.close();

  // Reconnecting and the deadline need timers and a clock that advance.
  const broken = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  await once(broken, 'listening');
  const retrying = connect(`ws://127.0.0.1:${broken.address().port}`, { timeoutMs: 50 });
  try {
    // The call is made at once, because after 50 ms without a node it would fail without a timer.
    await Promise.all([
      assert.rejects(retrying.get('key'), { code: 'TIMEOUT' }),
      once(broken, 'connection').then(() => once(broken, 'connection')),
    ]);
  } finally {
    // Either would keep the test runner alive after a failure.
    broken.close();
    await retrying.close();
  }
};
