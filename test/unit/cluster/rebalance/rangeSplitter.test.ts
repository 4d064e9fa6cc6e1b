import { describe, expect, test } from 'vitest';
import type { Logger } from '../../../../src/base/logger.js';
import { encodeLoads, type NodeLoads } from '../../../../src/cluster/rebalance/rangeLoad.js';
import {
  isTooLargeToSplit,
  RangeSplitter,
} from '../../../../src/cluster/rebalance/rangeSplitter.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member, viewIn } from '../support/clusters.js';

const key = (text: string): Uint8Array => new TextEncoder().encode(text);
const nothing = (): void => {};
const SILENT: Logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };

function clusterOf(replicas: number, strategy: Strategy): Topology {
  const base = firstTopology(
    ['a', 'b', 'c'].map((id) => member(id)),
    replicas,
  );
  const layout = { ...base.target, ranges: [{ id: 0, from: key('') }] };
  return { ...base, partitioner: 'range', strategy, target: layout };
}

interface Case {
  readonly bytes?: number;
  readonly requests?: number;
  readonly replicas?: number;
  readonly strategy?: Strategy;
}

/** The controller `a` and two peers, all reporting the given load for each range. */
function rig({ bytes = 0, requests = 0, replicas = 1, strategy = 'multi-master' }: Case) {
  const view = viewIn(clusterOf(replicas, strategy), 'a');
  const timers = new ManualTimers();
  const proposed: Change[] = [];
  const state = { isController: true, polls: 0, agrees: true };
  const loads = (share: number): NodeLoads => ({
    version: view.topology?.version ?? 0,
    ranges: [0, 1, 2, 3].map((id) => ({
      id,
      bytes: bytes * share,
      requestsPerSecond: requests * share,
      // The first range is split further to the left each time.
      sizeSplitPoint: key(id === 0 ? `m${9 - proposed.length}` : 'z'),
      loadSplitPoint: key(id === 0 ? `n${9 - proposed.length}` : 'z'),
    })),
  });
  const rpc = {
    serve: (): void => {},
    callAll: async (ids: readonly string[]) => {
      state.polls += ids.length;
      return new Map(ids.map((id) => [id, JSON.parse(JSON.stringify(encodeLoads(loads(1))))]));
    },
  };
  const propose = (change: Change): void => {
    proposed.push(change);
    if (state.agrees && view.topology) view.setTopology(applyChange(view.topology, change));
  };
  const splitter = new RangeSplitter({
    view,
    rpc,
    clock: timers,
    timers,
    log: SILENT,
    propose,
    thresholdPercent: 10,
    reporter: {
      get loads() {
        return loads(0.5);
      },
    },
    isController: () => state.isController,
    maxBytes: 1000,
    hotRequestsPerSecond: 100,
  });
  splitter.start();
  /** Advances time in steps and lets pending promises settle after each. */
  const pass = async (seconds: number): Promise<void> => {
    for (let step = 0; step < seconds; step++) {
      timers.advance(1_000);
      for (let round = 0; round < 20; round++) await Promise.resolve();
    }
  };
  const commit = (): void => {
    const { topology } = view;
    if (topology?.previous === undefined) return;
    view.setTopology(applyChange(topology, { kind: 'commit', version: topology.version }));
  };
  return { view, proposed, state, splitter, pass, commit };
}

describe('RangeSplitter', () => {
  test('splits one range at a time, with a cooldown', async () => {
    const { proposed, splitter, pass, commit } = rig({ bytes: 3000 });
    const atSecond: number[] = [];
    for (let second = 0; second < 100; second++) {
      await pass(1);
      if (proposed.length > atSecond.length) atSecond.push(second);
      commit();
    }
    expect(proposed.length).toBe(atSecond.length);
    expect(proposed.length).toBeGreaterThanOrEqual(6);
    const pauses = atSecond.slice(1).map((second, at) => second - (atSecond[at] ?? 0));
    expect(Math.min(...pauses)).toBeGreaterThanOrEqual(10);
    expect(splitter.stats).toEqual({ size: proposed.length, load: 0 });
    const reports = (await splitter.reports()) ?? [];
    expect(splitter.documentOf(reports)).toMatchObject({
      ranges: proposed.length + 1,
      largest_bytes: 3000,
      splits: { size: proposed.length, load: 0 },
    });
    const before = proposed.length;
    splitter.stop();
    await pass(60);
    expect(proposed.length).toBe(before);
  });

  test('does not split during a migration', async () => {
    const { view, proposed, pass, commit } = rig({ bytes: 3000 });
    for (let second = 0; view.topology?.previous === undefined; second++) {
      if (second === 200) expect.fail('no split started a migration');
      await pass(1);
    }
    const before = proposed.length;
    await pass(60);
    expect(proposed.length).toBe(before);
    commit();
    await pass(4);
    expect(proposed.length).toBe(before + 1);
  });

  test('sums the load of all nodes and splits only if it can be spread', async () => {
    // 1250 requests per second in one range, 250 of them seen by this node.
    const { proposed, splitter, pass } = rig({ requests: 500 });
    await pass(4);
    expect(proposed).toEqual([{ kind: 'split', from: key('n9') }]);
    expect(splitter.stats).toEqual({ size: 0, load: 1 });
    const everywhere = rig({ requests: 500, replicas: 3 });
    await everywhere.pass(30);
    expect([everywhere.proposed, everywhere.state.polls > 0]).toEqual([[], true]);
    const withPrimaries = rig({ requests: 500, replicas: 3, strategy: 'chain' });
    await withPrimaries.pass(4);
    expect(withPrimaries.proposed.length).toBe(1);
    const cold = rig({ requests: 30 });
    await cold.pass(30);
    expect(cold.proposed).toEqual([]);
  });

  test('stops while the topology still has room to add a node', async () => {
    const { view, proposed, pass } = rig({ bytes: 3000 });
    const base = view.topology as Topology;
    const points = Array.from({ length: 385 }, (_, n) => `${'z'.repeat(120)}${1000 + n}`);
    const ranges = ['', ...points].map((from, id) => ({ id, from: key(from) }));
    const full = { ...base, version: 2, target: { ...base.target, ranges } };
    view.setTopology(full);
    expect(isTooLargeToSplit(full)).toBe(false);
    await pass(60);
    expect(proposed).toEqual([]);
    const grown = applyChange(full, { kind: 'admit', member: member('d') });
    expect(grown.previous).toBeDefined();
    expect(() => encodeTopology(grown)).not.toThrow();
  });

  test('polls and splits only on the controller', async () => {
    const { state, proposed, pass } = rig({ bytes: 3000 });
    state.isController = false;
    await pass(30);
    expect([proposed.length, state.polls]).toEqual([0, 0]);
    state.isController = true;
    await pass(4);
    expect(proposed.length).toBe(1);
  });

  test('waits for a pending split before proposing another', async () => {
    const { state, proposed, pass, splitter } = rig({ bytes: 3000 });
    state.agrees = false;
    await pass(40);
    expect([proposed.length, splitter.stats.size]).toEqual([1, 0]);
    await pass(60);
    expect(proposed.length).toBe(2);
  });
});
