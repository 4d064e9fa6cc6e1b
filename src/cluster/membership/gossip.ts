/**
 * Decentralized membership and failure detection: SWIM (Das, Gupta and Motivala) with the Lifeguard
 * extensions (Dadgar, Phillips and Currey). This file connects the components:
 *
 *   member, memberList             member states and the precedence of updates
 *   prober, awareness              failure detection and local health
 *   overload                       longer timeouts while responses are slow
 *   suspects, suspicion            timeouts from suspect to dead
 *   broadcastQueue, packetWriter   dissemination, piggybacked on probes
 *   joiner                         joining through seeds, and healing partitions
 *   pushPull, udpRpc               full state sync
 *   dualChannel                    the peer links as a second path, when UDP fails
 *
 * It also carries application state for other subsystems, as Cassandra's gossip does: one small
 * versioned value per topic, spread to all nodes. The highest version wins.
 *
 * Gossip determines reachability, never ownership, because the two sides of a network partition
 * legitimately disagree.
 */
import { tryDecode } from '../../base/fields.js';
import type { Runtime } from '../../base/runtime.js';
import type { Timer } from '../../base/timers.js';
import { FAILURE_TIMEOUT_MS } from '../../config/config.js';
import type { Discovery } from '../discovery/discovery.js';
import type { Channel } from '../transport/channel.js';
import type { Rpc } from '../transport/rpc.js';
import { BroadcastQueue } from './broadcastQueue.js';
import { DualChannel, type GossipLinks, isLinkEndpoint, linkEndpointOf } from './dualChannel.js';
import { GossipStats } from './gossipStats.js';
import { Joiner } from './joiner.js';
import { Awareness } from './localHealth.js';
import {
  areTied,
  endpointOfMember,
  type GossipMember,
  isPresent,
  type MemberRecord,
  type MemberState,
  type NodeInfo,
  type Seed,
} from './member.js';
import { MemberList } from './memberList.js';
import {
  APP_STATE_MAX,
  type AppState,
  type Message,
  type MessageOf,
  readMessages,
} from './message.js';
import { Overload } from './overload.js';
import { encodeMessage, PacketWriter } from './packetWriter.js';
import { Prober, sample } from './prober.js';
import { PushPull } from './pushPull.js';
import { Suspects } from './suspicionTimers.js';
import { UdpRpc } from './udpRpc.js';

/** Interval between dedicated gossip rounds, in addition to piggybacking. */
export const GOSSIP_INTERVAL_MS = 200;
/** Members contacted per gossip round. */
const GOSSIP_FANOUT = 3;
/** How long a dead member still receives gossip, in case it is alive. */
const GOSSIP_TO_DEAD_MS = 30_000;
/** How long a member that left is retained, so that late updates cannot revive it. */
const KEEP_LEFT_MS = 600_000;
/** How long a dead member is retained and pinged. */
export const KEEP_DEAD_MS = 86_400_000;
/** Another node's report of a death counts once the member has been suspect here for this long. */
const MIN_SUSPECT_MS = 500;
/** How often expired members are removed. */
const REAP_INTERVAL_MS = 60_000;
/** How long a leaving node keeps gossiping its departure. */
const LEAVE_DELAY_MS = 1_000;

export interface GossipDeps extends Runtime {
  readonly info: NodeInfo;
  readonly channel: Channel;
  readonly discovery: Discovery;
  /** How long a member may be silent without being declared dead. */
  readonly failureTimeoutMs: number;
}

/** Receives a new or changed member and its previous state. */
export type MemberListener = (member: GossipMember, before: MemberState | undefined) => void;

/** Receives a topic's value whenever its version increases. */
export type AppStateListener = (version: number, bytes: Uint8Array, from: string) => void;

/** One node's instance of the membership protocol. */
export class Gossip {
  readonly stats = new GossipStats();
  readonly #deps: GossipDeps;
  readonly #channel: DualChannel;
  readonly #memberList: MemberList;
  readonly #broadcasts = new BroadcastQueue();
  readonly #awareness = new Awareness();
  readonly #overload: Overload;
  /** The latest known value of each topic. */
  readonly #appStates = new Map<number, AppState>();
  readonly #appStateListeners = new Map<number, AppStateListener>();
  readonly #packets: PacketWriter;
  readonly #rpc: UdpRpc;
  readonly #prober: Prober;
  readonly #rivalListeners = new Map<number, AppStateListener>();
  readonly #pushPull: PushPull;
  readonly #joiner: Joiner;
  readonly #suspects: Suspects;
  readonly #listeners: MemberListener[] = [];
  #gossipTimer: Timer | undefined;
  #reapTimer: Timer | undefined;
  #running = false;

  constructor(deps: GossipDeps) {
    const { info, clock } = deps;
    const channel = new DualChannel(deps.channel);
    this.#deps = deps;
    this.#channel = channel;
    this.#memberList = new MemberList(info, clock);
    this.#packets = new PacketWriter(channel, this.#broadcasts, this.#memberList);
    const overload = new Overload(clock);
    this.#overload = overload;
    const shared = { ...deps, channel, overload, memberList: this.#memberList, stats: this.stats };
    this.#rpc = new UdpRpc({ ...shared, self: info.id, endpointOf: (to) => this.#endpointOf(to) });
    const timeoutScale = deps.failureTimeoutMs / FAILURE_TIMEOUT_MS;
    this.#prober = new Prober({
      ...shared,
      timeoutScale,
      packets: this.#packets,
      awareness: this.#awareness,
      onFailed: (member) => this.#suspect(member),
    });
    const onTimeout = (member: GossipMember): void => this.#declareDead(member);
    const remind = (member: GossipMember): void => this.#prober.remind(member);
    this.#suspects = new Suspects({ ...shared, timeoutScale, onTimeout, remind });
    this.#pushPull = new PushPull({
      ...shared,
      appStates: this.#appStates,
      rpc: this.#rpc,
      applyUpdate: (record) => this.#applyUpdate(record),
      applyAppState: (appState) => this.#applyAppState(appState, true),
    });
    this.#joiner = new Joiner({
      ...shared,
      rpc: this.#rpc,
      pushPull: this.#pushPull,
      ping: remind,
    });
  }

  /** Starts probing, joining and gossiping. */
  start(): void {
    const { timers } = this.#deps;
    this.#running = true;
    this.#channel.onBody((bootId, endpoint, body) => this.#receive(bootId, endpoint, body));
    this.#broadcast(this.#memberList.self);
    this.#prober.start();
    this.#joiner.start();
    this.#pushPull.start();
    this.#reapTimer = timers.every(REAP_INTERVAL_MS, () => this.#reap());
  }

  /** Stops without notifying other nodes, which see a failure. */
  stop(): void {
    this.#running = false;
    this.#prober.stop();
    this.#joiner.stop();
    this.#rpc.stop();
    this.#gossipTimer?.cancel();
    this.#reapTimer?.cancel();
    this.#pushPull.stop();
    this.#suspects.stop();
  }

  /** Announces that this node is leaving, waits for that to spread, stops, and calls `done`. */
  leave(done: () => void): void {
    const record = this.#memberList.leave();
    const others = this.#memberList.others();
    for (const other of others)
      this.#packets.send(endpointOfMember(other), { kind: 'update', record });
    this.#notifyChange(record, 'alive');
    this.#deps.timers.after(others.length === 0 ? 0 : LEAVE_DELAY_MS, () => {
      this.stop();
      done();
    });
  }

  /** Makes the links to the members a second path. Their datagrams go to `receiveOverLink`. */
  setLinks(links: GossipLinks): void {
    this.#channel.links = links;
  }

  receiveOverLink(bootId: string, from: string, body: Uint8Array): void {
    this.#receive(bootId, linkEndpointOf(from), body);
  }

  /** Exchanges the full state with a member of the topology, whether gossip knows it or not. */
  syncOverLink(id: string): void {
    this.#pushPull.syncWith(`@${linkEndpointOf(id)}`);
  }

  /** The `HOST:PORT` of each live member that does not respond to this node over UDP. */
  get udpFailures(): ReadonlyMap<string, string> {
    const failed = this.#memberList.others().filter(({ id }) => this.#channel.lacksUdp(id));
    return new Map(failed.map((member) => [member.id, endpointOfMember(member)]));
  }

  /** See `Overload.factor`. */
  get overloadFactor(): number {
    return this.#overload.factor;
  }

  get failureTimeoutMs(): number {
    return this.#deps.failureTimeoutMs;
  }

  /** This node. */
  get self(): GossipMember {
    return this.#memberList.self;
  }

  /** All members, including this node. */
  members(): GossipMember[] {
    return this.#memberList.all();
  }

  /** Finds a member by id. */
  member(id: string): GossipMember | undefined {
    return this.#memberList.get(id);
  }

  /** The seeds, and the node found at each. */
  seeds(): Seed[] {
    return this.#joiner.seeds();
  }

  /** The seed endpoints at which no live node is known, and the names that do not resolve. */
  silentSeeds(): string[] {
    return this.#joiner.silentSeeds();
  }

  /** RPC to other nodes. */
  get rpc(): Rpc {
    return this.#rpc;
  }

  /** The local health score, from 0 (healthy) to 8. */
  get healthScore(): number {
    return this.#awareness.score;
  }

  /** The latest other process that persistently claimed this node's name. */
  get conflictingNode(): MemberRecord | undefined {
    return this.#memberList.conflictingNode;
  }

  /** Subscribes to new and changed members. */
  onChange(listener: MemberListener): void {
    this.#listeners.push(listener);
  }

  /** Gossips a small value. Within a topic, the highest version wins. */
  publishState(topic: number, version: number, bytes: Uint8Array): void {
    this.#applyAppState({ kind: 'appState', topic, version, bytes, from: this.self.id }, false);
  }

  /** Sets the listener for newer values of a topic received from other nodes. */
  onAppState(topic: number, listener: AppStateListener): void {
    this.#appStateListeners.set(topic, listener);
  }

  /** Sets the listener for a peer's value that differs from this node's of the same version. */
  onRivalState(topic: number, listener: AppStateListener): void {
    this.#rivalListeners.set(topic, listener);
  }

  #endpointOf(to: string): string | undefined {
    const member = this.#memberList.get(to);
    if (member !== undefined) return endpointOfMember(member);
    if (!to.startsWith('@')) return undefined;
    const address = to.slice(1);
    return isLinkEndpoint(address) ? address : this.#joiner.endpointAt(address);
  }

  #receive(bootId: string, endpoint: string, body: Uint8Array): void {
    if (!this.#running) return;
    const messages = tryDecode(() => readMessages(body));
    if (messages === undefined) this.stats.malformed++;
    else for (const message of messages) this.#handle(bootId, endpoint, message);
  }

  #handle(bootId: string, endpoint: string, message: Message): void {
    switch (message.kind) {
      case 'ping':
        this.#onPing(bootId, endpoint, message);
        break;
      case 'ack':
      case 'nack':
        this.#prober.handleAck(endpoint, message);
        break;
      case 'indirectPing':
        this.#correctStale(endpoint, message.target, message.incarnation);
        this.#prober.handleIndirectPing(endpoint, message);
        break;
      case 'update':
        this.#onUpdate(endpoint, message.record);
        break;
      case 'appState':
        this.#applyAppState(message, true);
        break;
      case 'request':
        this.#rpc.onRequest(bootId, endpoint, message);
        break;
      case 'response':
        this.#rpc.onResponse(endpoint, message);
        break;
      case 'fragmentAck':
        this.#rpc.onAck(bootId, message);
    }
  }

  /**
   * Acks a ping. Also corrects a stale view of this node, and tells the sender if it is not
   * considered alive, so that it can refute.
   */
  #onPing(bootId: string, endpoint: string, ping: MessageOf<'ping'>): void {
    if (ping.target !== this.self.id) return;
    const { state, incarnation, seq } = ping;
    this.#applyUpdate({ ...this.self, state, incarnation, suspectedBy: '' });
    const messages: Message[] = [{ kind: 'ack', seq }];
    const { self } = this;
    if (incarnation < self.incarnation) messages.push({ kind: 'update', record: self });
    const sender = this.#memberList.byBootId(bootId);
    if (sender !== undefined && sender.state !== 'alive') {
      messages.push({ kind: 'update', record: sender });
    }
    this.#packets.send(endpoint, ...messages);
  }

  /** Marks a member as suspect after a failed probe. */
  #suspect(target: GossipMember): void {
    const member = this.#memberList.get(target.id);
    if (member === undefined || !isPresent(member) || member.bootId !== target.bootId) return;
    this.stats.failedProbes++;
    const { incarnation } = target;
    if (incarnation < member.incarnation) return;
    this.#applyUpdate({ ...member, state: 'suspect', suspectedBy: this.self.id });
    this.#suspects.remind(member.id, member.bootId);
  }

  #onUpdate(endpoint: string, record: MemberRecord): void {
    if (record.state !== 'alive') this.#correctStale(endpoint, record.id, record.incarnation);
    const isDoubtful = record.state === 'dead' && this.#mayStillRefute(record.id);
    this.#applyUpdate(isDoubtful ? { ...record, state: 'suspect' } : record);
    if (isDoubtful) this.#suspects.remind(record.id, record.bootId);
  }

  /**
   * A node that was cut off returns with healthy members declared dead. They have not heard of the
   * suspicion, and a demotion would lose their last writes.
   */
  #mayStillRefute(id: string): boolean {
    const member = this.#memberList.get(id);
    if (member === undefined || member === this.self || !isPresent(member)) return false;
    const forMs = this.#deps.clock.monotonicMs() - member.sinceMs;
    return member.state === 'alive' || forMs < MIN_SUSPECT_MS;
  }

  /** Merges an update and acts on the outcome. */
  #applyUpdate(record: MemberRecord): void {
    const before = this.#memberList.get(record.id);
    switch (this.#memberList.merge(record)) {
      case 'accepted':
        this.#onAccepted(record.id, before);
        break;
      case 'confirmation':
        if (this.#suspects.confirm(record.id, record.suspectedBy)) this.#broadcast(record);
        break;
      case 'refuted':
        this.stats.refutations++;
        if (record.bootId === this.self.bootId) this.#awareness.applyDelta(1);
        this.#notifyChange(this.self, this.self.state);
        break;
      case 'stale':
        if (before !== undefined && areTied(before, record)) {
          // Send each boot the other's record, so the live one refutes with a higher incarnation.
          this.#packets.send(endpointOfMember(before), { kind: 'update', record });
          this.#packets.send(endpointOfMember(record), { kind: 'update', record: before });
        }
    }
  }

  /** Sends the current record to a node that used an outdated incarnation. */
  #correctStale(endpoint: string, id: string, incarnation: number): void {
    const known = this.#memberList.get(id);
    if (known === undefined || known.incarnation <= incarnation) return;
    this.#packets.send(endpoint, { kind: 'update', record: known });
  }

  #onAccepted(id: string, before: GossipMember | undefined): void {
    const member = this.#memberList.get(id);
    if (member === undefined) return;
    if (member.state === 'suspect') this.#suspects.begin(member);
    else this.#suspects.end(id);
    if (!isPresent(member)) this.#channel.forgetMisses(id);
    if (isPresent(member) && member.bootId !== before?.bootId)
      this.#pushPull.onMemberJoined(member);
    this.#notifyChange(member, before?.state);
  }

  /** The suspicion timed out without a refutation. */
  #declareDead(member: GossipMember): void {
    this.#applyUpdate({ ...member, state: 'dead', suspectedBy: this.self.id });
  }

  #notifyChange(member: GossipMember, before: MemberState | undefined): void {
    this.#broadcast(member);
    if (this.#running) this.#prober.start();
    for (const listener of this.#listeners) listener(member, before);
  }

  #broadcast(record: MemberRecord): void {
    this.#broadcasts.add(record.id, encodeMessage({ kind: 'update', record }));
    this.#scheduleGossip();
  }

  #applyAppState(appState: AppState, notify: boolean): void {
    const { topic, version, bytes, from } = appState;
    const known = this.#appStates.get(topic);
    if (notify && version === known?.version && Buffer.compare(bytes, known.bytes) !== 0)
      this.#rivalListeners.get(topic)?.(version, bytes, from);
    if (version <= (known?.version ?? -1)) return;
    if (bytes.length > APP_STATE_MAX)
      throw new RangeError(`application state of ${bytes.length} bytes is too long`);
    this.#appStates.set(topic, { ...appState, bytes: Uint8Array.from(bytes) });
    this.#broadcasts.add(`#${topic}`, encodeMessage(appState));
    this.#scheduleGossip();
    if (notify) this.#appStateListeners.get(topic)?.(version, bytes, from);
  }

  /**
   * Schedules gossip rounds until the broadcast queue is empty or no member is left to receive it.
   * A member that appears is itself broadcast, which resumes the rounds.
   */
  #scheduleGossip(): void {
    if (this.#gossipTimer !== undefined || !this.#running) return;
    this.#gossipTimer = this.#deps.timers.after(GOSSIP_INTERVAL_MS, () => {
      this.#gossipTimer = undefined;
      if (this.#gossip() && this.#broadcasts.size > 0) this.#scheduleGossip();
    });
  }

  /** Returns false if there was no member to gossip to. */
  #gossip(): boolean {
    const { clock, random } = this.#deps;
    const nowMs = clock.monotonicMs();
    const targets = this.#memberList.all().filter((member) => {
      if (member === this.self) return false;
      return (
        isPresent(member) || (member.state === 'dead' && nowMs - member.sinceMs < GOSSIP_TO_DEAD_MS)
      );
    });
    for (const member of sample(targets, GOSSIP_FANOUT, random)) {
      this.#packets.send(endpointOfMember(member));
    }
    return targets.length > 0;
  }

  #reap(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const { id, state, sinceMs } of this.#memberList.all()) {
      const retentionMs = state === 'left' ? KEEP_LEFT_MS : KEEP_DEAD_MS;
      const gone = state === 'left' || state === 'dead';
      if (gone && nowMs - sinceMs > retentionMs) this.#memberList.remove(id);
    }
  }
}
