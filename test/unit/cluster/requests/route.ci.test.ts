/**
 * If a shortcut runs a request on this node, so does `route`. One node passes through generated
 * states, so that the test also notices a cached decision that outlives its state.
 */
import { describe, expect, test } from 'vitest';
import { databaseOf, isInMask, maskOf, storedKey } from '../../../../src/base/databases.js';
import { type Random, seededRandom } from '../../../../src/base/random.js';
import { MIB } from '../../../../src/base/sizes.js';
import { FrameCopier, KeyRequest } from '../../../../src/cluster/requests/keyRequest.js';
import { hasDurableKey } from '../../../../src/cluster/requests/routing/durableRouting.js';
import {
  detectTimeJumps,
  isLocalFrame,
} from '../../../../src/cluster/requests/routing/fastPath.js';
import { route } from '../../../../src/cluster/requests/routing/route.js';
import { RouteTable } from '../../../../src/cluster/requests/routing/routeTable.js';
import { PHASE, SERVES } from '../../../../src/cluster/shared/durableState.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { LocalClient } from '../../../../src/pipeline/sessions/localClient.js';
import { DIRECT } from '../../../../src/pipeline/stage.js';
import { isCall, isReadModifyWrite } from '../../../../src/protocol/commands.js';
import { firstRequest } from '../../../../src/protocol/requestReader.js';
import * as wire from '../../../../src/protocol/wire.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import { applyChange, type Change, ChangeError } from '../../../../src/topology/change.js';
import { type MasterState, NORMAL_STATE } from '../../../../src/topology/masters.js';
import { durablePartitionOf } from '../../../../src/topology/replicaSets.js';
import type { Member, Partitioner, Strategy, Topology } from '../../../../src/topology/topology.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { effort, replayLine, seed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { firstTopology, member } from '../support/clusters.js';
import { LinkedNode, LinkedPipelines } from '../support/linkedPipelines.js';

const FILE = 'test/unit/cluster/requests/route.ci.test.ts';
const STATES = effort * bySet({ quick: 200, nightly: 3000 });
const REQUESTS_PER_STATE = 30;
const SELF = 'b';
const PEERS = [...'acde'];
const DURABLE_DATABASE = 1;
const MAX_SKEW_MS = 500;
const KEYS = [0, DURABLE_DATABASE].flatMap((database) =>
  Array.from({ length: 24 }, (_, n) => storedKey(database, Buffer.from(`key ${n}`))),
);
const KINDS = [
  { opcode: wire.OP_GET },
  { opcode: wire.OP_GET },
  { opcode: wire.OP_SET },
  { opcode: wire.OP_SET, flags: wire.FLAG_IF_ABSENT },
  { opcode: wire.OP_DELETE },
  { opcode: wire.OP_TOUCH },
  { opcode: wire.OP_INCR },
  { opcode: wire.OP_CALL },
  { opcode: wire.OP_READ_CALL },
];
/** The other local routes hold the response for other nodes, which no shortcut does. */
const LOCAL_ROUTES = ['local', 'localWithLevel'];

const memberNamed = (id: string): Member =>
  member(id, { host: 'a', durable: maskOf([DURABLE_DATABASE]) });

function firstOf(strategy: Strategy, partitioner: Partitioner): Topology {
  const base = { ...firstTopology([...'abc'].map(memberNamed)), strategy, partitioner };
  if (partitioner === 'hash') return base;
  const starts = [new Uint8Array(0), ...KEYS.filter((_, at) => at % 6 === 1)].sort(Buffer.compare);
  return { ...base, target: { ...base.target, ranges: starts.map((from, id) => ({ id, from })) } };
}

/** A node of a cluster. Each of its faults is rare, so that all shortcuts are often taken. */
class GeneratedNode {
  readonly random: Random = seededRandom(seed);
  readonly node: LinkedNode;
  readonly deps;
  #topology: Topology;

  constructor(topology: Topology) {
    const quotas = [{ database: DURABLE_DATABASE, bytes: MIB, mode: 'noeviction' }] as const;
    // No request is sent, so one node can accept the links to all peers.
    const cluster = new LinkedPipelines(firstTopology([memberNamed('a')]));
    this.node = new LinkedNode(cluster, SELF, {
      quotas,
      maxSkewMs: MAX_SKEW_MS,
      hasHandovers: true,
    });
    const { view, progress, forwarder } = this.node;
    this.deps = { view, progress, forwarder, clock: cluster.timers };
    this.#topology = topology;
    view.setTopology(topology);
    for (const id of PEERS) progress.peers.allocateRow(id);
  }

  pick<T>(some: readonly T[]): T {
    return some[this.random.below(some.length)] as T;
  }

  oneIn(count: number): boolean {
    return this.random.below(count) === 0;
  }

  /** Changes only some parts of the state, so that each must invalidate the caches by itself. */
  advance(): void {
    const { view, progress } = this.node;
    const { replicaState } = progress;
    const steps = [
      () => this.#changeTopology(),
      () => view.setDown(PEERS.filter(() => this.oneIn(5))),
      () => view.setMasterState(this.#masterState(), view.generation + 1),
      () => this.node.setLease(this.oneIn(5) ? 0 : Number.POSITIVE_INFINITY),
      () => progress.clocks.setSkew(this.oneIn(6) ? 2 * MAX_SKEW_MS : 0),
      () => {
        replicaState.setReadOnly(this.oneIn(6));
        replicaState.setOldTopology(replicaState.isReadOnly && this.oneIn(2));
      },
      () => progress.peers.setFlags(this.pick(PEERS), this.oneIn(2) ? replicaState.flags : 0),
      () => this.#publishDurable(this.oneIn(3) ? this.pick(Object.values(PHASE)) : PHASE.steady),
    ];
    for (const step of steps) if (this.oneIn(3)) step();
    if (this.oneIn(2)) view.confirm();
    if (this.oneIn(2)) view.settle();
  }

  #changeTopology(): void {
    const { version, previous, target } = this.#topology;
    const { id, demoted } = this.pick(target.members);
    const peer = this.pick(PEERS);
    const changes: Change[] = [
      { kind: 'setDemoted', id, demoted: !demoted && this.oneIn(2) },
      { kind: 'setDemoted', id: SELF, demoted: false },
      { kind: 'admit', member: memberNamed(peer) },
      { kind: 'setWeight', id, weight: this.pick([0, 1, 1, 2]) },
      { kind: 'setReplicas', replicas: 1 + this.random.below(4) },
      ...(target.members.length > 2 ? [{ kind: 'remove', id: peer } as const] : []),
    ];
    const change: Change =
      previous && this.oneIn(2) ? { kind: 'commit', version } : this.pick(changes);
    try {
      this.#topology = applyChange(this.#topology, change);
    } catch (error) {
      if (!(error instanceof ChangeError)) throw error;
    }
    if (this.#topology.version === version) return;
    this.node.view.setTopology(this.#topology);
    this.#publishDurable(this.node.progress.durable.phase);
  }

  #masterState(): MasterState {
    const isIsolated = this.oneIn(6);
    return {
      ...NORMAL_STATE,
      isIsolated,
      bypassed: isIsolated && this.oneIn(2) ? this.node.view.down : [],
      isSteppingDown: this.oneIn(8),
      isStalled: this.oneIn(4),
    };
  }

  /** Like `DurableReplication`: a steady master takes writes in all its partitions. */
  #publishDurable(phase: number): void {
    const { progress } = this.node;
    for (const key of KEYS) {
      const level = phase === PHASE.steady ? SERVES.writes : this.pick(Object.values(SERVES));
      progress.durable.setServes(durablePartitionOf(this.#topology, key), level);
    }
    progress.durable.phase = phase;
    progress.peers.invalidateRoutes();
  }

  /** A request of a native client, a Redis client or a peer. */
  request(): KeyRequest {
    const session = new LocalClient(this.oneIn(4) ? PEER : CLIENT);
    const routesToMaster = this.oneIn(4);
    const choosesOwners = !routesToMaster && !session.isPeer && this.oneIn(3);
    Object.assign(session, { routesToMaster, choosesOwners });
    return this.requestOf(session, this.pick(KINDS), this.pick(KEYS));
  }

  requestOf(session: LocalClient, kind: { opcode: number }, key: Uint8Array) {
    const frame = frameOf({ id: 1, ...kind, key });
    const request = new KeyRequest(
      session,
      new FrameCopier(frame),
      firstRequest(frame),
      'one',
      0,
      0,
    );
    request.routesToMaster ||=
      kind.opcode === wire.OP_READ_CALL || (session.choosesOwners && !request.isRead);
    return request;
  }

  routeOf(request: KeyRequest): string {
    const { view, progress } = this.node;
    detectTimeJumps(this.deps);
    const reachable = (members: readonly Member[]) => members.filter(({ id }) => view.isAlive(id));
    // These calls have no commands. A CALL stands for an edit, and a READ_CALL for a read.
    const calls = {
      isPlain: () => !isReadModifyWrite(request.opcode, request.flags),
      isBlind: () => false,
    };
    return route({ view, progress, calls, reachable }, request, view.isDurable(request.key)).kind;
  }

  describe({ session, opcode, flags, key, routesToMaster }: KeyRequest): string {
    const { view, progress } = this.node;
    return JSON.stringify({
      request: { opcode, flags, database: databaseOf(key), isPeer: session.isPeer, routesToMaster },
      owners: view.groupsOf(key).map((group) => group.map((it) => it.id + (it.demoted ? '-' : ''))),
      view: { ...view.masterState, down: view.down, hasConfirmedRoles: view.hasConfirmedRoles },
      flags: progress.replicaState.flags,
      isLeaseValid: progress.replicaState.isLeaseValid,
      isSkewExceeded: progress.clocks.isSkewExceeded,
      phase: progress.durable.phase,
    });
  }
}

/** Makes a request, and returns it if the shortcut runs it here. */
type Shortcut = () => KeyRequest | undefined;

function localFrames(generated: GeneratedNode): Shortcut {
  const { deps } = generated;
  const table = new RouteTable(deps);
  return () => {
    const request = generated.request();
    const { session, bytes } = request;
    // A request must not pass because of the one before it in the frame.
    const before = generated.oneIn(2) ? [] : [generated.request().bytes];
    const frame = Buffer.concat([...before, bytes]);
    if (hasDurableKey(deps.view, frame)) return undefined;
    return isLocalFrame(deps, table, session, frame) ? request : undefined;
  };
}

function localPaths(generated: GeneratedNode): Shortcut {
  const table = new RouteTable(generated.deps);
  return () => {
    const request = generated.request();
    const { session, bytes, routesToMaster, opcode } = request;
    detectTimeJumps(generated.deps);
    table.refresh();
    const isLocal =
      session.isPeer && routesToMaster && isCall(opcode) && generated.oneIn(2)
        ? table.areLocalCalls(session, bytes)
        : table.pathOf(session, bytes, firstRequest(bytes), routesToMaster) === 'local';
    return isLocal ? request : undefined;
  };
}

function directCommands(generated: GeneratedNode): Shortcut {
  const { pipeline } = generated.node;
  const session = Object.assign(new LocalClient(CLIENT), { routesToMaster: true });
  return () => {
    const key = generated.pick(KEYS);
    const isRead = generated.oneIn(2);
    const access = pipeline.directAccess(session, generated.deps.clock.nowMs());
    if (access === DIRECT.none || isInMask(pipeline.router.indirectDatabases, databaseOf(key)))
      return undefined;
    const ofSlot = pipeline.router.directAccessTo(session, key);
    if (typeof ofSlot === 'object' || !(access & ofSlot & (isRead ? DIRECT.reads : DIRECT.writes)))
      return undefined;
    return generated.requestOf(session, { opcode: isRead ? wire.OP_READ_CALL : wire.OP_CALL }, key);
  };
}

describe.each([
  ['multi-master', 'hash'],
  ['multi-master', 'range'],
  ['primary-replica', 'hash'],
  ['primary-replica', 'range'],
  ['chain', 'hash'],
  ['chain', 'range'],
] as const)('under %s with the %s partitioner', (strategy, partitioner) => {
  test('what a shortcut runs here, `route` runs here too', () => {
    const generated = new GeneratedNode(firstOf(strategy, partitioner));
    const shortcuts = {
      isLocalFrame: localFrames(generated),
      RouteTable: localPaths(generated),
      ...(partitioner === 'hash' && { directAccess: directCommands(generated) }),
    };
    const unused = new Set(Object.keys(shortcuts));
    // The node can stay demoted for long, so the run goes on until each shortcut was taken.
    for (let state = 0; state < (unused.size > 0 ? 20 * STATES : STATES); state++) {
      generated.advance();
      for (const [name, shortcut] of Object.entries(shortcuts)) {
        for (let count = 0; count < REQUESTS_PER_STATE; count++) {
          const request = shortcut();
          if (request === undefined) continue;
          unused.delete(name);
          const kind = generated.routeOf(request);
          // The replies to direct commands wait for the quorum in `DurableAcks`.
          if (LOCAL_ROUTES.includes(kind) || (name === 'directAccess' && kind === 'durable'))
            continue;
          const finding = `${name} runs a request whose route is "${kind}"`;
          expect.fail(`${finding}: ${generated.describe(request)}\n${replayLine(FILE)}`);
        }
      }
    }
    expect([...unused], replayLine(FILE)).toEqual([]);
  });
});

test('no thread reads its copy once another sends edits to the successor of the master', () => {
  const progress = ReplicationProgress.create(1);
  const topology = firstOf('multi-master', 'hash');
  const startThread = () => {
    const view = new ClusterView();
    view.identify(SELF);
    view.setTopology(topology);
    view.confirm();
    view.settle();
    return { view, table: new RouteTable({ view, progress }) };
  };
  const [ahead, behind] = [startThread(), startThread()];
  const ownersOf = (key: Uint8Array) => ahead.view.route(key).map(({ id }) => id);
  const key = KEYS.find((it) => ownersOf(it).join() === 'a,c,b') as Uint8Array;
  const session = Object.assign(new LocalClient(CLIENT), { routesToMaster: true });
  const pathsOn = ({ table }: typeof ahead) => {
    table.refresh();
    return table.pathsOf(session, key, 0, key.length, true);
  };
  for (const { view } of [ahead, behind]) {
    view.setDown(['a']);
    view.setTopology(applyChange(topology, { kind: 'setDemoted', id: 'a', demoted: true }));
  }
  expect(pathsOn(behind).read).toBe('local');

  ahead.view.confirm();
  ahead.view.settle();
  expect(pathsOn(ahead).readModifyWrite).toMatchObject({ id: 'c' });
  expect(pathsOn(behind).read).toBe('dispatcher');
  expect(behind.view.hasLostMaster(key)).toBe(false);
});
