/**
 * Simulated nodes that have only the strong keyspace: the production router, groups and storage.
 * Their Raft messages are datagrams, which unlike real peer links can be duplicated, reordered and
 * cut in one direction. In place of gossip and Paxos, one history of topologies is kept here, and
 * each node learns of a change after a delay of its own.
 */

import type { ResponseCallback } from '../../src/pipeline/sessions/localClient.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { ID_AT, NAMESPACE_STRONG, REQUEST_HEADER_BYTES } from '../../src/protocol/wire.js';
import { StrongKeyspace, type SubmitStrong } from '../../src/strong/keyspace.js';
import { dropIdentityWithoutRaftFile } from '../../src/strong/openRaftStorage.js';
import type { Message } from '../../src/strong/raft/codec.js';
import type { RaftGroups, RaftGroupsDeps } from '../../src/strong/raftGroups.js';
import { volatileStorage } from '../../src/strong/storage.js';
import { decodeRaftRequest } from '../../src/strong/transport.js';
import { createBootstrap, initialTopology } from '../../src/topology/bootstrap.js';
import { applyChange, type Change } from '../../src/topology/change.js';
import { type Member, memberOf, type Topology } from '../../src/topology/topology.js';
import { ClusterView } from '../../src/topology/view.js';
import { SILENT_LOG } from '../support/silentLog.js';
import type { Host, Process } from './host.js';
import { RaftDisk } from './raftDisk.js';
import type { World } from './world.js';

const PORT = 7701;
const KIND = { raft: 0, request: 1, response: 2 } as const;
/** A datagram is its kind u8, the recipient's instance id, a call id f64, and the payload. */
const HEADER_BYTES = 25;

export interface StrongOptions {
  readonly shards?: number;
  /** The quota, by node. */
  readonly memoryBytes?: (id: string) => number;
  readonly hasDisks?: boolean;
  readonly clusterId?: string;
}

/** Decides whether a datagram with these Raft messages arrives. Forwarded requests have none. */
export type Filter = (from: string, to: string, messages: readonly Message[]) => boolean;

/** The state that the nodes of one world share. */
export type StrongPeers = Pick<
  StrongCluster,
  'world' | 'options' | 'nodes' | 'seenCalls' | 'lastCall' | 'filter' | 'isLinkFailed' | 'diskOf'
>;

/** `port` is for a node that also gossips. */
export type StrongNodeOptions = Partial<Pick<RaftGroupsDeps, 'log' | 'mayBeInOtherCluster'>> & {
  readonly port?: number;
};

export class StrongNode implements Process {
  readonly view = new ClusterView();
  readonly groups: RaftGroups;
  readonly #cluster: StrongPeers;
  readonly #host: Host;
  readonly #port: number;
  readonly #send: (endpoint: string, bytes: Uint8Array) => void;
  readonly #submit: SubmitStrong;
  /** By id, for the requests that this node's keyspace has been given. */
  readonly #callbacks = new Map<number, ResponseCallback>();
  readonly #calls = new Map<number, ResponseCallback>();
  /** A peer link delivers a forwarded request at most once. */
  readonly #seenCalls: Set<number>;
  #nextId = 0;

  constructor(cluster: StrongPeers, host: Host, instanceId: string, own: StrongNodeOptions = {}) {
    this.#port = own.port ?? PORT;
    this.#cluster = cluster;
    this.#host = host;
    this.#seenCalls = cluster.seenCalls;
    const { clock, timers, random, id } = host;
    const { hasDisks = true, memoryBytes = () => 2 ** 26 } = cluster.options;
    const socket = host.datagrams(this.#port);
    this.#send = socket.send;
    this.view.identify(id, instanceId);
    const keyspace = new StrongKeyspace({
      clock,
      timers,
      random,
      view: this.view,
      forwarder: () => this.#forwarder,
      dataForwarder: () => this.#forwarder,
      storage: hasDisks ? cluster.diskOf(id).open() : volatileStorage(),
      log: own.log ?? SILENT_LOG,
      mayBeInOtherCluster: own.mayBeInOtherCluster,
      memoryBytes: memoryBytes(id),
      retainedBytes: 4096,
    });
    this.groups = keyspace.groups;
    this.#submit = keyspace.connect((responses) => this.#onResponses(responses));
    keyspace.groups.start();
    socket.onDatagram((from, bytes) => this.#receive(from, Buffer.from(bytes)));
  }

  readonly #forwarder: NonNullable<ReturnType<RaftGroupsDeps['forwarder']>> = {
    canReach: ({ id, instanceId }) =>
      this.#cluster.nodes.get(id)?.view.instanceId === instanceId &&
      !this.#cluster.isLinkFailed(this.#host.id, id),
    sendOneWay: (member, frame) => {
      const { messages = [] } = decodeRaftRequest(frame.subarray(REQUEST_HEADER_BYTES)) ?? {};
      const passes = this.#cluster.filter(
        this.#host.id,
        member.id,
        messages.map(({ message }) => message),
      );
      if (passes) this.#post(member, KIND.raft, 0, frame);
    },
    request: (member, request, deadlineMs, callback) => {
      const { clock, timers, id } = this.#host;
      const call = ++this.#cluster.lastCall;
      this.#calls.set(call, callback);
      timers.after(deadlineMs - clock.monotonicMs(), () => this.#finishCall(call, undefined));
      if (this.#cluster.filter(id, member.id, [])) this.#post(member, KIND.request, call, request);
    },
  };

  #post(
    to: Pick<Member, 'id' | 'instanceId'>,
    kind: number,
    call: number,
    payload: Uint8Array,
  ): void {
    const header = Buffer.alloc(HEADER_BYTES, kind);
    header.write(to.instanceId, 1);
    header.writeDoubleLE(call, 17);
    this.#send(this.#endpointOf(to.id), Buffer.concat([header, payload]));
  }

  #endpointOf(id: string): string {
    return `${this.#cluster.world.host(id).address}:${this.#port}`;
  }

  #receive(from: string, bytes: Buffer): void {
    if (bytes.toString('latin1', 1, 17) !== this.view.instanceId) return;
    const call = bytes.readDoubleLE(17);
    const payload = Uint8Array.from(bytes.subarray(HEADER_BYTES));
    if (bytes[0] === KIND.raft) this.#submit(payload);
    else if (bytes[0] === KIND.response) this.#finishCall(call, readerOf(payload));
    else if (!this.#seenCalls.has(call)) {
      this.#seenCalls.add(call);
      const caller = [...this.#cluster.nodes].find(([id]) => this.#endpointOf(id) === from);
      this.submit(payload, (response) => {
        if (caller === undefined || response === undefined) return;
        const [id, { view }] = caller;
        if (!this.#cluster.filter(this.#host.id, id, [])) return;
        const to = { id, instanceId: view.instanceId };
        this.#post(to, KIND.response, call, response.bytes.subarray(response.at, response.bodyEnd));
      });
    }
  }

  #finishCall(call: number, response: ResponseReader | undefined): void {
    const callback = this.#calls.get(call);
    this.#calls.delete(call);
    callback?.(response);
  }

  /** Breaks the links on which this node waits for responses. */
  resetLinks(): void {
    for (const call of [...this.#calls.keys()]) this.#finishCall(call, undefined);
  }

  /** `callback` gets undefined if the node crashes first. */
  submit(request: Uint8Array<ArrayBuffer>, callback: ResponseCallback): void {
    new DataView(request.buffer).setUint32(ID_AT, ++this.#nextId, true);
    this.#callbacks.set(this.#nextId, callback);
    this.#host.timers.soon(() => this.#submit(request));
  }

  #onResponses(responses: Uint8Array): void {
    const reader = new ResponseReader();
    for (reader.reset(responses); reader.next(); ) {
      const callback = this.#callbacks.get(reader.id);
      if (callback === undefined) throw new Error('a request got two responses');
      this.#callbacks.delete(reader.id);
      callback(reader);
    }
  }

  stop(): void {
    this.#cluster.nodes.delete(this.#host.id);
    for (const callback of this.#callbacks.values()) callback(undefined);
  }
}

function readerOf(response: Uint8Array): ResponseReader {
  const reader = new ResponseReader();
  reader.reset(response);
  reader.next();
  return reader;
}

export function strongFrame(request: Omit<Request, 'id'>): Uint8Array<ArrayBuffer> {
  return requestFrame({ ...request, id: 0, namespace: NAMESPACE_STRONG });
}

export class StrongCluster {
  readonly world: World;
  readonly options: StrongOptions;
  /** The running nodes. */
  readonly nodes = new Map<string, StrongNode>();
  readonly seenCalls = new Set<number>();
  lastCall = 0;
  topology: Topology;
  filter: Filter = () => true;
  /** Whether a node knows that it cannot reach another one that is running. */
  isLinkFailed: (from: string, to: string) => boolean = () => false;
  /** How long a node takes to learn of a topology change; infinite to withhold it. */
  topologyDelayMs: (id: string) => number = () => 0;
  readonly #disks = new Map<string, RaftDisk>();
  /** The instance ids in the nodes' cluster state files. */
  readonly #instanceIds = new Map<string, string>();

  /** Bootstraps a cluster of the nodes `ids`, and adds hosts for them to the world. */
  constructor(world: World, ids: readonly string[], options: StrongOptions = {}) {
    this.world = world;
    this.options = options;
    const { shards: count = 1, clusterId = 'c'.repeat(16) } = options;
    const members = ids.map((id) => this.#newMember(id));
    const shards = { count, generation: world.host(ids[0] ?? '').clock.nowMs() };
    const settings = { name: 'sim', strategy: 'multi-master', partitioner: 'hash' } as const;
    const bootstrap = createBootstrap([], undefined, clusterId, {
      ...settings,
      replicas: 3,
      shards,
    });
    this.topology = initialTopology(bootstrap, members) as Topology;
    for (const member of members) this.#boot(member);
  }

  node(id: string): StrongNode {
    return this.nodes.get(id) as StrongNode;
  }

  diskOf(id: string): RaftDisk {
    const disk = this.#disks.get(id) ?? new RaftDisk(this.world.host(id));
    this.#disks.set(id, disk);
    return disk;
  }

  #newMember(id: string): Member {
    const { address: host, random } = this.world.hosts.get(id) ?? this.world.addHost(id);
    const instanceId = this.#instanceIds.get(id) ?? Buffer.from(random.bytes(8)).toString('hex');
    this.#instanceIds.set(id, instanceId);
    return {
      id,
      instanceId,
      host,
      port: 7700,
      gossipPort: PORT,
      zone: '',
      weight: 1,
      demoted: false,
    };
  }

  #boot({ id, instanceId }: Member): void {
    const host = this.world.host(id);
    host.start(() => {
      const node = new StrongNode(this, host, instanceId);
      this.nodes.set(id, node);
      node.view.setTopology(this.topology);
      return node;
    });
  }

  /** Starts a node, and admits it unless `joins` is false. */
  start(id: string, joins = true): void {
    const hasRaftFile = this.#disks.get(id)?.chunks !== undefined;
    const directory = {
      list: () => ['cluster.memory', ...(hasRaftFile ? ['cluster.raft'] : [])],
      remove: () => void this.#instanceIds.delete(id),
      syncFolder: () => {},
    };
    if (this.options.hasDisks === false) this.#instanceIds.delete(id);
    else dropIdentityWithoutRaftFile(directory, id, SILENT_LOG);
    const member = this.#newMember(id);
    if (joins) this.change({ kind: 'admit', member });
    this.#boot(member);
  }

  isMember(id: string): boolean {
    return memberOf(this.topology.target, id) !== undefined;
  }

  /** Applies a change and commits its migration, which has no data to wait for. */
  change(change: Change): void {
    const joint = applyChange(this.topology, change);
    const topology = applyChange(joint, { kind: 'commit', version: joint.version });
    this.topology = topology;
    for (const [id, { view }] of this.nodes) {
      const delayMs = this.topologyDelayMs(id);
      if (delayMs === Number.POSITIVE_INFINITY) continue;
      this.world.host(id).timers.after(delayMs, () => {
        if ((view.topology?.version ?? 0) < topology.version) view.setTopology(topology);
      });
    }
  }

  /** The node that leads a shard in the highest term. */
  leaderOf(shard = 0): string | undefined {
    const leaders = [...this.nodes].flatMap(([id, { groups }]) => {
      const { role, term = 0 } = groups.status()[shard] ?? {};
      return role === 'leader' ? [{ id, term }] : [];
    });
    return leaders.sort((a, b) => b.term - a.term)[0]?.id;
  }

  /** Whether every shard has a leader, and the wanted voters, all of which know that. */
  get isSettled(): boolean {
    return (this.topology.shards ?? []).every((_, shard) => {
      const { groups, view } = this.nodes.get(this.leaderOf(shard) ?? '') ?? {};
      const leader = groups?.replicas[shard]?.raft;
      if (groups === undefined || !leader?.canChangeConfiguration) return false;
      const wanted = groups.wantedIn(shard);
      const { voters } = leader.log.configuration;
      const isComplete = (id: string): boolean => {
        const { isActive, matchIndex = 0 } = leader.leader?.progressOf(id) ?? {};
        const isRunning =
          this.nodes.get(groups.members.get(id)?.id ?? '')?.groups.isCatchingUp === false;
        return (
          isRunning &&
          (id === leader.id || (isActive === true && matchIndex >= leader.log.configurationIndex))
        );
      };
      const isCurrent = view?.topology === this.topology;
      return (
        isCurrent &&
        voters.length === wanted.length &&
        wanted.every((id) => voters.includes(id) && isComplete(id))
      );
    });
  }

  /** Runs until `isDone`, for at most `maxMs`. Returns whether it is. */
  runUntil(isDone: () => boolean, maxMs = 30_000, stepMs = 5): boolean {
    const endMs = this.world.nowMs + maxMs;
    while (!isDone() && this.world.nowMs < endMs) this.world.run(stepMs);
    return isDone();
  }
}
