import { expect, it } from 'vitest';
import { storedKey } from '../../../../src/base/databases.js';
import { requestsOf } from '../../../../src/cluster/repair/batches.js';
import { firstRequest } from '../../../../src/protocol/requestReader.js';
import { OP_SCAN } from '../../../../src/protocol/wire.js';
import { ClusterItems } from '../../../../src/server/backup/clusterItems.js';
import { selectSources } from '../../../../src/server/backup/sourceNodes.js';
import { layout, member } from '../../cluster/support/clusters.js';
import { ClusterFixture } from './clusterFixture.js';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');

/** Backs up through node `a`, which is scanned last. Returns `key=value` for each item. */
function backUp(
  cluster: ClusterFixture,
  onBatch = (_: Uint8Array[]): void => {},
): Promise<string[]> {
  const read = async (): Promise<string[]> => {
    const { deps } = cluster.node('a');
    const selection = await selectSources(deps);
    if (typeof selection === 'string') throw new Error(selection);
    const items: string[] = [];
    for await (const batch of new ClusterItems(deps, selection).batches()) {
      items.push(
        ...requestsOf(Buffer.concat(batch))
          .map(firstRequest)
          .map((it) => `${text(it.key())}=${text(it.value())}`),
      );
      onBatch(batch);
    }
    return items.sort();
  };
  return cluster.run(read());
}

/** Calls `action` once, just before the node's keys are listed. */
function beforeScanOf(cluster: ClusterFixture, id: string, action: () => void): void {
  cluster.onRequest = (to, opcode) => {
    if (to !== id || opcode !== OP_SCAN) return;
    cluster.onRequest = () => {};
    action();
  };
}

const STATES = ['absent', 'old', 'new', 'deleted'] as const;

it.each([
  ['three nodes', 'abc', false],
  ['more nodes than copies', 'abcde', false],
  ['a migration', 'abcd', true],
])('takes the newest copy once, whatever the owners have: %s', async (_, ids, isMigrating) => {
  const cluster = new ClusterFixture(ids, 3);
  const { view } = cluster.node('a').deps;
  const previous = layout([member('b'), member('c'), member('d')], 3);
  if (isMigrating) view.setTopology({ ...cluster.topology, previous });
  const expected: string[] = [];
  // Each combination of states, with several sets of owners and databases, on several pages.
  for (let n = 0; n < 11 * STATES.length ** 3; n++) {
    const key = storedKey(n % 11, Buffer.from(`key ${n}`));
    const owners = view.groupsOf(key)[0] ?? [];
    const states = owners.map(({ id }, at) => {
      const state = STATES[(n >> (2 * at)) & 3];
      if (state === 'deleted') cluster.put(id, key, undefined, 1);
      else if (state !== 'absent') cluster.put(id, key, state, state === 'old' ? 2 : 0);
      return state;
    });
    const newest = (['new', 'deleted', 'old'] as const).find((state) => states.includes(state));
    if (newest === 'new' || newest === 'old') expected.push(`${text(key)}=${newest}`);
    const others = [...ids].filter((id) => !view.route(key).some((owner) => owner.id === id));
    cluster.put(others.join(''), key, 'left on a former owner');
  }
  expect(await backUp(cluster)).toEqual(expected.sort());
});

it('neither loses nor repeats a key that is repaired between two scans', async () => {
  const cluster = new ClusterFixture('abc', 3);
  cluster.put('b', 'taken', '1');
  cluster.put('c', 'ahead', '2');
  beforeScanOf(cluster, 'c', () => {
    cluster.put('ac', 'taken', '1');
    cluster.put('b', 'ahead', '2');
  });
  expect(await backUp(cluster)).toEqual(['ahead=2', 'taken=1']);
});

it('is not silent while it leaves all keys to later sources', async () => {
  const cluster = new ClusterFixture('abc', 3);
  for (let n = 0; n < 1_000; n++) cluster.put('abc', `${n}`.padEnd(800), '');
  cluster.tickMs = 200;
  let batches = 0;
  let batchesOfFirstSource = 0;
  beforeScanOf(cluster, 'c', () => {
    batchesOfFirstSource = batches;
  });
  expect(await backUp(cluster, () => batches++)).toHaveLength(1_000);
  expect(batchesOfFirstSource).toBeGreaterThan(0);
});

it.each(['abc', 'abcde'])('sends no request of its own for a key in sync: %s', async (ids) => {
  const cluster = new ClusterFixture(ids, 3);
  for (let n = 0; n < 1_000; n++) cluster.put(ids, `${n}`, 'value');
  let requests = 0;
  cluster.onRequest = () => requests++;
  expect(await backUp(cluster)).toHaveLength(1_000);
  expect(requests).toBeLessThan(250);
});

it('reads the values that are too large for a page in small batches', async () => {
  const cluster = new ClusterFixture('ab', 2);
  for (let n = 0; n < 40; n++) cluster.put(n % 2 ? 'ab' : 'b', `${n}`, 'v'.repeat(200_000));
  const sizes: number[] = [];
  expect(await backUp(cluster, (batch) => sizes.push(batch.length))).toHaveLength(40);
  expect(Math.max(...sizes)).toBe(3);
});

type Fault = (cluster: ClusterFixture) => unknown;
const viewOf = (cluster: ClusterFixture) => cluster.node('a').deps.view;
const startMigration: Fault = (it) =>
  viewOf(it).setTopology({ ...it.topology, version: 2, epoch: 2, previous: it.topology.target });

const FAULTS: readonly (readonly [reason: string, Fault])[] = [
  ['node c is unusable: it does not respond', (it) => it.silent.add('c')],
  [
    'node a is unusable: it is recovering',
    (it) => it.node('a').deps.progress.replicaState.setLostWrites(true),
  ],
];

function filledCluster(): ClusterFixture {
  const cluster = new ClusterFixture('abc', 3);
  cluster.put('abc', 'key', 'value');
  cluster.tickMs = 100;
  return cluster;
}

it.each(FAULTS)('does without one source, but not two: %s', async (reason, fault) => {
  const cluster = filledCluster();
  fault(cluster);
  expect(await backUp(cluster)).toEqual(['key=value']);
  cluster.silent.add('b');
  await expect(backUp(cluster)).rejects.toThrow(new RegExp(`needs a majority.*${reason}`));
});

it.each([
  ...FAULTS,
  ['node c is unusable: it has restarted', (it) => it.runs.set('c', 'second')],
  ['the owners of the keys have changed', startMigration],
] satisfies typeof FAULTS)('fails after it has begun: %s', async (reason, fault) => {
  const cluster = filledCluster();
  beforeScanOf(cluster, 'c', () => fault(cluster));
  await expect(backUp(cluster)).rejects.toThrow(reason);
});

it('reads a node that gossip takes for dead, as long as it responds', async () => {
  const cluster = filledCluster();
  viewOf(cluster).setDown(['b', 'c']);
  expect(await backUp(cluster)).toEqual(['key=value']);
});

it('fails if a migration commits, but not on a change that moves no keys', async () => {
  const cluster = filledCluster();
  const change = (version: number): void =>
    viewOf(cluster).setTopology({ ...cluster.topology, version });
  beforeScanOf(cluster, 'c', () => change(2));
  expect(await backUp(cluster)).toEqual(['key=value']);
  viewOf(cluster).setTopology({ ...cluster.topology, previous: cluster.topology.target });
  beforeScanOf(cluster, 'c', () => change(3));
  await expect(backUp(cluster)).rejects.toThrow('the owners of the keys have changed');
});
