/**
 * A process that keeps acquiring one lock to increment a counter in its parent. It writes even if
 * its signal has aborted, as a holder does that is paused between the check and the write.
 */
import { once } from 'node:events';
import { setTimeout as wait } from 'node:timers/promises';
import { connect } from '../../../../dist/src/client/index.js';

const SAMPLE_MS = 5;
const PAUSE_MS = 200;

const { urls, token, ttl } = JSON.parse(process.argv[2]);
const client = connect(urls, { token });
process.once('disconnect', () => process.exit());

async function request(message) {
  process.send(message);
  const [response] = await once(process, 'message');
  return response;
}

for (;;) {
  const lock = await client.lock('counter', { ttl });
  const held = {};
  // A signal stays aborted, so one that has not aborted had not at the earlier time either.
  const sample = () => {
    const nowNs = process.hrtime.bigint();
    if (lock.signal.aborted) return;
    held.fromNs ??= nowNs;
    held.untilNs = nowNs;
  };
  sample();
  const timer = setInterval(sample, SAMPLE_MS);
  const { value } = await request({ op: 'read', token: lock.token });
  sample();
  if (value !== undefined) await request({ op: 'write', token: lock.token, value: value + 1 });
  clearInterval(timer);
  sample();
  await request({ op: 'report', token: lock.token, ...held });
  await lock.release();
  await wait(PAUSE_MS);
}
