/**
 * The `strong-cases` scenario: scripted schedules for the known ways to get Raft and its use wrong,
 * most of which a random schedule would take long to find. Each has a bug in `planted.ts`.
 */

import { seededRandom } from '../../src/base/random.js';
import { DEFAULT_CODEC } from '../../src/protocol/codec.js';
import type { Request } from '../../src/protocol/request.js';
import {
  delRequest,
  getRequest,
  incrRequest,
  setRequest,
  touchRequest,
} from '../../src/protocol/requestBuilders.js';
import { STATUS, statusName } from '../../src/protocol/status.js';
import { FLAG_AUTHOR } from '../../src/protocol/wire.js';
import { Cluster } from './cluster.js';
import { addressOf } from './memberNode.js';
import { RaftDisk } from './raftDisk.js';
import { among, type Packet, RaftModel } from './raftModel.js';
import type { Report } from './report.js';
import { StrongCluster, type StrongOptions, strongFrame } from './strongCluster.js';
import { World } from './world.js';

class Violation extends Error {}

function expectEqual(what: string, actual: unknown, expected: unknown): void {
  if (actual !== expected) throw new Violation(`${what} is ${actual}, expected ${expected}`);
}

/** A settled cluster with one shard, and requests that wait for their responses. */
export class Script extends StrongCluster {
  constructor(seed: number, ids: string, options: StrongOptions = {}) {
    super(new World(seed), [...ids], options);
    this.settle();
  }

  settle(): void {
    expectEqual(
      'the settling of the cluster',
      this.runUntil(() => this.isSettled),
      true,
    );
    // The leadership moves to the preferred voter.
    this.world.run(500);
  }

  /** The leader, followed by the other running nodes. */
  get roles(): [string, string, string] {
    const leader = this.leaderOf() ?? '';
    return [leader, ...[...this.nodes.keys()].filter((id) => id !== leader)] as [
      string,
      string,
      string,
    ];
  }

  /** The result is the value of the response, or else the name of its status. */
  send(id: string, request: Request): { result?: string } {
    const call: { result?: string } = {};
    this.node(id).submit(strongFrame({ ...request, deadlineMs: 20_000 }), (response) => {
      const hasValue = response?.status === STATUS.OK && response.hasValue;
      call.result = hasValue
        ? String(DEFAULT_CODEC.readGet(response))
        : statusName(response?.status ?? -1);
    });
    return call;
  }

  await(call: { result?: string }): string | undefined {
    this.runUntil(() => call.result !== undefined);
    return call.result;
  }

  run(id: string, request: Request): string | undefined {
    return this.await(this.send(id, request));
  }

  set(id: string, key: string, value: string, ttl?: number): string | undefined {
    return this.run(id, setRequest(key, value, { ttl }, false));
  }

  get(id: string, key: string): string | undefined {
    return this.run(id, getRequest(key, false));
  }

  isolate(...ids: string[]): void {
    this.filter = (from, to) => ids.includes(from) === ids.includes(to);
  }

  crash(id: string): void {
    this.world.host(id).crash(false);
  }
}

function expectSafe(model: RaftModel): void {
  expectEqual('the list of violations', [...model.violations].join(), '');
}

const isVote = ({ message }: Packet): boolean =>
  message.type === 'requestVote' || message.type === 'voteGranted';
const votesAmong = (ids: string) => (packet: Packet) => among(ids)(packet) && isVote(packet);
const newModel = (seed: number, ids: string, voters: number): RaftModel =>
  new RaftModel(seededRandom(seed), [...ids], voters);

/** `a` acknowledges `x` together with `b`, whose disk then suffers `damage`. `c` never had `x`. */
function loseAcknowledgedWrite(seed: number, damage: (disk: RaftDisk) => void): void {
  const script = new Script(seed, 'abc');
  const [a, b, c] = script.roles;
  script.isolate(c);
  script.set(a, 'x', 'acknowledged');
  script.set(a, 'y', 'later');
  script.crash(b);
  damage(script.diskOf(b));
  script.isolate(a);
  try {
    script.start(b);
  } catch (error) {
    if (!String(error).includes('is corrupt')) throw error;
  }
  expectEqual('a read without the only complete log', script.get(c, 'x'), 'UNAVAILABLE');
}

/** A cluster whose term is above the first one of a new group. */
function afterAnElection(seed: number): Script {
  const script = new Script(seed, 'abc');
  script.crash('a');
  script.start('a');
  script.settle();
  return script;
}

/** `old` still leads the group that `fresh` was in, and sends to it. */
function expectIsolatedFromOldGroup(script: Script, old: string, fresh: string): void {
  script.world.run(1_000);
  script.set(old, 'old', 'value');
  script.world.run(1_000);
  expectEqual('a key of the old group', script.get(fresh, 'old'), 'NOT_FOUND');
}

function restartAllInTurn(script: Script, stop: (id: string) => void): void {
  script.world.network.conditions.delayMs = 20;
  script.set('a', 'k', 'kept');
  for (const id of [...script.nodes.keys()]) {
    stop(id);
    script.start(id);
    script.runUntil(() => !script.node(id).groups.isCatchingUp);
  }
  expectEqual('the key', script.get('a', 'k'), 'kept');
}

function stopInOrder(script: Script, id: string): void {
  script.node(id).groups.handOver(true, () => script.crash(id));
  script.runUntil(() => !script.nodes.has(id));
  script.world.run(5_000);
}

export const STRONG_CASES: Readonly<Record<string, (seed: number) => void>> = {
  'an entry of an earlier term is not committed by counting replicas (figure 3.7)'(seed) {
    const model = newModel(seed, 'abc', 3);
    model.propose('a', 'old');
    model.settle(among('a'));
    model.elect('c', votesAmong('bc'));
    model.heartbeat('a', among('ab'));
    // `a` leads again. `b` gets its old entry, but not the first one of its new term.
    model.elect('a', votesAmong('ab'));
    const { term, log } = model.raft('a');
    const prevIndex = log.lastIndex - 2;
    const [prevTerm, entries] = [log.termAt(prevIndex), log.slice(prevIndex + 1, prevIndex + 1)];
    const message = {
      type: 'appendEntries',
      term,
      prevIndex,
      prevTerm,
      entries,
      commitIndex: 0,
    } as const;
    model.deliver({ from: 'a', to: 'b', message });
    model.settle(({ to }) => to === 'a');
    model.heartbeat('c', among('bc'));
    model.elect('c', among('bc'));
    expectEqual('the role of c', model.raft('c').role, 'leader');
    expectSafe(model);
  },

  'a membership change waits for a committed entry of its term'(seed) {
    const model = newModel(seed, 'abcdef', 4);
    model.reconfigure('a', { voters: [...'abcde'], learners: [] });
    model.settle(among('ae'));
    model.elect('b', votesAmong('bcd'));
    model.reconfigure('b', { voters: [...'abcdf'], learners: [] });
    model.heartbeat('b', among('bcf'));
    for (let tick = 0; tick < 3; tick++) model.heartbeat('b', among('bcf'));
    model.heartbeat('a', among('ad'));
    model.elect('a', among('ade'));
    expectEqual('the role of a', model.raft('a').role, 'leader');
    expectSafe(model);
  },

  'a membership change takes effect when it is appended'(seed) {
    const model = newModel(seed, 'abcde', 3);
    // `b` gets both changes, but is told of no commit.
    const hideCommits = (packet: Packet): boolean => {
      if (packet.to === 'b') Object.assign(packet.message, { commitIndex: 0 });
      return packet.to !== 'c';
    };
    for (const voters of ['abcd', 'abcde']) {
      model.reconfigure('a', { voters: [...voters], learners: [] });
      model.settle(hideCommits);
    }
    model.elect('b', votesAmong('bc'));
    model.elect('d', votesAmong('ade'));
    expectEqual('the role of d', model.raft('d').role, 'leader');
    expectSafe(model);
  },

  'a new leader serves no read before it has committed an entry'(seed) {
    const model = newModel(seed, 'abc', 3);
    model.propose('a', 'committed, but only a knows');
    model.settle();
    model.elect('b', votesAmong('bc'));
    model.read('b');
    model.settle(({ message }) => message.type.startsWith('heartbeat'));
    expectSafe(model);
    for (let tick = 0; tick < 3; tick++) model.heartbeat('b');
    expectEqual('the number of reads', model.confirmedReads, 1);
  },

  'a deposed leader serves no read'(seed) {
    const model = newModel(seed, 'abc', 3);
    model.elect('b', among('bc'));
    model.read('a');
    expectSafe(model);
  },

  'a server acknowledges only durable entries'(seed) {
    const model = newModel(seed, 'abc', 3);
    model.propose('a', 'x');
    model.sync('a');
    for (let hop = 0; hop < 2; hop++)
      for (const packet of model.inFlight.splice(0).filter(among('ab'))) model.deliver(packet);
    model.restart('b');
    model.elect('c', among('bc'));
    expectSafe(model);
  },

  'a node without its Raft file is a new server'(seed) {
    loseAcknowledgedWrite(seed, (disk) => {
      disk.chunks = undefined;
    });
  },

  'a damaged Raft file is not cut at the damage'(seed) {
    loseAcknowledgedWrite(seed, ({ chunks = [] }) => {
      const block = chunks.find((chunk) => Buffer.from(chunk).includes('acknowledged'));
      block?.fill(0xff, 12, 16);
    });
  },

  'a node ignores the messages of an earlier generation'(seed) {
    const script = afterAnElection(seed);
    const [a, , c] = script.roles;
    script.topologyDelayMs = (id) => (id === c ? 0 : Number.POSITIVE_INFINITY);
    const { generation = 0 } = script.topology.shards?.[0] ?? {};
    const founder = script.node(c).view.instanceId;
    script.change({ kind: 'resetShard', shard: 0, generation: generation + 1, founder });
    expectIsolatedFromOldGroup(script, a, c);
  },

  'a node ignores the messages of another cluster'(seed) {
    const script = afterAnElection(seed);
    const [a, , c] = script.roles;
    const { view } = script.node(c);
    const { target, shards = [] } = script.topology;
    const members = target.members.filter(({ id }) => id === c);
    const own = shards.map((shard) => ({ ...shard, founder: view.instanceId }));
    const cluster = 'd'.repeat(16);
    view.setTopology({ ...script.topology, cluster, target: { ...target, members }, shards: own });
    expectIsolatedFromOldGroup(script, a, c);
  },

  'a founder that was removed does not found its shard again'(seed) {
    const script = new Script(seed, 'abcd');
    script.set('a', 'k', 'kept');
    script.change({ kind: 'setWeight', id: 'a', weight: 0 });
    script.settle();
    script.crash('a');
    script.isolate('a');
    script.start('a');
    script.world.run(500);
    expectEqual('a read on the former founder', script.get('a', 'k'), 'UNAVAILABLE');
    script.filter = () => true;
    expectEqual('the key', script.get('a', 'k'), 'kept');
  },

  'a proposal that another leader has overwritten is not acknowledged'(seed) {
    const script = new Script(seed, 'abc');
    const [a, b] = script.roles;
    script.isolate(a);
    const keys = [...'wxyz'];
    const calls = keys.map((key) => script.send(a, setRequest(key, 'v', undefined, false)));
    script.runUntil(() => ![a, undefined].includes(script.leaderOf()));
    for (const key of keys) script.set(b, `other ${key}`, 'v');
    script.filter = () => true;
    expectEqual('the statuses', calls.map((call) => script.await(call)).join(), 'OK,OK,OK,OK');
    expectEqual('the values', keys.map((key) => script.get(b, key)).join(), 'v,v,v,v');
  },

  'a forwarded write is not sent again'(seed) {
    const script = new Script(seed, 'abc');
    const [a, b] = script.roles;
    script.filter = (from, _, messages) => from !== a || messages.length > 0;
    const call = script.send(b, incrRequest('n', 1, undefined));
    script.world.run(100);
    script.filter = () => true;
    script.node(b).resetLinks();
    expectEqual('the status', script.await(call), 'OUTCOME_UNKNOWN');
    expectEqual('the counter', script.get(a, 'n'), '1');
  },

  'only the leader applies its quota, and not to deletes and renewals'(seed) {
    const quotas = new Map<string, number>();
    const script = new Script(seed, 'abc', { memoryBytes: (id) => quotas.get(id) ?? 10_000 });
    const [a, b, c] = script.roles;
    for (const id of [b, c]) {
      quotas.set(id, 1_000);
      script.crash(id);
      script.start(id);
      script.settle();
    }
    const value = 'x'.repeat(3_000);
    const calls = [...'1234'].map((key) =>
      script.send(a, setRequest(key, value, undefined, false)),
    );
    expectEqual('the writes', calls.map((call) => script.await(call)).join(), 'OK,OK,OK,NO_SPACE');
    expectEqual('the size of a value', script.get(b, '3')?.length, value.length);
    script.crash(a);
    expectEqual('a write', script.set(b, 'more', 'x'), 'NO_SPACE');
    expectEqual('a renewal', script.run(b, touchRequest('1', 60_000, undefined)), 'OK');
    expectEqual('a delete', script.run(b, delRequest('2', undefined, false)), 'OK');
  },

  'one user cannot fill a shard, under any leader'(seed) {
    const script = new Script(seed, 'abc', { memoryBytes: () => 10_000 });
    const [a, b] = script.roles;
    const write = (key: string, bytes: number, author: number): Request => {
      const request = setRequest(key, 'x'.repeat(bytes), undefined, false);
      return { ...request, flags: (request.flags ?? 0) | FLAG_AUTHOR, author };
    };
    const calls = [...'123'].map((key) => script.send(a, write(key, 3_000, 1)));
    expectEqual('the writes', calls.map((call) => script.await(call)).join(), 'OK,OK,NO_SPACE');
    script.crash(a);
    expectEqual('a write of that user', script.run(b, write('3', 3_000, 1)), 'NO_SPACE');
    expectEqual('a write of another', script.run(b, write('3', 3_000, 2)), 'OK');
  },

  'a new leader counts the writes that it has not applied yet'(seed) {
    const script = new Script(seed, 'abc', { memoryBytes: () => 10_000 });
    const [a] = script.roles;
    const value = 'x'.repeat(3_000);
    for (const key of '123') expectEqual('a write', script.set(a, key, value), 'OK');
    // After a restart, no node knows which of its entries are committed.
    for (const id of 'abc') script.crash(id);
    for (const id of 'abc') script.start(id);
    script.runUntil(() => script.leaderOf() !== undefined, 30_000, 0.1);
    const [leader] = script.roles;
    script.isolate(leader);
    const call = script.send(leader, setRequest('4', value, undefined, false));
    script.world.run(50);
    script.isolate();
    expectEqual('a further write', script.await(call), 'NO_SPACE');
  },

  'a TTL ends neither early nor never, whatever the clocks and elections'(seed) {
    const script = new Script(seed, 'abc');
    const [a, b, c] = script.roles;
    const startMs = script.world.nowMs;
    script.set(a, 'lease', 'held', 10_000);
    for (const id of [a, b, c]) script.world.host(id).skewMs = 3_600_000;
    script.world.run(4_000);
    script.crash(a);
    const crashedMs = script.world.nowMs;
    script.runUntil(() => script.leaderOf() !== undefined);
    const electionMs = script.world.nowMs - crashedMs;
    script.world.run(startMs + 9_900 - script.world.nowMs);
    expectEqual('the key before its expiry', script.get(b, 'lease'), 'held');
    // An election loses at most its own duration and the last second.
    script.world.run(electionMs + 1_200);
    expectEqual('the key after its expiry', script.get(b, 'lease'), 'NOT_FOUND');
  },

  'a rolling restart by kill that follows readiness keeps the keys without disks'(seed) {
    const script = new Script(seed, 'abc', { hasDisks: false });
    restartAllInTurn(script, (id) => script.crash(id));
  },

  'a rolling restart of two nodes keeps the keys without disks'(seed) {
    const script = new Script(seed, 'ab', { hasDisks: false });
    restartAllInTurn(script, (id) => stopInOrder(script, id));
  },

  'a decommission waits until the Raft groups have moved'(seed) {
    const world = new World(seed);
    const hosts = [world.addHost('a'), world.addHost('b')];
    const cluster = new Cluster(world, { join: addressOf(world.host('a')), strongShards: 1 });
    const [a, b] = hosts.map((host) => {
      const raftDisk = new RaftDisk(host);
      // `b` takes half a minute to catch up with the Raft group, and no time for the empty cache.
      raftDisk.extraDelayMs = host.id === 'b' ? 8_000 : 0;
      const node = cluster.launch(host, { raft: raftDisk });
      world.run(3_000);
      return { node, raftDisk };
    });
    a?.node.cluster.decommission.start();
    for (let second = 0; second < 120; second++) {
      world.run(1_000);
      if (second === 20 && b !== undefined) b.raftDisk.extraDelayMs = 0;
    }
    expectEqual('the number of members', b?.node.view.topology?.target.members.length, 1);
    expectEqual('the role of b', b?.node.strongGroups?.status()[0]?.role, 'leader');
    for (const host of hosts) host.crash(false);
  },
};

/** Runs all cases. */
export function runStrongCases(seed: number): Report {
  const violations = Object.entries(STRONG_CASES).flatMap(([name, run]) => {
    try {
      run(seed);
      return [];
    } catch (error) {
      if (error instanceof Violation) return [`${name}: ${error.message}`];
      throw error;
    }
  });
  const counts = { nodes: 0, acked: 0, simulatedMs: 0, events: 0 };
  return { seed, ...counts, faultsFired: {}, hash: '', isScripted: true, violations };
}
