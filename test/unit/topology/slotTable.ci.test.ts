import { describe, expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { slotOfName } from '../../../src/base/slot.js';
import { textBytes } from '../../../src/protocol/text.js';
import { applyChange, type Change } from '../../../src/topology/change.js';
import { type SlotTable, slotTableOf } from '../../../src/topology/slotTable.js';
import type { Member, Partitioner, Strategy, Topology } from '../../../src/topology/topology.js';
import { ClusterView } from '../../../src/topology/view.js';
import { firstTopology, member } from '../cluster/support/clusters.js';
import { fieldOf, vectorsOf } from '../protocol/support/vectors.js';

/** The masks of the databases 2 and 3, and of 1 and 2. */
const DURABLE = 0b1100;
const UNSHARDED = 0b0110;
const NAMES = Array.from({ length: 26 }, (_, n) => `${String.fromCharCode(97 + n)}${n}`);

function rangesAt(...keys: string[]) {
  return keys.map((key, id) => ({ id, from: textBytes(key) }));
}

function start(strategy: Strategy, partitioner: Partitioner, replicas: number): Topology {
  const members = [member('b'), member('c', { durable: DURABLE }), member('d'), member('e')];
  const { target, ...rest } = firstTopology(members, replicas);
  const keys =
    partitioner === 'hash' ? { unsharded: UNSHARDED } : { ranges: rangesAt('', 'f', 'm', 't') };
  return { ...rest, strategy, partitioner, target: { ...target, ...keys } };
}

/** Failovers before, during and after migrations. */
function* history(first: Topology): Iterable<Topology> {
  let topology = first;
  const apply = (change: Change): Topology => {
    topology = applyChange(topology, change);
    return topology;
  };
  yield topology;
  yield apply({ kind: 'demote', ids: ['b'] });
  // This member is sorted first, so the two layouts have different indexes.
  yield apply({ kind: 'admit', member: member('a') });
  yield apply({ kind: 'setDemoted', id: 'b', demoted: false });
  yield apply({ kind: 'demote', ids: ['d'] });
  yield apply({ kind: 'commit', version: topology.version });
  if (first.partitioner === 'range') yield apply({ kind: 'split', from: textBytes('c') });
  yield apply({ kind: 'remove', id: 'e' });
  yield apply({ kind: 'commit', version: topology.version });
}

/** The names of a key's owners, found as `docs/reference/wire.md` says. */
function lookUp({ nodes, databases, slots, ranges }: SlotTable, database: number, name: string) {
  const slot = databases[database]?.slot ?? slotOfName(textBytes(name));
  const hex = Buffer.from(storedKey(database, textBytes(name))).toString('hex');
  const rows =
    slots?.filter(({ from }) => from <= slot) ?? ranges?.filter(({ from }) => from <= hex);
  return rows?.at(-1)?.owners.map((index) => nodes[index]?.name) ?? [];
}

const idsOf = (members: readonly Member[]): string[] => members.map(({ id }) => id);

function expectAgreement(table: SlotTable, view: ClusterView, database: number, name: string) {
  const key = storedKey(database, textBytes(name));
  const owners = lookUp(table, database, name);
  const holders = view.groupsOf(key)[0] ?? [];
  const master = view.masterOf(key);
  // With one copy, a demoted owner has no successor.
  if (master === undefined) return expect(owners).toEqual(idsOf(holders));
  const readers = { any: owners, first: owners.slice(0, 1), last: owners.slice(-1) };
  const serving = view.isDurable(key) ? [master] : view.candidatesFor('read', key);
  expect([owners[0], owners, readers[table.databases[database]?.read ?? 'any']]).toEqual([
    master.id,
    ...[holders, serving].map((members) => idsOf(members).filter((id) => view.isInSync(id))),
  ]);
}

describe.each(['multi-master', 'primary-replica', 'chain'] as const)('under %s', (strategy) => {
  test.each([
    ['hash', 1],
    ['hash', 3],
    ['range', 1],
    ['range', 3],
  ] as const)('the table has the routes of the nodes (%s, %i copies)', (partitioner, replicas) => {
    const view = new ClusterView();
    let migrations = 0;
    for (const topology of history(start(strategy, partitioner, replicas))) {
      view.setTopology(topology);
      if (topology.previous !== undefined) migrations++;
      const table: SlotTable = JSON.parse(JSON.stringify(slotTableOf(topology)));
      for (const database of [0, 1, 2, 3]) {
        for (const name of NAMES) expectAgreement(table, view, database, name);
      }
    }
    expect(migrations).toBeGreaterThanOrEqual(4);
  });
});

test('the rows give every slot its owners, and no two neighbours are alike', () => {
  const view = new ClusterView();
  const topology = applyChange(start('chain', 'hash', 2), { kind: 'demote', ids: ['b'] });
  view.setTopology(topology);
  const { nodes, slots = [] } = slotTableOf(topology);
  const holders = [...view.holders()].map((owners) => idsOf(owners).filter((id) => id !== 'b'));
  const changes = holders.flatMap((ids, from) =>
    ids.join() === holders[from - 1]?.join() ? [] : [{ from, ids }],
  );
  expect(
    slots.map(({ from, owners }) => ({ from, ids: owners.map((at) => nodes[at]?.name) })),
  ).toEqual(changes);
});

test('the tables match their vectors', () => {
  const a = member('a', { host: '10.0.0.1', zone: 'x' });
  const b = member('b', { zone: 'y', durable: 0b100, clientAddress: '[fd00::2]:7700' });
  const first = firstTopology([a, b], 2);
  const unsharded = { ...first, target: { ...first.target, unsharded: 0b100 } };
  const target = { ...first.target, ranges: rangesAt('', 'g', 't') };
  const topologies: Topology[] = [
    applyChange(unsharded, { kind: 'demote', ids: ['a'] }),
    { ...first, strategy: 'chain', partitioner: 'range', target },
  ];
  const vectors = vectorsOf('slot-table').map((one) => JSON.parse(fieldOf(one, 'json') ?? ''));
  expect(topologies.map(slotTableOf)).toEqual(vectors);
});
