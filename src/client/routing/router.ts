/**
 * Routes calls to nodes. Until a topology is known there is one connection, to a seed URL, and
 * every call goes there, so a standalone node has no routing overhead. A cluster node sends its
 * topology right after the handshake, and calls wait for it. From then on each key goes to its
 * owners, each member has its own connection, and the seed connection is reused for the member that
 * it reached. If no member is reachable, a new seed connection rediscovers the cluster.
 *
 * A member's address must lead to that member. Only a seed URL can lead to a new cluster: a cluster
 * that restarts without saved state has a new id, and a new client would find it there too.
 *
 * An owner that is unreachable, or has been silent for 250 ms with responses outstanding, is tried
 * last. A read without a response by then is also sent to a second owner.
 */
import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Timer } from '../../base/timers.js';
import type { Key } from '../../protocol/apiTypes.js';
import {
  ClosedError,
  DisconnectedError,
  InvalidArgumentError,
  OrlopError,
} from '../../protocol/errors.js';
import type { HelloResponse } from '../../protocol/hello.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_LEASE } from '../../protocol/wire.js';
import { clientAddressOf, type Member, type Topology } from '../../topology/topology.js';
import { BatchCall } from '../calls/batchCall.js';
import type { Call } from '../calls/call.js';
import { Compressor } from '../calls/compression.js';
import { FrameTimer } from '../calls/frameTimer.js';
import type { SessionTracker } from '../calls/readYourWrites.js';
import { SingleCall } from '../calls/singleCall.js';
import { checkIdentity, type ExpectedIdentity } from '../connection/nodeIdentity.js';
import { type EventListener, safeListener } from '../events.js';
import type { ClientContext } from '../runtime.js';
import type { CallRouter } from './callRouter.js';
import { Peer, type PeerOwner, RANK } from './peer.js';
import { type ParkedCall, RetryQueue } from './retryQueue.js';
import { RoutedBatch } from './routedBatch.js';
import { RoutedCall } from './routedCall.js';
import { type Intent, RoutingTable, slotOfKey } from './routingTable.js';
import { readTopology, WATCH_TOPOLOGY_ID, watchTopologyRequest } from './topologyWatch.js';
import { WriteOrder } from './writeOrder.js';

/** How often pending calls are checked for hedging and retry, in milliseconds. */
const POLL_MS = 25;
/** A longer gap between polls means that this process stalled, not the nodes. */
const STALL_MS = 100;
/** How long calls may drain on a connection that is being retired, in milliseconds. */
const RETIRE_DRAIN_MS = 5000;

const isLeaseCall = (call: Call): boolean =>
  call instanceof SingleCall && call.request?.opcode === OP_LEASE;

/** Owns a client's connections and routing table. */
export class Router implements CallRouter, PeerOwner {
  readonly seeds: readonly string[];
  readonly context: ClientContext;
  readonly session: SessionTracker | undefined;
  readonly frameTimer: FrameTimer;
  readonly order = new WriteOrder();
  closed = false;
  /** Called when `nodeUrls` or the topology may have changed. */
  onNodesChange: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #emit: EventListener;
  readonly #routingTable: RoutingTable;
  /** Those of the other databases that views use, by number. */
  readonly #otherTables: RoutingTable[] = [];
  readonly #retryQueue: RetryQueue;
  readonly #compressor: Compressor | undefined;
  readonly #peers = new Map<string, Peer>();
  /** The connection to a seed URL, until it is matched to a member. */
  #seedPeer: Peer | undefined;
  #single: Peer | undefined;
  #discovered = false;
  /** False spares each call the search for an outage. */
  #mayBeCutOff = false;
  #writeCount = 0;
  #polling = false;
  #lastPollMs = 0;
  #pollTimer: Timer | undefined;
  #closing: Promise<void> | undefined;

  /** Starts connecting to one of the seed URLs. */
  constructor(urls: readonly string[], context: ClientContext, session?: SessionTracker) {
    this.session = session;
    this.seeds = urls;
    this.#clock = context.clock;
    this.#emit = safeListener(context.onEvent);
    // Every connection emits `closed`; suppress those and emit one for the whole client.
    const onEvent: EventListener = (event) => void (event.type !== 'closed' && this.#emit(event));
    this.context = { ...context, onEvent };
    this.frameTimer = new FrameTimer(context, () => this.#expectsResponses());
    this.#routingTable = new RoutingTable(context.zone, context.database);
    this.#retryQueue = new RetryQueue(context, this.order);
    if (context.gzip !== undefined && context.compressAboveBytes !== undefined)
      this.#compressor = new Compressor(context.gzip, context.compressAboveBytes);
    this.#seedPeer = new Peer(this, urls);
    this.#single = this.#seedPeer;
    this.#seedPeer.connect();
  }

  nowMs(): number {
    return this.#clock.monotonicMs();
  }

  /** Whether any node is connected. */
  get connected(): boolean {
    return this.#allPeers().some(({ up }) => up);
  }

  /** The cluster topology, once known. */
  get topology(): Topology | undefined {
    return this.#routingTable.topology;
  }

  /** The seed URLs, then those of the members. */
  get urls(): string[] {
    const members = this.#single === undefined ? this.#routingTable.members : [];
    return [...new Set([...this.seeds, ...members.map((member) => this.#urlOf(member))])];
  }

  /** The URL of each node by its name, which is '' for `single`. Empty until `discovered`. */
  get nodeUrls(): Map<string, string> {
    if (!this.#discovered) return new Map();
    if (this.#single !== undefined) return new Map([['', this.#single.dispatcher.connection.url]]);
    return new Map(this.#routingTable.members.map((member) => [member.id, this.#urlOf(member)]));
  }

  /** The only peer, as long as no multi-node cluster is known. */
  get single(): Peer | undefined {
    return this.#single;
  }

  #allPeers(): Peer[] {
    const peers = [...this.#peers.values()];
    if (this.#seedPeer !== undefined) peers.push(this.#seedPeer);
    return peers;
  }

  #expectsResponses(): boolean {
    for (const peer of this.#peers.values()) if (peer.expectsResponse) return true;
    return false;
  }

  /**
   * While this number stays the same, no request has been sent, and no write submitted. A request
   * for a lease does not count, because no caller relies on what it changes.
   */
  get readOrder(): number {
    return this.frameTimer.sentCount + this.#writeCount;
  }

  /** Accepts a call. Never throws, and the call always settles by its deadline. */
  submit(call: Call, nowMs: number): void {
    if (!call.readOnly && !isLeaseCall(call)) this.#writeCount++;
    if (this.#compressor === undefined) this.#send(call, nowMs);
    else this.#compressor.submit(call, () => this.#send(call, this.nowMs()));
  }

  #send(call: Call, nowMs: number): void {
    const single = this.#single;
    if (single !== undefined) single.dispatcher.submit(call, nowMs);
    else this.#route(call, nowMs);
  }

  /** Submits a call that only `peer` can serve, such as a scan page. */
  submitTo(peer: Peer, call: Call, nowMs: number): void {
    if (this.#compressor === undefined) this.#sendTo(peer, call, nowMs);
    else this.#compressor.submit(call, () => this.#sendTo(peer, call, this.nowMs()));
  }

  #sendTo(peer: Peer, call: Call, nowMs: number): void {
    if (this.#single === undefined) this.#startPolling();
    if (this.closed) call.fail(new ClosedError());
    else peer.dispatcher.submit(call, nowMs);
  }

  #route(call: Call, nowMs: number): void {
    this.#startPolling();
    if (this.#mayBeCutOff && this.#failForOutage(call, nowMs)) return;
    try {
      if (call instanceof SingleCall && call.request !== undefined) {
        new RoutedCall(this, call, call.request).dispatch(nowMs);
      } else if (call instanceof BatchCall && call.batch !== undefined) {
        new RoutedBatch(this, call, call.batch).start();
      }
    } catch (error) {
      // Routing throws for a key that cannot be encoded.
      call.fail(error instanceof OrlopError ? error : new InvalidArgumentError(messageOf(error)));
    }
  }

  /** Whether any node is connected, and not suspected. */
  get #isServed(): boolean {
    return this.#allPeers().some(({ rank }) => rank === RANK.ready);
  }

  /** Fails the call if every member has been unreachable for longer than its timeout. */
  #failForOutage(call: Call, nowMs: number): boolean {
    const peers = [...this.#peers.values()];
    this.#mayBeCutOff = !this.#isServed;
    if (this.closed || !this.#mayBeCutOff) return false;
    if (!peers.every((peer) => peer.outageMs(nowMs) > call.timeoutMs)) return false;
    peers[0]?.dispatcher.failForOutage(call);
    return peers.length > 0;
  }

  pick(
    key: Key | undefined,
    intent: Intent,
    tried: readonly Peer[],
    knownSlot?: number,
    database?: number,
  ): Peer | undefined {
    // Open connections accept no more calls, and one opened now would leak.
    if (this.closed) return undefined;
    if (intent === 'strong') this.#routingTable.expireLeaders(this.nowMs());
    let slot = knownSlot;
    if (intent === 'read' && key !== undefined && this.order.hasPending) {
      slot = slotOfKey(key);
      // On another node, the read could pass a write of its key.
      const writer = this.order.pendingPeerOf(slot);
      const isTried = writer !== undefined && tried.includes(writer);
      if (writer !== undefined && writer.rank <= RANK.connecting && !isTried) return writer;
      // Other keys of the slot need not wait for a node that is slow or silent.
      if (writer?.hasPendingWriteOf(key)) return isTried ? undefined : writer;
    }
    const route = key === undefined ? [] : this.#tableOf(database).routeOf(key, intent, slot);
    let best: Peer | undefined;
    let bestRank: number = RANK.down;
    for (const { id } of route) {
      const peer = this.#peers.get(id);
      const isOut = peer === undefined || (tried.length > 0 && tried.includes(peer));
      const rank = isOut ? RANK.down : peer.rank;
      // A call waits until connecting is overdue, so that a key's calls go to one owner.
      if (rank === RANK.ready || rank === RANK.connecting) return peer;
      if (rank >= bestRank) continue;
      best = peer;
      bestRank = rank;
    }
    // A node forwards requests for keys that it does not own.
    const forwarder = this.#anyPeer(RANK.ready, tried);
    return forwarder ?? this.#anyPeer(RANK.connecting, tried) ?? best;
  }

  #tableOf(database = this.context.database): RoutingTable {
    if (database === this.context.database) return this.#routingTable;
    this.#otherTables[database] ??= new RoutingTable(this.context.zone, database);
    const table = this.#otherTables[database];
    const { topology } = this.#routingTable;
    if (topology !== undefined && table.topology !== topology) table.update(topology);
    return table;
  }

  rememberLeader(key: Key, { id }: Peer): void {
    if (id !== undefined) this.#routingTable.rememberLeader(key, id, this.nowMs());
  }

  /** The node that `pick` prefers for `key`, whatever its health. Throws for a lone surrogate. */
  firstOwner(key: Key, intent: Intent, database?: number): Peer | undefined {
    return (
      this.#single ?? this.#peers.get(this.#tableOf(database).routeOf(key, intent)[0]?.id ?? '')
    );
  }

  /**
   * A master that is only silent may be busy with a script, so it counts as alive until the cluster
   * demotes it. One that is disconnected counts as lost once `waitedMs` was enough for another node
   * to reach it, in case only this client cannot.
   */
  hasLost(master: Peer, waitedMs: number): boolean {
    if (master.rank < RANK.silent) return false;
    const isDemoted = this.#routingTable.members.some(
      ({ id, demoted }) => demoted && id === master.id,
    );
    if (!master.failed && !isDemoted) return false;
    const roundTripMs = Math.max(...this.#allPeers().map((peer) => peer.roundTripMs));
    return waitedMs >= this.context.hedgeMs / 4 + 2 * roundTripMs;
  }

  #anyPeer(rank: number, tried: readonly Peer[]): Peer | undefined {
    return this.#allPeers().find((peer) => peer.rank === rank && !tried.includes(peer));
  }

  /** Whether the client has found out if it is talking to a cluster. */
  get discovered(): boolean {
    return this.#discovered;
  }

  /** The members that hold keys. During a migration, only the previous owners have them all. */
  get #holders(): Member[] {
    const { target, previous = target } = this.#routingTable.topology ?? {};
    return previous?.members.filter(({ weight }) => weight > 0) ?? [];
  }

  /** The nodes that hold keys, as `[name, peer]` pairs. */
  owners(): (readonly [string, Peer])[] {
    const ownerIds = new Set(this.#holders.map(({ id }) => id));
    return [...this.#peers].filter(([id]) => ownerIds.has(id));
  }

  /** The node that reports `key` in a scan: its first owner that is not in `failed`. */
  scanOwnerOf(key: Uint8Array, failed: ReadonlySet<string>, database: number): string | undefined {
    return this.#tableOf(database)
      .routeOf(key, 'list')
      .find(({ id }) => !failed.has(id))?.id;
  }

  /** Whether every key still has an in-sync owner that is not in `failed`. */
  canTolerate(failed: ReadonlySet<string>): boolean {
    const { target, previous = target } = this.#routingTable.topology ?? {};
    const holders = this.#holders;
    const unusable = holders.filter(({ id, demoted }) => demoted || failed.has(id));
    return unusable.length < Math.min(previous?.replicas ?? 1, holders.length);
  }

  park(parked: ParkedCall): void {
    const mayWait = !parked.call.failFast && (this.context.offlineQueue || this.connected);
    if (mayWait || this.closed) this.#enqueue(parked, true);
    else parked.fail(new DisconnectedError('no cluster node is available'));
  }

  defer(parked: ParkedCall): void {
    this.#enqueue(parked, false);
  }

  #enqueue(parked: ParkedCall, backsOff: boolean): void {
    if (this.closed) {
      parked.fail(new ClosedError());
      return;
    }
    this.#retryQueue.add(parked, this.nowMs(), backsOff);
    this.#startPolling();
    // The current poll timer is unref'd; replace it so that the process stays alive.
    if (this.#retryQueue.length === 1) this.#schedulePoll();
  }

  /** Only the seed connection may change the cluster id, and only if every member has failed. */
  expectedIdentityOf(peer: Peer): ExpectedIdentity | undefined {
    const known = this.#routingTable.topology;
    const { cluster } = this.context;
    if (known === undefined) return cluster === '' ? undefined : { clusterName: cluster };
    const sameCluster = { clusterName: known.name, clusterId: known.cluster };
    if (peer !== this.#seedPeer) return { ...sameCluster, node: peer.id };
    if ([...this.#peers.values()].some(({ failed }) => !failed)) return sameCluster;
    return { clusterName: known.name, allowsStandalone: peer === this.#single && cluster === '' };
  }

  /** For a connection that may reach any node of the cluster, also of a new one with its name. */
  expectedIdentityOfAnyNode(): ExpectedIdentity | undefined {
    const { cluster } = this.context;
    const clusterName = this.#routingTable.topology?.name ?? cluster;
    const allowsStandalone = this.#single !== undefined && cluster === '';
    return clusterName === '' ? undefined : { clusterName, allowsStandalone };
  }

  onPeerConnected(peer: Peer, { node, cluster }: HelloResponse): void {
    const known = this.#routingTable.topology;
    this.#discovered ||= cluster === undefined;
    this.onNodesChange?.();
    if (cluster === undefined && node === undefined) return;
    const sameCluster = known !== undefined && known.cluster === cluster?.id;
    peer.dispatcher.sendControl(watchTopologyRequest(sameCluster ? known.version : 0));
    if (!sameCluster && cluster !== undefined) peer.dispatcher.pause();
    peer.id = node;
    if (sameCluster) this.#resolveSeedPeer(peer);
    if (this.#retryQueue.length > 0)
      this.context.timers.soon(() => this.#retryQueue.resume(this.nowMs()));
  }

  onPeerTopology(peer: Peer, response: ResponseReader): void {
    if (response.id !== WATCH_TOPOLOGY_ID) return;
    if (response.status === STATUS.OK) this.#applyTopology(peer, readTopology(response.body()));
    this.#discovered = true;
    this.onNodesChange?.();
    peer.dispatcher.resume();
  }

  /** Throws, and so drops the connection, if the node has moved to an unexpected cluster. */
  #applyTopology(peer: Peer, topology: Topology): void {
    const { cluster: id, version: number, name } = topology;
    const identity = { node: peer.id, cluster: { id, number, name } };
    checkIdentity(peer.dispatcher.connection.url, identity, this.expectedIdentityOf(peer));
    // While closing, pending calls finish on their current connections.
    if (this.closed) return;
    if (this.#routingTable.update(topology)) this.#onTopologyChange(topology);
  }

  /** Takes a topology that another router of the same client has received. */
  learnTopology(topology: Topology | undefined): void {
    if (topology === undefined || this.closed || !this.#routingTable.update(topology)) return;
    this.#onTopologyChange(topology);
    this.onNodesChange?.();
  }

  #onTopologyChange(topology: Topology): void {
    const members = this.#routingTable.members;
    const single = this.#single;
    // A one-node cluster is treated as a standalone node until a second member appears.
    if (single !== undefined && members.length === 1) return;
    this.#single = undefined;
    this.#seedPeer?.dispatcher.enableFailover();
    this.#syncPeers(members);
    this.#adoptSeedPeer();
    const nodes = members.map(({ id }) => id);
    this.#emit({ type: 'topology', version: topology.version, nodes });
    const nowMs = this.nowMs();
    for (const call of single?.dispatcher.takeUnsent() ?? []) this.#route(call, nowMs);
    this.#retryQueue.resume(nowMs);
  }

  /** Creates and retires peers so that there is exactly one per member. */
  #syncPeers(members: readonly Member[]): void {
    for (const [id, peer] of this.#peers) {
      const member = members.find((candidate) => candidate.id === id);
      const same = member !== undefined && peer.urls.includes(this.#urlOf(member));
      if (same || (member !== undefined && peer.up)) continue;
      this.#peers.delete(id);
      this.#retire(peer);
    }
    for (const member of members) if (!this.#peers.has(member.id)) this.#addPeer(member);
  }

  #addPeer(member: Member): void {
    this.#peers.set(member.id, new Peer(this, [this.#urlOf(member)], member.id));
  }

  /** Closes a connection after its pending calls have drained. */
  #retire(peer: Peer): void {
    void peer.close(RETIRE_DRAIN_MS);
  }

  onPeerStalled(): void {
    this.#mayBeCutOff = true;
  }

  onPeerDisconnected(peer: Peer): void {
    this.#mayBeCutOff = true;
    this.#replaceIfMoved(peer);
    // An idle client must also find out whether the other members are there, one after the other.
    if (!this.connected && !this.closed)
      this.#allPeers()
        .find((it) => !it.wasTried)
        ?.connect();
    // Writes may have waited for those that have just failed.
    this.#retryQueue.resume(this.nowMs(), this.nowMs());
  }

  /** Replaces a peer whose member has moved, or that used a seed URL, which may change nodes. */
  #replaceIfMoved(peer: Peer): void {
    const member = this.#routingTable.members.find(({ id }) => id === peer.id);
    if (this.closed || member === undefined || this.#peers.get(member.id) !== peer) return;
    if (peer.urls !== this.seeds && peer.urls.includes(this.#urlOf(member))) return;
    this.#addPeer(member);
    const { connection } = peer.dispatcher;
    if (connection.hasFailed)
      this.#peers.get(member.id)?.dispatcher.connection.continueOutage(connection);
    this.#retire(peer);
  }

  /** A member's URL takes its scheme, path and query from the first seed URL. */
  #urlOf(member: Member): string {
    const url = new URL(this.seeds[0] ?? '');
    const address = clientAddressOf(member);
    url.host = address;
    url.port = address.slice(address.lastIndexOf(':') + 1);
    return url.href;
  }

  /** Once a member is connected, the seed connection is adopted or no longer needed. */
  #resolveSeedPeer(discovered: Peer): void {
    const seedPeer = this.#seedPeer;
    if (seedPeer === discovered) this.#adoptSeedPeer();
    else if (seedPeer !== undefined && this.#peers.get(discovered.id ?? '') === discovered) {
      this.#seedPeer = undefined;
      this.#retire(seedPeer);
    }
  }

  /** If the seed connection reached a member, makes it that member's connection. */
  #adoptSeedPeer(): void {
    const seedPeer = this.#seedPeer;
    if (seedPeer?.up !== true) return;
    const urls = new Set(seedPeer.urls);
    const memberId =
      seedPeer.id ??
      this.#routingTable.members.find((candidate) => urls.has(this.#urlOf(candidate)))?.id;
    const known = memberId === undefined ? undefined : this.#peers.get(memberId);
    if (memberId === undefined || known === undefined) return;
    this.#seedPeer = undefined;
    if (known.up) {
      this.#retire(seedPeer);
      return;
    }
    seedPeer.id = memberId;
    this.#peers.set(memberId, seedPeer);
    this.#retire(known);
  }

  /** Starts polling, which continues while any call is pending. */
  #startPolling(): void {
    if (this.#polling || this.closed) return;
    this.#lastPollMs = this.nowMs();
    this.#schedulePoll();
    this.#polling = true;
  }

  /** The old timer is cancelled last, so that polling goes on if the call is interrupted. */
  #schedulePoll(): void {
    const replaced = this.#pollTimer;
    const timer = this.context.timers.after(POLL_MS, () => this.#poll());
    // Submitted calls have a deadline timer that keeps the process alive; parked ones do not.
    this.#pollTimer = this.#retryQueue.length > 0 ? timer : timer.unref();
    replaced?.cancel();
  }

  #poll(): void {
    const nowMs = this.nowMs();
    const stalled = nowMs - this.#lastPollMs > STALL_MS;
    this.#lastPollMs = nowMs;
    const peers = this.#allPeers();
    const demoted = this.#routingTable.members.filter((it) => it.demoted).map(({ id }) => id);
    if (!stalled)
      for (const peer of peers)
        peer.poll(nowMs, this.context.hedgeMs, demoted.includes(peer.id ?? ''));
    // Only another node can report that a silent one is dead.
    if (!this.closed && this.#anyPeer(RANK.silent, []) && !this.#anyPeer(RANK.ready, []))
      this.#anyPeer(RANK.connecting, [])?.connect();
    if (peers.every(({ rank }) => rank >= RANK.reconnecting)) this.#rediscover();
    if (this.#retryQueue.length > 0) this.order.resetIdlePeers();
    this.#retryQueue.resume(nowMs, nowMs);
    this.#polling = this.#retryQueue.length > 0 || peers.some(({ busy }) => busy);
    if (this.#polling) this.#schedulePoll();
  }

  /** No known member is reachable: the cluster may have been replaced or have moved. */
  #rediscover(): void {
    if (this.#seedPeer !== undefined || this.closed) return;
    this.#seedPeer = new Peer(this, this.seeds);
    this.#seedPeer.dispatcher.enableFailover();
  }

  /** Rejects new calls, waits up to `drainMs` for pending ones, fails the rest, and disconnects. */
  close(drainMs: number): Promise<void> {
    this.#compressor?.flush();
    // Set first, so that calls which fail during shutdown do not fail over.
    this.closed = true;
    this.#closing ??= this.#close(drainMs);
    return this.#closing;
  }

  async #close(drainMs: number): Promise<void> {
    this.#retryQueue.fail(new ClosedError());
    await Promise.all(this.#allPeers().map((peer) => peer.close(drainMs)));
    this.#pollTimer?.cancel();
    this.#emit({ type: 'closed' });
  }
}
