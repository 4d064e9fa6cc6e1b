import { describe, expect, test } from 'vitest';
import { storedKey } from '../../../src/base/databases.js';
import { scatter } from '../../../src/client/routing/routedBatch.js';
import { RoutingTable } from '../../../src/client/routing/routingTable.js';
import { readTopology, watchTopologyRequest } from '../../../src/client/routing/topologyWatch.js';
import { ProtocolError } from '../../../src/protocol/errors.js';
import { OP_WATCH_TOPOLOGY } from '../../../src/protocol/wire.js';
import { applyChange } from '../../../src/topology/change.js';
import { partitionOf } from '../../../src/topology/partition.js';
import { ownersOf, placementOf } from '../../../src/topology/placement.js';
import type { Topology } from '../../../src/topology/topology.js';
import { encodeTopology } from '../../../src/topology/topologyCodec.js';
import { firstTopology, member } from '../cluster/support/clusters.js';

const key = (text: string): Uint8Array => new TextEncoder().encode(text);
const keys = Array.from({ length: 200 }, (_, n) => key(`user:${n}`));
const nodes = ['a', 'b', 'c', 'd'].map((id, n) => member(id, { zone: n % 2 === 0 ? 'x' : 'y' }));
const first = firstTopology(nodes, 2);

function ownersIn(configuration: Topology, one: Uint8Array): string[] {
  const { target, partitioner } = configuration;
  const partition = partitionOf(target, partitioner, one);
  return ownersOf(placementOf(target, partitioner), partition).map(({ id }) => id);
}

function idsOf(
  table: RoutingTable,
  one: Uint8Array,
  intent: 'read' | 'write' | 'list' = 'write',
): string[] {
  return table.routeOf(one, intent).map(({ id }) => id);
}

describe('the routing table', () => {
  test('has no routes before it gets a topology', () => {
    expect(idsOf(new RoutingTable(), key('k'))).toEqual([]);
  });

  test('computes the same owners as the nodes', () => {
    const table = new RoutingTable();
    expect(table.update(readTopology(encodeTopology(first)))).toBe(true);
    for (const one of keys.slice(0, 20)) expect(idsOf(table, one)).toEqual(ownersIn(first, one));
  });

  test.each([0, 1, 2])('learns from the topology whether database %i is unsharded', (database) => {
    const topology = { ...first, target: { ...first.target, unsharded: 0b101 } };
    const table = new RoutingTable('', database);
    table.update(readTopology(encodeTopology(topology)));
    const routes = keys.map((name) => {
      const owners = ownersIn(topology, storedKey(database, name));
      expect(idsOf(table, name)).toEqual(owners);
      const text = new TextDecoder().decode(name);
      expect(table.routeOf(text, 'write').map(({ id }) => id)).toEqual(owners);
      return owners.join();
    });
    expect(new Set(routes).size === 1).toBe(database !== 1);
  });

  test('accepts a newer topology, or one from another cluster', () => {
    const table = new RoutingTable();
    const second = applyChange(first, { kind: 'setWeight', id: 'a', weight: 2 });
    expect([second, first, second].map((one) => table.update(one))).toEqual([true, false, false]);
    expect(table.topology).toBe(second);
    expect(table.update({ ...first, cluster: '0123456789abcdef' })).toBe(true);
  });

  test('lists previous owners before target owners during a migration', () => {
    const table = new RoutingTable();
    const second = applyChange(first, { kind: 'admit', member: member('e') });
    table.update(second);
    let moving = 0;
    for (const one of keys.slice(0, 60)) {
      const [old, now] = [ownersIn(first, one), ownersIn(second, one)];
      const added = now.filter((id) => !old.includes(id));
      moving += added.length;
      expect(idsOf(table, one)).toEqual([...old, ...added]);
    }
    expect(moving).toBeGreaterThan(0);
    const settled = applyChange(second, { kind: 'commit', version: second.version });
    table.update(settled);
    for (const one of keys.slice(0, 10)) expect(idsOf(table, one)).toEqual(ownersIn(second, one));
  });

  test('prefers its own zone for reads, and the tail of a chain', () => {
    const table = new RoutingTable('y');
    table.update(first);
    for (const one of keys.slice(0, 20)) {
      const zones = table.routeOf(one, 'read').map(({ zone }) => zone);
      expect(zones).toEqual(['y', 'x']);
      expect(idsOf(table, one, 'write')).toEqual(ownersIn(first, one));
    }
    table.update({ ...first, version: 2, strategy: 'chain' });
    const [one] = keys as [Uint8Array];
    expect(idsOf(table, one, 'read')).toEqual(ownersIn(first, one).slice(-1));
    expect(idsOf(table, one, 'write')).toEqual(ownersIn(first, one).slice(0, 1));
    expect(idsOf(table, one, 'list')).toEqual(ownersIn(first, one));
  });

  test('routes string keys, including long ones, like their bytes', () => {
    const table = new RoutingTable();
    table.update(first);
    for (const text of ['user:7', '{tag}x', 'schlüssel', 'k'.repeat(5000)]) {
      expect(table.routeOf(text, 'write').map(({ id }) => id)).toEqual(ownersIn(first, key(text)));
    }
    expect(() => table.routeOf('\ud800', 'read')).toThrow(/surrogate/);
  });

  test("uses each layout's own ranges during a migration", () => {
    const table = new RoutingTable();
    const from = new Uint8Array(0);
    const ranges = [{ id: 1, from }];
    const ranged = { ...first, partitioner: 'range' as const };
    const old = { ...first.target, ranges };
    const layout = { ...first.target, ranges: [...ranges, { id: 2, from: key('m') }] };
    table.update({ ...ranged, target: layout, previous: old });
    for (const one of [key('a'), key('z'), key('b'), key('y')]) {
      const before = ownersIn({ ...ranged, target: old }, one);
      const now = ownersIn({ ...ranged, target: layout }, one);
      expect(idsOf(table, one)).toEqual([...new Set([...before, ...now])]);
    }
  });
});

describe('a multi-key call', () => {
  test('is split by node, and each key keeps its index', () => {
    const table = new RoutingTable();
    table.update(first);
    const nodeOf = (index: number): string => idsOf(table, keys[index] as Uint8Array)[0] ?? '';
    const parts = scatter(keys.keys(), nodeOf);
    expect([...parts.keys()].sort()).toEqual(['a', 'b', 'c', 'd']);
    expect([...parts.values()].flat().sort((a, b) => a - b)).toEqual([...keys.keys()]);
    for (const [node, indexes] of parts) {
      for (const index of indexes) expect(nodeOf(index)).toBe(node);
    }
  });
});

describe('topology frames', () => {
  test('carry the version that the client knows', () => {
    expect(watchTopologyRequest(7)).toMatchObject({
      opcode: OP_WATCH_TOPOLOGY,
      version: 7n,
      flags: 2,
    });
  });

  test('are rejected if malformed', () => {
    expect(() => readTopology(Uint8Array.of(1, 2, 3))).toThrow(ProtocolError);
  });
});
