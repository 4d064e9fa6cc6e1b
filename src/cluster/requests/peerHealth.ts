/**
 * Decides whether a thread can reach a peer. Among the files that serve requests, only this one
 * combines what gossip and the links say. A link shows a fault within milliseconds, whereas gossip
 * takes seconds to declare a member dead.
 *
 * `canReach` needs no history, and is enough where any of several owners can be asked. A request
 * for one particular node depends on that node's verdict:
 *
 *   up ── silent ──────▶ doubtful ── a response ──────────────────────────▶ up
 *    └─── link failed ─▶ doubtful ─┬ another member reaches it ─▶ indirect ─▶ up
 *                                  └ none does ─▶ down ─▶ doubtful, until it has the writes ─▶ up
 *                                                         that other owners took in its place
 *
 * A master that is still serving would miss the writes that another owner takes in its place. So a
 * peer is `down` only once both members have failed to connect to it anew. The measured spread of
 * the members' clocks must have passed too, so that such a write wins over the peer's last ones.
 */
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_NO_VALUE, FLAG_PEEK, OP_GET } from '../../protocol/wire.js';
import type { Member } from '../../topology/topology.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { Forwarder } from '../transport/forwarder.js';
import { indirectRequest } from './forwarding/peerRequests.js';
import type { ReplicaAccess } from './requestContext.js';

/**
 * - `indirect`: its requests go through another member.
 * - `doubtful`: it gets no requests, and no other owner takes its writes.
 * - `down`: other owners take its blind writes.
 */
export type PeerVerdict = 'up' | 'indirect' | 'doubtful' | 'down';

interface Links<Test extends keyof Forwarder> extends Pick<NodeContext, 'view'> {
  readonly forwarder: Pick<Forwarder, Test>;
}

export interface PeerHealthDeps extends ReplicaAccess {
  readonly delivery: {
    confirm(question: { writer: string; holder: string }, done: (verdict: string) => void): void;
  };
  /** The verdict on a peer may have changed. It is never called while a frame is routed. */
  readonly onChange: () => void;
}

/** A link that has failed. The times are on the monotonic clock. */
interface Outage {
  /** From then on, every clock has passed the versions that the peer issued before the failure. */
  readonly clocksPassedMs: number;
  /** The result of the last probe through another member, and its start. */
  verdict: Exclude<PeerVerdict, 'up'>;
  probedMs: number;
  isProbing: boolean;
}

/** The writes that other owners have taken while a peer was down. */
interface MissedWrites {
  readonly executors: Set<string>;
  /** Set when the peer has returned: the end of the wait, on the monotonic clock. */
  untilMs?: number;
  checks: number;
}

/** Any node that gets this request responds, and it changes nothing. */
const PROBE = requestFrame({ id: 0, opcode: OP_GET, flags: FLAG_PEEK | FLAG_NO_VALUE, key: '?' });
/** By the last verdict. Requests are waiting while it is `doubtful`. */
const PROBE_INTERVAL_MS = { doubtful: 10, indirect: 100, down: 100 };
/** No write goes to another owner on an older verdict. */
const VERDICT_MS = 1_000;
/** After a long outage, the missed writes may need a repair, which must not stop all requests. */
const MAX_DELIVERY_MS = 2_000;

/** Whether a member is this node, or is alive and has a link that has not failed. */
export function canReach({ view, forwarder }: Links<'canReach'>, member: Member): boolean {
  return member.id === view.self || (view.isAlive(member.id) && forwarder.canReach(member));
}

/** Like `canReach` for a peer, but also false while its link is silent. */
export function isResponsive({ view, forwarder }: Links<'isResponsive'>, peer: Member): boolean {
  return view.isAlive(peer.id) && forwarder.isResponsive(peer);
}

/** Whether a peer is dead, or a new connection to it has failed. A closed link proves nothing. */
export function isGone(deps: Links<'canReach' | 'isReconnecting'>, peer: Member): boolean {
  if (!deps.view.isAlive(peer.id)) return true;
  return !deps.forwarder.canReach(peer) && !deps.forwarder.isReconnecting(peer);
}

/** A member that may still reach `target`, if that is alive. */
export function intermediaryFor(
  deps: Links<'canReach' | 'isResponsive'>,
  target: Member,
): Member | undefined {
  const { view } = deps;
  if (!view.isAlive(target.id)) return undefined;
  const usable = view.peers.filter((it) => !view.isStopping(it.id) && canReach(deps, it));
  return usable.find((member) => isResponsive(deps, member)) ?? usable[0];
}

export class PeerHealth {
  readonly #deps: PeerHealthDeps;
  readonly #outages = new Map<string, Outage>();
  /** The members that were dead or unreachable at the last change of liveness. */
  #down: readonly string[] = [];
  readonly #missed = new Map<string, MissedWrites>();
  /** The node's counts of missed writes that `#missed` reflects: in all, and by peer. */
  #missedWrites = 0;
  readonly #missedCounts = new Map<string, number>();

  constructor(deps: PeerHealthDeps) {
    this.#deps = deps;
    deps.forwarder.onLinkChange = (member) => {
      if (deps.forwarder.canReach(member)) this.#outages.delete(member.id);
      else if (deps.view.isAlive(member.id)) this.#probe(member);
      deps.onChange();
    };
  }

  /** Whether a live peer is `up`. Unlike `verdictOn`, it starts no check. */
  isUp(member: Member): boolean {
    this.#followMissedWrites();
    const hasAllWrites = this.#missed.size === 0 || !this.#missed.has(member.id);
    return hasAllWrites && this.#deps.forwarder.isResponsive(member);
  }

  verdictOn(member: Member): PeerVerdict {
    const { view, forwarder } = this.#deps;
    if (member.id === view.self) return 'up';
    if (!view.isAlive(member.id)) return 'down';
    if (forwarder.canReach(member)) {
      if (this.#outages.size > 0) this.#outages.delete(member.id);
      return forwarder.isResponsive(member) && !this.#lacksWrites(member) ? 'up' : 'doubtful';
    }
    const verdict = this.#probe(member);
    return verdict === 'indirect' && this.#lacksWrites(member) ? 'doubtful' : verdict;
  }

  /** Whether a member gets requests, directly or through another member. */
  maySendTo(member: Member): boolean {
    const verdict = this.verdictOn(member);
    return verdict === 'up' || verdict === 'indirect';
  }

  /** Like `maySendTo`, but also true for a live member whose link is only silent. */
  mayRespond(member: Member): boolean {
    return this.maySendTo(member) || canReach(this.#deps, member);
  }

  #outageOf({ id }: Member): Outage {
    const { clock, progress } = this.#deps;
    const outage = this.#outages.get(id) ?? {
      clocksPassedMs: clock.monotonicMs() + progress.clocks.clockSpreadMs,
      verdict: 'doubtful',
      probedMs: Number.NEGATIVE_INFINITY,
      isProbing: false,
    };
    this.#outages.set(id, outage);
    return outage;
  }

  /** Asks another member to reach the peer, like an indirect ping in SWIM. */
  #probe(member: Member): Outage['verdict'] {
    const { clock, forwarder, onChange } = this.#deps;
    const outage = this.#outageOf(member);
    const nowMs = clock.monotonicMs();
    if (outage.verdict === 'down' && nowMs - outage.probedMs > VERDICT_MS)
      outage.verdict = 'doubtful';
    if (nowMs - outage.probedMs >= PROBE_INTERVAL_MS[outage.verdict] && !outage.isProbing) {
      const intermediary = intermediaryFor(this.#deps, member);
      outage.probedMs = nowMs;
      outage.isProbing = intermediary !== undefined;
      if (intermediary === undefined) outage.verdict = 'down';
      else {
        const request = indirectRequest(member.id, PROBE);
        forwarder.request(intermediary, request, nowMs + VERDICT_MS, (response) => {
          const verdict = verdictOfProbe(response?.status);
          outage.isProbing = false;
          if (verdict === outage.verdict) return;
          outage.verdict = verdict;
          onChange();
        });
      }
    }
    const isTooEarly = nowMs < outage.clocksPassedMs || forwarder.isReconnecting(member);
    return outage.verdict === 'down' && isTooEarly ? 'doubtful' : outage.verdict;
  }

  /** Tells all threads that `executor` runs a write in place of its key's master. */
  onMissedWrite(master: Member, executor: string): void {
    const { progress } = this.#deps;
    const row = progress.peers.rowOf(master.id);
    if (row !== undefined) progress.peers.countMissedWrite(row, this.#bitOf(executor));
  }

  /** Members can share a bit, which only causes further checks. This node has no row. */
  #bitOf(id: string): number {
    return 1 << ((this.#deps.progress.peers.rowOf(id) ?? -1) & 31);
  }

  #followMissedWrites(): void {
    const { view, progress } = this.#deps;
    const { missedWrites } = progress.peers;
    if (missedWrites === this.#missedWrites) return;
    this.#missedWrites = missedWrites;
    const ids = view.peerIds;
    for (const id of ids) {
      const row = progress.peers.rowOf(id);
      const missed = row === undefined ? undefined : progress.peers.missedWritesOf(row);
      if (missed === undefined || missed.count === (this.#missedCounts.get(id) ?? 0)) continue;
      const isExecutor = (it: string): boolean =>
        it !== id && (this.#bitOf(it) & missed.executors) !== 0;
      this.#missedCounts.set(id, missed.count);
      // This voids the checks that have begun, which do not cover the new writes.
      this.#missed.set(id, {
        executors: new Set([view.self, ...ids].filter(isExecutor)),
        checks: 0,
      });
    }
  }

  /** Whether a peer that has returned may still lack writes that other owners took for it. */
  #lacksWrites(member: Member): boolean {
    const { view, clock } = this.#deps;
    this.#followMissedWrites();
    const missed = this.#missed.get(member.id);
    if (missed === undefined) return false;
    const nowMs = clock.monotonicMs();
    missed.untilMs ??= nowMs + MAX_DELIVERY_MS;
    const executors = [...missed.executors].filter((id) => view.isAlive(id) && view.memberOf(id));
    if (executors.length === 0 || nowMs >= missed.untilMs) {
      this.#missed.delete(member.id);
      return false;
    }
    if (missed.checks === 0) for (const id of executors) this.#check(member.id, id, missed);
    return true;
  }

  #check(holder: string, writer: string, missed: MissedWrites): void {
    const { delivery, onChange } = this.#deps;
    missed.checks++;
    delivery.confirm({ writer, holder }, (verdict) => {
      missed.checks--;
      if (verdict === 'met') missed.executors.delete(writer);
      if (missed.executors.size > 0 || this.#missed.get(holder) !== missed) return;
      this.#missed.delete(holder);
      onChange();
    });
  }

  /**
   * Resets the link to a member that is declared dead or unreachable, so that its requests fail now
   * and cannot run there later. A member that is shutting down keeps its link, because it still
   * responds. The link to a member that has returned is reopened without waiting for the backoff.
   */
  onLiveness(): void {
    const { view, forwarder } = this.#deps;
    const before = this.#down;
    this.#down = [...view.down, ...view.masterState.unreachable];
    for (const id of this.#down)
      if (!before.includes(id) && !view.isStopping(id)) forwarder.reconnect(id);
    for (const id of before) {
      const member = this.#down.includes(id) ? undefined : view.memberOf(id);
      if (member && id !== view.self && !forwarder.canReach(member)) forwarder.reconnect(id);
    }
  }

  /** A demoted member fetches what it has missed before it is restored. */
  onTopology(): void {
    const { view, progress } = this.#deps;
    for (const id of view.peerIds) {
      const row = progress.peers.rowOf(id);
      if (view.isInSync(id) || row === undefined) continue;
      progress.peers.forgetExecutors(row);
      this.#missed.delete(id);
    }
    for (const byPeer of [this.#missed, this.#missedCounts, this.#outages])
      for (const id of byPeer.keys()) if (!view.memberOf(id)) byPeer.delete(id);
    this.#deps.forwarder.setPeers(view.peers);
  }
}

/** See `handleIndirect` for the statuses with which an intermediary refuses. */
function verdictOfProbe(status: number | undefined): Outage['verdict'] {
  if (status === STATUS.NO_MASTER) return 'down';
  return status === undefined || status === STATUS.NOT_MASTER ? 'doubtful' : 'indirect';
}
