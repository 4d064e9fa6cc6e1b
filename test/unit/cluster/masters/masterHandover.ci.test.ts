import { describe, expect, test } from 'vitest';
import { Failover } from '../../../../src/cluster/masters/failover.js';
import { MasterHandover } from '../../../../src/cluster/masters/masterHandover.js';
import { MasterLease } from '../../../../src/cluster/masters/masterLease.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import type { Rpc, RpcHandler } from '../../../../src/cluster/transport/rpc.js';
import { applyChange, type Change } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { MIN_MASTER_LEASE_MS } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { SILENT_LOG } from '../../../support/silentLog.js';
import { WORKING_LINKS } from '../../../support/workingLinks.js';
import { firstTopology, member } from '../support/clusters.js';

const KEYS = Array.from({ length: 2_000 }, (_, n) => Buffer.from(`key ${n}`));
const START_MS = 1_800_000_000_000;
const MAX_SKEW_MS = 500;

/** The production modules that decide a node's roles, without data. */
class Node {
  readonly view = new ClusterView();
  readonly progress = ReplicationProgress.create(1, undefined, MAX_SKEW_MS);
  readonly handlers = new Map<number, RpcHandler>();
  readonly handover: MasterHandover;
  readonly lease: MasterLease;
  readonly failover: Failover;
  readonly nowMs: () => number;
  skewMs = 0;
  /** The end of the lease as the store knows it. */
  leaseEndMs = 0;
  /** Whether its writes reach its peers. */
  delivers = true;
  /** The peers that it has repaired from. */
  repairedFrom = '';
  hasLostWrites = false;
  /** The generation at which one of its threads is stuck. */
  stuckAt = Number.POSITIVE_INFINITY;

  constructor(id: string, cluster: Cluster) {
    const { view, progress } = this;
    const { timers, onLostMajority } = cluster;
    this.nowMs = () => START_MS + timers.monotonicMs() + this.skewMs;
    const clock = { nowMs: this.nowMs, monotonicMs: () => timers.monotonicMs() };
    const rpc: Rpc = {
      serve: (topic, handler) => void this.handlers.set(topic, handler),
      request: (...request) => cluster.request(id, ...request),
    };
    const shared = { view, progress, timers, clock, rpc, log: SILENT_LOG, links: WORKING_LINKS };
    view.identify(id, member(id).instanceId);
    for (const peer of 'abcde')
      progress.peers.setConnected(progress.peers.allocateRow(peer) ?? 0, true);
    const lease = new MasterLease({
      ...shared,
      config: { failureTimeoutMs: 2_000, onLostMajority },
      hasLostState: (peer) => handover.hasLostState(peer),
      setEnd: (endMs) => {
        this.leaseEndMs = endMs;
      },
      onChange: () => handover.refresh(),
    });
    const handover: MasterHandover = new MasterHandover({
      ...shared,
      minThreadGeneration: () => Math.min(view.generation, this.stuckAt),
      catchUpGate: { onMissedWritesOf() {} },
      hasDelivered: () => this.delivers,
      lease,
      ownDataWait: () => this.failover.ownDataWait(),
    });
    this.failover = new Failover({
      hasDurableWrites: () => true,
      ...shared,
      handover,
      lease,
      propose: (change) => void timers.after(1, () => cluster.decide(id, change)),
      mayBeMissingWritesFrom: (peer) => this.hasLostWrites && !this.repairedFrom.includes(peer),
      record: {
        hasRepairedFrom: (peer) => this.repairedFrom.includes(peer),
        formerMasterMs: new Map(),
      },
    });
    this.handover = handover;
    this.lease = lease;
    view.setTopology(cluster.topology);
  }

  /** Whether it would route an edit to itself, and its store would take it. */
  edits(key: Uint8Array): boolean {
    const { view } = this;
    const isMaster = view.masterOf(key)?.id === view.self && view.hasTakenOver(key);
    return isMaster && this.nowMs() < this.leaseEndMs;
  }
}

/** The owners of `key` are a, b and c in this order. The test stands in for the controller. */
class Cluster {
  readonly timers = new ManualTimers();
  readonly nodes = new Map<string, Node>();
  readonly key: Buffer;
  readonly onLostMajority: 'refuse' | 'continue';
  topology: Topology;
  requests = 0;
  /** The nodes on one side of a cut. */
  #side = '';

  constructor(ids = 'abc', onLostMajority: 'refuse' | 'continue' = 'refuse', copies = 3) {
    this.onLostMajority = onLostMajority;
    this.topology = firstTopology(
      [...ids].map((id) => member(id)),
      copies,
    );
    for (const id of ids) this.start(id);
    this.key = this.keyOf(ids.slice(0, copies));
    this.run(5_000);
  }

  node(id: string): Node {
    return this.nodes.get(id) as Node;
  }

  start(id: string): Node {
    const old = this.nodes.get(id);
    for (const part of [old?.handover, old?.lease, old?.failover]) part?.stop();
    this.nodes.set(id, new Node(id, this));
    return this.node(id);
  }

  keyOf(owners: string): Buffer {
    const ownersOf = (key: Buffer) =>
      this.node('a')
        .view.route(key)
        .map(({ id }) => id);
    return KEYS.find((key) => ownersOf(key).join('') === owners) as Buffer;
  }

  #reaches(from: string, to: string): boolean {
    return this.#side.includes(from) === this.#side.includes(to);
  }

  request(from: string, ...[to, topic, body, timeoutMs, callback]: Parameters<Rpc['request']>) {
    this.requests++;
    if (!this.#reaches(from, to)) this.timers.after(timeoutMs, () => callback(undefined));
    else this.timers.after(1, () => this.node(to).handlers.get(topic)?.(from, body, callback));
  }

  /** With `isNoticed`, each side declares the other dead. */
  cut(side: string, isNoticed = true): void {
    this.#side = side;
    if (!isNoticed) return;
    for (const [id, { view }] of this.nodes)
      view.setDown(view.peerIds.filter((peer) => !this.#reaches(id, peer)));
  }

  heal(): void {
    this.cut('');
    this.#spread('a');
  }

  decide(proposer: string, change: Change): void {
    expect(this.node(proposer).view.isMajority((id) => this.#reaches(proposer, id))).toBe(true);
    this.topology = applyChange(this.topology, change);
    this.#spread(proposer);
  }

  demote(id: string): void {
    this.decide('c', { kind: 'setDemoted', id, demoted: true });
  }

  #spread(from: string): void {
    for (const [id, { view }] of this.nodes)
      if (this.#reaches(from, id) && view.topology !== this.topology)
        view.setTopology(this.topology);
  }

  masters(key = this.key): string {
    return [...this.nodes].flatMap(([id, node]) => (node.edits(key) ? [id] : [])).join('');
  }

  /** Returns each state of `masters` on the way. */
  run(forMs: number): string[] {
    const states = [this.masters()];
    for (let ms = 0; ms < forMs; ms++) {
      this.timers.advance(1);
      if (this.masters() !== states.at(-1)) states.push(this.masters());
    }
    return states;
  }
}

describe('a master that is cut off', () => {
  test.each(['abc', 'abcde'])('stops before its successor starts, among %s', (ids) => {
    const cluster = new Cluster(ids);
    cluster.cut(ids.length === 5 ? 'ae' : 'a', false);
    cluster.demote('a');
    if (ids.length === 5) cluster.demote('e');
    expect(cluster.run(MIN_MASTER_LEASE_MS + 1_000)).toEqual(['a', '', 'b']);
    expect(cluster.node('a').view.isIsolated).toBe(true);
  });

  test('is waited for by grantors that have restarted since', () => {
    const cluster = new Cluster();
    cluster.cut('a', false);
    for (const id of 'bc') cluster.start(id);
    cluster.demote('a');
    expect(cluster.run(MIN_MASTER_LEASE_MS + 1_000)).toEqual(['a', '', 'b']);
  });

  test('stamps no write later than a successor whose clock is behind', () => {
    const cluster = new Cluster();
    const a = cluster.node('a');
    const b = cluster.node('b');
    a.skewMs = MAX_SKEW_MS;
    b.skewMs = -MAX_SKEW_MS;
    cluster.run(1_000);
    cluster.cut('a', false);
    cluster.demote('a');
    for (let ms = 0; ms < 5_000 && cluster.masters() !== 'b'; ms++) cluster.run(1);
    expect([cluster.masters(), b.nowMs() >= a.leaseEndMs]).toEqual(['b', true]);
  });

  test('gains no time if its clock is set back', () => {
    const cluster = new Cluster();
    cluster.cut('a', false);
    cluster.node('a').skewMs = -60_000;
    expect(cluster.run(MIN_MASTER_LEASE_MS)).toEqual(['a', '']);
  });

  test('gets no lease after its return until it has caught up', () => {
    const cluster = new Cluster();
    cluster.cut('a');
    cluster.demote('a');
    cluster.run(3_000);
    // It does not know of its demotion yet.
    cluster.cut('');
    expect(cluster.run(2_000)).toEqual(['b']);
    cluster.heal();
    expect(cluster.run(2_000)).toEqual(['b']);
    cluster.node('a').repairedFrom = 'bc';
    expect(cluster.run(200)).toEqual(['b', '', 'a']);
  });
});

test('a replica that is cut off does not become a master, and interrupts none', () => {
  for (const replica of 'bc') {
    const cluster = new Cluster();
    cluster.cut(replica, false);
    expect(cluster.run(3_000)).toEqual(['a']);
    cluster.cut(replica);
    expect(cluster.run(3_000)).toEqual(['a']);
  }
});

test('keys whose owners are all demoted wait for the one that was their master last', () => {
  const cluster = new Cluster('abcde', 'refuse', 2);
  cluster.cut('ab');
  for (const id of 'ab') cluster.demote(id);
  cluster.run(3_000);
  cluster.heal();
  cluster.cut('b');
  cluster.node('a').repairedFrom = 'cde';
  expect(cluster.run(3_000)).toEqual(['']);
  cluster.cut('a');
  cluster.node('b').repairedFrom = 'cde';
  expect(cluster.run(3_000)).toEqual(['', 'b']);
});

test('a master that restarts without its last writes steps down, and returns with them', () => {
  const cluster = new Cluster();
  const a = cluster.start('a');
  a.hasLostWrites = true;
  expect(cluster.run(300)).toEqual(['', 'b']);
  a.repairedFrom = 'bc';
  expect(cluster.run(300)).toEqual(['b', '', 'a']);
});

test('a restored master waits for all threads and writes of the previous one', () => {
  const cluster = new Cluster();
  const b = cluster.node('b');
  const keptKey = cluster.keyOf('bac');
  cluster.demote('a');
  cluster.run(200);
  b.stuckAt = b.view.generation;
  cluster.node('a').repairedFrom = 'bc';
  expect([cluster.run(2_000), cluster.masters(keptKey)]).toEqual([['b', ''], 'b']);
  b.stuckAt = Number.POSITIVE_INFINITY;
  b.delivers = false;
  expect(cluster.run(12_000)).toEqual(['']);
  expect(cluster.node('a').view.masterState.isStalled).toBe(true);
  b.delivers = true;
  expect(cluster.run(1_000)).toEqual(['', 'a']);
});

describe('without a majority', () => {
  test('neither of two members edits in a cut, and one catches up afterwards', () => {
    const cluster = new Cluster('ab');
    cluster.cut('a', false);
    cluster.node('b').view.setDown(['a']);
    expect(cluster.run(3_000)).toEqual(['a', '']);
    cluster.heal();
    expect(cluster.run(3_000)).toEqual(['', 'b']);
  });

  test('with `continue`, the survivor of two takes over, and the other must catch up', () => {
    const cluster = new Cluster('ab', 'continue');
    // As if it were frozen, `a` declares no member dead.
    cluster.cut('a', false);
    cluster.node('b').view.setDown(['a']);
    expect(cluster.run(3_000)).toEqual(['a', '', 'b']);
    cluster.heal();
    expect(cluster.run(3_000)).toEqual(['b']);
    cluster.node('a').repairedFrom = 'b';
    expect(cluster.run(200)).toEqual(['b', '', 'a']);
  });

  test('one of two does not take over if it knows that it is behind', () => {
    const cluster = new Cluster('ab');
    cluster.decide('a', { kind: 'setDemoted', id: 'a', demoted: true });
    cluster.run(200);
    cluster.cut('a');
    expect(cluster.run(5_000)).toEqual(['b']);
  });

  test('with `continue`, both sides of a cut edit, and the majority keeps its roles', () => {
    const cluster = new Cluster('abc', 'continue');
    cluster.cut('b');
    expect(cluster.run(3_000)).toEqual(['a', 'ab']);
    cluster.heal();
    expect([cluster.run(3_000), cluster.topology.version]).toEqual([['a'], 1]);
  });
});

test('peers follow the state of a member', () => {
  const cluster = new Cluster();
  const { replicaState } = cluster.node('a').progress;
  const { progress } = cluster.node('b');
  const seen = (): boolean[] => {
    cluster.run(1_000);
    return [progress.peers.isCatchingUp('a'), progress.peers.isRecovering('a')];
  };
  replicaState.setCatchingUp(true);
  expect(seen()).toEqual([true, false]);
  replicaState.setLostWrites(true);
  expect(seen()).toEqual([true, true]);
  replicaState.setLostWrites(false);
  replicaState.setCatchingUp(false);
  expect(seen()).toEqual([false, false]);
});

test('once all agree, each node asks only a majority, twice a second', () => {
  const cluster = new Cluster('abcde');
  cluster.requests = 0;
  cluster.run(1_000);
  expect(cluster.requests).toBe(5 * 2 * 2);
});

test('a sole member runs no timer, and has no lease only while it may rejoin a cluster', () => {
  const cluster = new Cluster('a');
  const { fired } = cluster.timers;
  expect([cluster.run(5_000), cluster.timers.fired]).toEqual([['a'], fired]);
  const { progress, lease } = cluster.node('a');
  progress.replicaState.setMayBeInOtherCluster(true, true);
  lease.renew();
  expect(cluster.masters()).toBe('');
});

describe('a node that stops', () => {
  function stop(cluster: Cluster, timeoutMs: number): string[] {
    const ends: string[] = [];
    cluster.node('a').failover.stepDown(timeoutMs, () => ends.push(cluster.masters()));
    return ends;
  }

  test('is demoted after it has delivered, and no member waits for its lease', () => {
    const cluster = new Cluster();
    cluster.node('a').delivers = false;
    const ends = stop(cluster, 5_000);
    expect([cluster.run(1_000), cluster.topology.version]).toEqual([['a', ''], 1]);
    cluster.node('a').delivers = true;
    expect([cluster.run(200), ends]).toEqual([['', 'b'], ['b']]);
  });

  test('is waited for until it has delivered the writes from just before its demotion', () => {
    const cluster = new Cluster();
    const a = cluster.node('a');
    a.view.onTopology(() => {
      a.delivers = false;
    });
    stop(cluster, 10_000);
    expect(cluster.run(2 * MIN_MASTER_LEASE_MS)).toEqual(['a', '']);
    a.delivers = true;
    expect(cluster.run(1_000)).toEqual(['', 'b']);
  });

  test('gives up at its timeout', () => {
    const cluster = new Cluster();
    cluster.node('a').delivers = false;
    const ends = stop(cluster, 1_000);
    cluster.run(1_000);
    expect(ends).toEqual(['']);
  });

  test('keeps its roles if most members would be gone', () => {
    const cluster = new Cluster();
    cluster.cut('c');
    const ends = stop(cluster, 5_000);
    cluster.run(200);
    expect(ends).toEqual(['a']);
  });
});
