/** Multi-key calls in which an unreachable node owns some of the keys. */
import { expect, test } from 'vitest';
import { BATCH_SLICE } from '../../../src/client/calls/batchCall.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** More keys than a batch writes to one node in one slice. */
const KEYS = 3 * BATCH_SLICE;

test('unsent writes move to other owners and are not sent twice', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const client = await nodes.connect({ timeoutMs: 60_000 });
  const keys = Array.from({ length: KEYS }, (_, n) => `key:${n}`);
  const result = track(client.setMany(keys.map((key) => [key, 1])));
  const received: string[] = [];
  const serve = async (): Promise<void> => {
    for (let tick = 0; tick < KEYS / BATCH_SLICE + 2; tick++) {
      await env.tick();
      const requests = nodes.received('a');
      nodes.socket('a').frames.length = 0;
      if (requests.length > 0) nodes.socket('a').respondTo(requests);
      received.push(...requests.map(({ key }) => key));
    }
  };
  await serve();
  expect(result.state).toBe('pending');
  await env.advance(300);
  await serve();
  expect(result.value).toBe(KEYS);
  expect(received.sort()).toEqual(keys.sort());
  nodes.handshake('b');
  await env.tick();
  expect(nodes.received('b')).toEqual([]);
});
