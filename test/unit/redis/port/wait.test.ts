/** WAIT on node a of six with three copies of each key, with given verdicts of the executors. */
import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { SLOTS } from '../../../../src/base/slot.js';
import type { Question, Verdict } from '../../../../src/cluster/requests/delivery/delivery.js';
import { wait } from '../../../../src/redis/port/admin/wait.js';
import type { ConnectionState } from '../../../../src/redis/port/connectionState.js';
import { ANY_SLOT, WriteSet } from '../../../../src/redis/port/writeSet.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../../cluster/support/clusters.js';

const TOPOLOGY = firstTopology([...'abcdef'].map((id) => member(id)));

function connect(changes: Partial<Topology> = {}) {
  const timers = new ManualTimers();
  const view = new ClusterView();
  view.identify('a');
  view.setTopology({ ...TOPOLOGY, ...changes });
  /** By the ids of the executor and the replica; the default is `met`. */
  const verdicts: Record<string, Verdict> = {};
  const asked = new Set<string>();
  const confirm = ({ writer, holder }: Question, done: (verdict: Verdict) => void): void => {
    asked.add(writer + holder);
    queueMicrotask(() => done(verdicts[writer + holder] ?? 'met'));
  };
  const thread = { view, timers, clock: timers, progress: {}, delivery: { confirm } };
  const session = { writes: new WriteSet(view) };
  const client = { host: { thread }, session, onBlocked() {} } as unknown as ConnectionState;
  /** Writes to a slot that has these owners, on the first of them. */
  const write = (owners: string): void => {
    const hasOwners = (slot: number) => view.holdersOf(slot).every(({ id }) => owners.includes(id));
    session.writes.addSlot(Array.from({ length: SLOTS }, (_, slot) => slot).findIndex(hasOwners));
    if (owners[0] !== 'a') session.writes.addPeer(owners[0] as string, 'run');
  };
  const waitFor = async (replicas: number) => {
    asked.clear();
    const args = ['WAIT', `${replicas}`, '100'].map((word) => Buffer.from(word));
    const reply = wait(client, args);
    for (let step = 0; step < 3; step++) await setImmediate().then(() => timers.advance(50));
    return reply;
  };
  return { view, session, verdicts, asked, write, waitFor };
}

test('asks only about the owners of what was written, and counts only them', async () => {
  const { view, verdicts, asked, write, waitFor } = connect();
  view.setDown(['e', 'f']);
  write('bcd');
  expect([await waitFor(2), [...asked].sort()]).toEqual([2, ['bc', 'bd']]);
  write('abc');
  verdicts.ac = 'pending';
  expect([await waitFor(2), [...asked].sort()]).toEqual([1, ['ab', 'ac']]);
});

test('counts the slot with the fewest copies, which for unknown slots is any', async () => {
  const { view, session, write, waitFor } = connect();
  view.setDown(['e', 'f']);
  write('bcd');
  write('bce');
  expect(await waitFor(2)).toBe(1);
  session.writes.addSlot(ANY_SLOT);
  expect(await waitFor(2)).toBe(0);
});

test('covers the writes before an earlier WAIT that has timed out or asked for less', async () => {
  const { verdicts, write, waitFor } = connect();
  write('bcd');
  Object.assign(verdicts, { bc: 'pending', bd: 'pending' });
  expect(await waitFor(1)).toBe(0);
  write('cde');
  expect(await waitFor(1)).toBe(0);
  verdicts.bc = 'met';
  verdicts.be = 'met';
  expect(await waitFor(1)).toBe(1);
  write('aef');
  expect([await waitFor(2), await waitFor(0)]).toEqual([1, 1]);
  verdicts.bd = 'met';
  expect([await waitFor(0), await waitFor(2)]).toEqual([2, 2]);
});

type Connection = ReturnType<typeof connect>;

test.each<[string, (connection: Connection) => void]>([
  ['has restarted', ({ verdicts }) => Object.assign(verdicts, { bc: 'ended', bd: 'ended' })],
  ['is down', ({ view }) => view.setDown(['b'])],
  [
    'may have been demoted as a primary',
    ({ view }) => view.setTopology({ ...(view.topology as Topology), version: 3, epoch: 3 }),
  ],
])('returns 0 once if the executor %s', async (_, fail) => {
  const connection = connect({ strategy: 'primary-replica' });
  connection.write('bcd');
  fail(connection);
  expect(await connection.waitFor(1)).toBe(0);
  connection.write('cde');
  expect(await connection.waitFor(2)).toBe(2);
});
