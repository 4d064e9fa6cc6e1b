/**
 * Hands keys over from one master to the next (`topology/masters.ts`), so that no two nodes update
 * a key concurrently, and none continues from an old value. After each change of its view of the
 * cluster, a node polls the live members until they agree with it:
 *
 *   a, the master        b: "my rank is now eligible" ─▶ a: routes the keys to b on all threads
 *   b, its successor     b: "and your writes?"        ─▶ a: b has acknowledged them all
 *                        b confirms its view, and serves the requests that have waited
 *
 * A member that was declared dead may not know that, or that its keys had another master. Its
 * peers therefore pass it over until they have told it, and it then catches up.
 *
 * The polls also carry the `ReplicaState` flags, and go on while a peer is impaired or has no link.
 * With primaries, the topology names the masters, and `failover.ts` acts on the polls' results.
 * See docs/adr/0070-masters-hand-their-keys-over.md.
 */
import * as field from '../../base/fieldCodec.js';
import { tryDecode } from '../../base/fields.js';
import type { Timer } from '../../base/timers.js';
import { RANK } from '../../topology/masters.js';
import { digestOf } from '../../topology/murmur.js';
import { membersOf, NO_DIGEST, type Topology } from '../../topology/topology.js';
import type { CatchUpGate } from '../repair/rejoin/catchUpGate.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';

export interface MasterHandoverDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'log' | 'view' | 'progress'> {
  /** The lowest `ClusterView.generation` that any thread of this node routes by. */
  readonly minThreadGeneration: () => number;
  /** See `ReplicationFailover.hasDelivered`. */
  readonly hasDelivered: (id: string, generation: number) => boolean;
  readonly catchUpGate: Pick<CatchUpGate, 'isReturning' | 'restart'>;
}

/** The message that nodes exchange, as both request and response. */
const statusCodec = field.struct({
  cluster: field.hex64,
  version: field.count,
  /** The digest of the members that the sender takes for down. */
  down: field.hex64,
  rank: field.u8,
  /** The rank that the sender gives the receiver. */
  peerRank: field.u8,
  /** A sum of `FLAG`. */
  flags: field.u8,
  /** The sender's `ReplicaState` flags. */
  state: field.u8,
});
export type HandoverStatus = field.ValueOf<typeof statusCodec>;

const FLAG = {
  /** The sender has declared the receiver dead. */
  declaredDead: 1,
  /** All threads of the sender route by the view that it reports. */
  applied: 2,
  /** The receiver has all writes that the sender made before. */
  delivered: 4,
  /** The sender serves all keys of which it is the master. */
  confirmed: 8,
  /** The sender is demoted, and has exactly the writes of the in-sync owners. */
  caughtUp: 16,
} as const;

const RPC_TIMEOUT_MS = 500;
/** Polls slow down as a hand-over ages, and start slower with more members, who all poll all. */
const POLL_MS = { min: 10, perMember: 2, perAgeMs: 0.25, max: 500 };
/** The wait for a member that does not agree, if it was not the master of any key in question. */
const AGREEMENT_TIMEOUT_MS = 2_000;
/** The wait for the writes of a previous master. It outlasts the reset of a silent link. */
const DELIVERY_TIMEOUT_MS = 10_000;

export const NO_HANDOVER_MESSAGE =
  'keys changed their master without a hand-over; recent writes at level one may be lost';

export function encodeHandoverStatus(status: HandoverStatus): Uint8Array {
  return field.encode(statusCodec, status);
}

export function decodeHandoverStatus(body: Uint8Array): HandoverStatus | undefined {
  return tryDecode(() => field.decode(statusCodec, body));
}

interface StepDown {
  /** Proposes this node's demotion. Cleared once it has been called. */
  demote: (() => void) | undefined;
  readonly done: () => void;
}

interface Declaration {
  /** The generation in which the member was declared dead. */
  readonly generation: number;
  /** A majority has taken it for down too, so its keys have had other masters. */
  isShared: boolean;
}

export class MasterHandover {
  readonly #deps: MasterHandoverDeps;
  #rpc: Rpc | undefined;
  #hasCaughtUp = (): boolean => false;
  /** This node's own, and those that the live peers have reported. */
  readonly #ranks = new Map<string, number>();
  /** The members that have yet to be told that they were declared dead. */
  readonly #declaredDead = new Map<string, Declaration>();
  /** The topology and the live peers of the current generation. */
  #topology: Topology | undefined;
  #peers: readonly string[] = [];
  #changedMs = 0;
  /** Computed once per generation. */
  #predecessors: ReadonlySet<string> | undefined;
  /** The latest flags of each peer that agrees with the current generation. */
  readonly #agreed = new Map<string, number>();
  readonly #polling = new Set<string>();
  #isStopping = false;
  #stepDown: StepDown | undefined;
  #timer: Timer | undefined;

  constructor(deps: MasterHandoverDeps) {
    this.#deps = deps;
    deps.view.onTopology(() => this.refresh());
    deps.view.onLiveness(() => this.refresh());
  }

  /** `hasCaughtUp`: whether this node is demoted, and may be restored. */
  start(rpc: Rpc, hasCaughtUp = this.#hasCaughtUp): void {
    this.#rpc = rpc;
    this.#hasCaughtUp = hasCaughtUp;
    rpc.serve(RPC_TOPICS.handover, (from, body, reply) => {
      const request = this.#receive(from, body);
      const wasDead = ((request?.flags ?? 0) & FLAG.declaredDead) !== 0;
      if (wasDead) this.#deps.catchUpGate.restart(this.#deps.clock.monotonicMs());
      if (request !== undefined) this.#record(from, request, wasDead);
      reply(this.#statusFor(from));
    });
    this.refresh(true);
  }

  /** Returns nothing for a sender in no cluster or in another, which is the master of no key. */
  #receive(id: string, body: Uint8Array | undefined): HandoverStatus | undefined {
    const status = body && decodeHandoverStatus(body);
    if (status !== undefined) this.#deps.progress.setPeerState(id, status.state);
    if (status === undefined || status.cluster === this.#topology?.cluster) return status;
    this.#record(id, { rank: RANK.unknown });
    if (!this.#deps.view.hasPrimaries) this.#agreed.set(id, FLAG.delivered | FLAG.confirmed);
    return undefined;
  }

  stop(): void {
    this.#rpc = undefined;
    this.#timer?.cancel();
  }

  /** Starts a new generation if the view or a rank has changed. This node's own is not watched. */
  refresh(force = false): void {
    const { view, progress, clock, catchUpGate } = this.#deps;
    const { topology, self, generation } = view;
    if (topology === undefined) return;
    const ids = membersOf(topology).map(({ id }) => id);
    const peers = ids.filter((id) => id !== self && view.isAlive(id));
    for (const id of this.#peers.filter((it) => !peers.includes(it))) {
      this.#ranks.delete(id);
      // With primaries, its demotion makes it catch up.
      if (view.hasPrimaries) continue;
      const isShared = this.#declaredDead.get(id)?.isShared ?? false;
      this.#declaredDead.set(id, { generation, isShared });
    }
    // The declarations of a minority took no keys from the others.
    for (const [id, { isShared }] of this.#declaredDead)
      if ((view.isInMinority && !isShared) || !view.memberOf(id)) this.#declaredDead.delete(id);
    const isReturning = progress.rank === RANK.catchingUp && catchUpGate.isReturning;
    const rank = isReturning ? RANK.returning : progress.rank;
    this.#ranks.set(self, Math.max(rank, this.#isStopping ? RANK.stopping : 0));
    // Those that are down are listed, so that they do not become masters the moment they return.
    const rankOf = (id: string): number =>
      view.isAlive(id) ? (this.#ranks.get(id) ?? RANK.unknown) : RANK.down;
    const ranks = new Map([...ids, self].map((id) => [id, rankOf(id)]));
    if (!force && topology === this.#topology && `${[...ranks]}` === `${[...view.ranks]}`) {
      if (!this.#timer && peers.some(this.#needsPoll)) this.#schedule(POLL_MS.max);
      return;
    }
    this.#topology = topology;
    this.#peers = peers;
    this.#changedMs = clock.monotonicMs();
    this.#predecessors = undefined;
    this.#agreed.clear();
    view.setRanks(ranks, view.generation + 1);
    this.#schedule(this.#minPollMs);
  }

  #record(id: string, { rank }: { rank: number }, force = false): void {
    if (this.#peers.includes(id) && !this.#declaredDead.has(id)) this.#ranks.set(id, rank);
    this.refresh(force);
  }

  get #down(): string {
    return digestOf(Buffer.from(this.#deps.view.down.toSorted().join()));
  }

  get #isApplied(): boolean {
    return this.#deps.minThreadGeneration() >= this.#deps.view.generation;
  }

  /** Whether a member has all writes that this node made under earlier views. Poll until true. */
  hasDeliveredTo(id: string): boolean {
    return this.#isApplied && this.#deps.hasDelivered(id, this.#deps.view.generation);
  }

  #statusFor(id: string): Uint8Array {
    const { view, progress } = this.#deps;
    const { cluster = NO_DIGEST, version = 0 } = this.#topology ?? {};
    let flags = this.#declaredDead.has(id) ? FLAG.declaredDead : 0;
    if (this.#isApplied) flags |= FLAG.applied;
    if (this.hasDeliveredTo(id)) flags |= FLAG.delivered;
    if (view.isConfirmed) flags |= FLAG.confirmed;
    if (this.#hasCaughtUp()) flags |= FLAG.caughtUp;
    const rank = view.rankOf(view.self);
    const peerRank = view.rankOf(id);
    const down = this.#down;
    const state = progress.replicaState.flags;
    return encodeHandoverStatus({ cluster, version, down, rank, peerRank, flags, state });
  }

  #poll(id: string): void {
    const { view } = this.#deps;
    const { generation } = view;
    this.#polling.add(id);
    this.#rpc?.request(id, RPC_TOPICS.handover, this.#statusFor(id), RPC_TIMEOUT_MS, (body) => {
      this.#polling.delete(id);
      const status = this.#receive(id, body);
      if (status === undefined) return;
      if (generation > (this.#declaredDead.get(id)?.generation ?? generation))
        this.#declaredDead.delete(id);
      this.#record(id, status);
      if (generation === view.generation) this.#onResponse(id, status);
    });
  }

  #onResponse(id: string, { version, down, rank, peerRank, flags }: HandoverStatus): void {
    const { view } = this.#deps;
    // A full disk may keep a member on an old topology, but it then executes no writes.
    const hasTopology =
      version === view.topology?.version || (rank === RANK.unwritable && !view.hasPrimaries);
    if (!hasTopology || peerRank !== view.rankOf(view.self) || !(flags & FLAG.applied)) return;
    // Until a peer knows of a death, its requests may reach that node and overwrite newer values.
    this.#agreed.set(id, down === this.#down ? flags : flags & ~FLAG.delivered);
    this.#markSharedDeclarations();
    this.#advance();
  }

  /**
   * A member that was cut off returns with false reports of deaths, which can put this node in a
   * minority for a moment. It must not then forget that the member has old values.
   */
  #markSharedDeclarations(): void {
    if (this.#declaredDead.size === 0) return;
    const { view } = this.#deps;
    const agreeing = 1 + this.#peers.filter((id) => this.hasWritesOf(id)).length;
    if (2 * agreeing <= membersOf(view.topology).length) return;
    for (const [id, declaration] of this.#declaredDead) declaration.isShared ||= !view.isAlive(id);
  }

  /** Whether a member agrees with this node's view, and has delivered its earlier writes. */
  hasWritesOf(id: string): boolean {
    return this.#has(id, FLAG.delivered);
  }

  /** Whether a demoted member has exactly the writes of the in-sync owners. */
  hasCaughtUp(id: string): boolean {
    return id === this.#deps.view.self ? this.#hasCaughtUp() : this.#has(id, FLAG.caughtUp);
  }

  #has(id: string, flag: number): boolean {
    return ((this.#agreed.get(id) ?? 0) & flag) !== 0;
  }

  get #ageMs(): number {
    return this.#deps.clock.monotonicMs() - this.#changedMs;
  }

  get #minPollMs(): number {
    return Math.max(POLL_MS.min, POLL_MS.perMember * this.#peers.length);
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#rpc) this.#timer = this.#deps.timers.after(delayMs, () => this.#tick()).unref();
  }

  readonly #needsPoll = (id: string): boolean => {
    const { view, progress } = this.#deps;
    const isWell = view.isInSync(id) && view.rankOf(id) === RANK.eligible;
    const isDone = view.isConfirmed && this.#has(id, FLAG.confirmed);
    return !(isWell && isDone && progress.canAcknowledge(id));
  };

  #tick(): void {
    this.#timer = undefined;
    this.#advance();
    const open = this.#peers.filter(this.#needsPoll);
    for (const id of open) if (!this.#polling.has(id)) this.#poll(id);
    if (open.length === 0 && this.#deps.view.isSettled && this.#stepDown === undefined) return;
    const delayMs = Math.min(POLL_MS.max, Math.ceil(POLL_MS.perAgeMs * this.#ageMs));
    this.#schedule(Math.max(this.#minPollMs, delayMs));
  }

  #advance(): void {
    const { view } = this.#deps;
    if (!view.hasPrimaries && !view.isConfirmed) this.#confirm();
    const isAwaited = (id: string): boolean =>
      !this.#has(id, FLAG.confirmed) &&
      this.#ageMs < (this.#agreed.has(id) ? DELIVERY_TIMEOUT_MS : AGREEMENT_TIMEOUT_MS);
    if (!this.#peers.some(isAwaited)) view.settle();
    if (this.#stepDown !== undefined && view.isSettled) this.#continueStepDown(this.#stepDown);
  }

  #confirm(): void {
    const { view, progress, log } = this.#deps;
    const isAlone = membersOf(view.topology).length === 1;
    // Gossip may not have found the members that are alive yet.
    if (progress.replicaState.isStarting && !isAlone) return;
    this.#predecessors ??= isAlone ? new Set() : view.predecessors();
    const predecessors = this.#predecessors;
    const isAwaited = (id: string): boolean => {
      if (!predecessors.has(id)) return predecessors.size > 0 && this.#ageMs < AGREEMENT_TIMEOUT_MS;
      // One that is alive and does not agree may still be acting as the master.
      return !this.#agreed.has(id) || this.#ageMs < DELIVERY_TIMEOUT_MS;
    };
    if (this.#peers.some((id) => !this.hasWritesOf(id) && isAwaited(id))) return;
    // A member delivers its writes before it leaves the topology.
    const previous = [...predecessors].filter((id) => !this.hasWritesOf(id) && view.memberOf(id));
    if (previous.length > 0) log.warn({ previous }, NO_HANDOVER_MESSAGE);
    view.confirm();
  }

  /** Whether this node is stopping, and must not get its keys back. */
  get isStopping(): boolean {
    return this.#isStopping;
  }

  /**
   * Hands this node's keys over before it stops. Calls `done` once the other members serve them,
   * if they can, or after `timeoutMs`. With primaries, it calls `demote` when they have its writes.
   */
  stepDown(timeoutMs: number, demote: () => void, done: () => void): void {
    const { view, timers } = this.#deps;
    if (view.memberOf(view.self) === undefined || this.#peers.length === 0) {
      done();
      return;
    }
    const finish = (): void => {
      timeout.cancel();
      this.#stepDown = undefined;
      done();
    };
    const timeout = timers.after(timeoutMs, finish);
    this.#isStopping = true;
    this.#stepDown = { demote, done: finish };
    this.refresh(true);
  }

  #continueStepDown(stepDown: StepDown): void {
    const { view } = this.#deps;
    if (!view.hasPrimaries || view.isDemoted) stepDown.done();
    else if (stepDown.demote === undefined) return;
    else if (!this.#hasSuccessors()) {
      this.#isStopping = false;
      this.refresh();
      stepDown.done();
    } else if (this.#peers.every((id) => this.hasDeliveredTo(id))) {
      // Not earlier, because the others reject the writes of a demoted member.
      stepDown.demote();
      stepDown.demote = undefined;
    }
  }

  /** Whether half of the members keep running, with an owner in sync for each key. */
  #hasSuccessors(): boolean {
    const { view } = this.#deps;
    const { members = [], copies = 0 } = view.previousPlacement ?? view.placement ?? {};
    const impaired = members.filter((it) => it.demoted || view.rankOf(it.id) >= RANK.stopping);
    const owners = impaired.filter(({ weight }) => weight > 0);
    return 2 * impaired.length <= members.length && owners.length < copies;
  }
}
