/** Requests that wait in the coordinator while their client does not read its responses. */
import { expect, test } from 'vitest';
import { LEVEL_QUORUM } from '../../../../src/protocol/wire.js';
import { concat, encodeRequest, OP, type Request, STATUS } from '../../../support/wire.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedPipelines } from '../support/linkedPipelines.js';

const set = (id: number, value: string): Request => ({ op: OP.SET, id, key: 'k', value });
const get = (id: number): Request => ({ op: OP.GET, id, key: 'k' });
/** The other node has no copy, so this returns the local value. */
const quorumGet = (id: number): Request => ({ ...get(id), level: LEVEL_QUORUM });

/** A paused client of one of two nodes, which has sent `requests` in one frame. */
function pausedAfter(...requests: readonly Request[]) {
  const members = ['a', 'b'].map((id) => member(id, { host: id }));
  const cluster = new LinkedPipelines(firstTopology(members));
  const { pipeline } = cluster.node('a');
  const client = cluster.node('a').openClient();
  client.pause();
  pipeline.submit(client, concat(requests.map((request) => encodeRequest(request))));
  cluster.run();
  const results = (): (string | number)[] =>
    client.responses
      .toSorted((a, b) => a.id - b.id)
      .map(({ status, hasValue, body }) => (hasValue ? `${Buffer.from(body)}` : status));
  return { cluster, pipeline, client, results };
}

test('they time out and free their memory, which other clients share', () => {
  const { cluster, client, results } = pausedAfter(set(1, 'v'), quorumGet(2), set(3, 'w'));
  cluster.run(4_000);
  expect(results()).toEqual([]);
  cluster.run(2_000);
  expect(results()).toEqual([STATUS.TIMEOUT, STATUS.TIMEOUT]);
  expect(client.forwardedBytes).toBe(0);
});

test.each([
  ['a write', set(3, 'w'), 'w'],
  ['a clear', { op: OP.CLEAR, id: 3 }, STATUS.NOT_FOUND],
])('they and %s behind them stay in order when the topology changes', (_, write, last) => {
  const { cluster, pipeline, client, results } = pausedAfter(
    set(1, 'v'),
    quorumGet(2),
    write,
    get(4),
  );
  pipeline.reroute();
  pipeline.resume(client);
  cluster.run(10);
  expect(results()).toEqual([STATUS.OK, 'v', STATUS.OK, last]);
});

test('frames behind a waiting clear count as memory of the connection', () => {
  const { cluster, pipeline, client } = pausedAfter(
    set(1, 'v'),
    quorumGet(2),
    { op: OP.CLEAR, id: 3 },
    set(4, 'v'.repeat(1000)),
  );
  expect(client.blockedBytes).toBeGreaterThan(1000);
  pipeline.resume(client);
  cluster.run(10);
  expect(client.blockedBytes).toBe(0);
});
