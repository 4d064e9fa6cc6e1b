/** The node that the client sends strong calls to. */
import { expect, test } from 'vitest';
import { STATUS } from '../../../src/protocol/status.js';
import { applyChange } from '../../../src/topology/change.js';
import { wantedVoters } from '../../../src/topology/shards.js';
import { firstTopology, member } from '../cluster/support/clusters.js';
import { FakeCluster } from './support/fakeCluster.js';
import { FakeEnvironment, track } from './support/fakeEnvironment.js';

/** Its shard prefers the leader `a`. */
const KEY = 'b';

test('the node that served after a refusal gets the strong calls for a while', async () => {
  const env = new FakeEnvironment();
  const nodes = new FakeCluster(env, ['a', 'b'], 2);
  const shards = Array.from({ length: 8 }, () => ({ generation: 1, founder: '0'.repeat(16) }));
  nodes.topology = { ...nodes.topology, shards };
  const client = await nodes.connect({ keepAliveMs: 600_000 });
  await nodes.connectAndRead(client, nodes.keysOf('b', 1)[0] ?? '', 'b');

  /** Writes a key, and returns the nodes that were asked. */
  const write = async (key: string, leader: string): Promise<string> => {
    for (const id of 'ab') nodes.socket(id).frames.length = 0;
    const result = track(client.strong.set(key, 'v'));
    let asked = '';
    for (const id of 'abab') {
      await env.tick();
      const status = id === leader ? STATUS.OK : STATUS.UNAVAILABLE;
      for (const { id: requestId, opcode } of nodes.received(id)) {
        nodes.socket(id).frames.length = 0;
        nodes.socket(id).respond({ id: requestId, opcode, status });
        asked += id;
      }
    }
    expect(result.value).toBe(true);
    return asked;
  };

  expect(await write(KEY, 'b')).toBe('ab');
  for (let n = 0; n < 10; n++) expect(await write(`k${n}`, 'b')).toBe('b');
  expect(await write(KEY, 'a')).toBe('ba');
  expect(await write(KEY, 'b')).toBe('ab');
  await env.advance(30_000);
  expect(await write(KEY, 'a')).toBe('a');
});

test('a demoted node is the last choice in each shard, once all nodes agree on that', () => {
  const shards = Array.from({ length: 8 }, () => ({ generation: 1, founder: '0'.repeat(16) }));
  const first = { ...firstTopology([...'abc'].map((id) => member(id))), shards };
  const topology = applyChange(first, { kind: 'demote', ids: ['a'] });
  const leadersAt = (clusterVersion: number): string =>
    wantedVoters({ ...topology, clusterVersion })
      .map(([leader]) => leader?.id)
      .join('');
  expect([leadersAt(3), leadersAt(4)]).toEqual(['abcabcab', 'bbccbcbb']);
});
