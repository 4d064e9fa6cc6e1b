/**
 * Decides which owner publishes the event of an expiry, which every copy of a key has. That is the
 * key's master at the time of the expiry, under its lease. The time of the sweep would not do:
 * owners sweep at different times, and the master may change in between.
 *
 * The master may fail first. So each node reports the span of time whose expiries it has published,
 * and the other owners keep an event until a report covers it. If none can any more, the event
 * passes to the next master. Only what was published after the last report is repeated.
 */
import { asBuffer } from '../../base/asBuffer.js';
import type { Clock } from '../../base/clock.js';
import * as field from '../../base/fieldCodec.js';
import { Fifo } from '../../base/fifo.js';
import { ignore } from '../../base/ignore.js';
import { RPC_TOPICS, type Rpc } from '../../cluster/transport/rpc.js';
import type { ClusterView } from '../../topology/view.js';

export interface ExpiryOwnershipDeps {
  readonly clock: Clock;
  readonly view: ClusterView;
  readonly hasLease: (nowMs: number) => boolean;
  /** See `PubSub.canPublish`. */
  readonly canPublish: () => boolean;
  /** The limit on all kept events. */
  readonly maxBytes: number;
  /** Counts events that were not kept, and that no node is known to have published. */
  readonly onLost: (count: number) => void;
}

/** The sender has published its expiries in this span of Unix ms, and has given up earlier ones. */
export const expiryReportCodec = field.struct({ sinceMs: field.count, untilMs: field.count });

/** The events that one node is to publish. */
class Account {
  sinceMs = 0;
  untilMs = 0;
  /** The arrival of its last report, on the monotonic clock. */
  heardMs = 0;
  /** Stored keys in Latin-1, and the Unix times at which their events fell to that node. */
  readonly kept = new Fifo<{ readonly key: string; readonly timeMs: number }>();
  /** The events for which there was no room, and the latest of their times. */
  excess = 0;
  excessMs = 0;
}

export const REPORT_MS = 500;
/** A former master whose reports have ceased for this long has failed. */
const SILENCE_MS = 4 * REPORT_MS;
/** A demotion ends the lease. If that was seen this recently, it has lasted until then. */
const LEASE_SAMPLE_MS = 500;
const MAX_TERMS = 64;
const KEPT_OVERHEAD_BYTES = 80;

export class ExpiryOwnership {
  readonly #deps: ExpiryOwnershipDeps;
  /** The masters in each of the latest views of the cluster. */
  readonly #terms: { readonly sinceMs: number; masterOf(key: Uint8Array): string }[] = [];
  /** Its span is that in which this node has had the lease, or has lacked it without a demotion. */
  readonly #own = new Account();
  readonly #peers = new Map<string, Account>();
  #keptBytes = 0;
  #wasDemoted = false;
  #wasConfirmed = false;
  #rpc: Rpc | undefined;

  constructor(deps: ExpiryOwnershipDeps) {
    this.#deps = deps;
    deps.view.onTopology(this.#beginTerm);
    deps.view.onLiveness(this.#beginTerm);
    this.#beginTerm();
  }

  readonly #beginTerm = (): void => {
    const { view, clock, canPublish } = this.#deps;
    const own = this.#own;
    const nowMs = Math.floor(clock.nowMs());
    // A node that waits to join, or has restarted, may have stale copies and a stale view.
    this.#wasConfirmed ||= view.hasConfirmedRoles;
    if (!canPublish() || (view.hasPeers && !this.#wasConfirmed)) {
      this.#terms.length = 0;
      return;
    }
    if (this.#terms.length === 0) own.sinceMs = nowMs;
    if (view.isDemoted && !this.#wasDemoted) {
      if (nowMs - own.untilMs > LEASE_SAMPLE_MS) own.sinceMs = nowMs;
      own.untilMs = nowMs;
    }
    this.#wasDemoted = view.isDemoted;
    const term = { sinceMs: nowMs, masterOf: view.currentMasters() };
    if (this.#terms.push(term) > MAX_TERMS) this.#terms.shift();
  };

  /** Must be called more often than `LEASE_SAMPLE_MS`. */
  checkLease(seenMs = 0): void {
    const nowMs = this.#deps.clock.nowMs();
    // An event can have a later time than the clock, if that has been set back.
    if (this.#deps.hasLease(nowMs)) this.#own.untilMs = Math.max(nowMs, seenMs);
  }

  #masterAt(key: Uint8Array, timeMs: number): string | undefined {
    return this.#terms.findLast(({ sinceMs }) => sinceMs <= timeMs)?.masterOf(key);
  }

  /** Whether this node was the master of a stored key at a Unix time, and had the lease. */
  wasMaster(key: Uint8Array, timeMs: number): boolean {
    if (timeMs > this.#own.untilMs) this.checkLease(timeMs);
    return covers(this.#own, timeMs) && this.#masterAt(key, timeMs) === this.#deps.view.self;
  }

  /** Returns whether to publish the expiry of a stored key now. Otherwise it may be kept. */
  claim(key: Uint8Array, timeMs: number): boolean {
    if (timeMs > this.#own.untilMs) this.checkLease(timeMs);
    const account = this.#accountOf(this.#masterAt(key, timeMs));
    if (account === undefined) return false;
    if (covers(account, timeMs)) return account === this.#own;
    this.#keep(account, key, timeMs);
    return false;
  }

  /** A peer that has never reported has these events turned off. */
  #accountOf(id: string | undefined): Account | undefined {
    if (id === undefined) return undefined;
    return id === this.#deps.view.self ? this.#own : this.#peers.get(id);
  }

  #keep(account: Account, key: Uint8Array, timeMs: number): void {
    const bytes = KEPT_OVERHEAD_BYTES + key.length;
    if (this.#keptBytes + bytes <= this.#deps.maxBytes) {
      this.#keptBytes += bytes;
      account.kept.push({ key: asBuffer(key).toString('latin1'), timeMs });
    } else if (account === this.#own) this.#deps.onLost(1);
    else {
      account.excess++;
      account.excessMs = Math.max(account.excessMs, timeMs);
    }
  }

  /** Removes leading events up to a time, as far as the caller iterates. */
  *#take({ kept }: Account, untilMs: number) {
    for (let event = kept.peek(); event && event.timeMs <= untilMs; event = kept.peek()) {
      kept.shift();
      this.#keptBytes -= KEPT_OVERHEAD_BYTES + event.key.length;
      yield event;
    }
  }

  /** Whether there may be a kept event to publish now. */
  get hasDue(): boolean {
    return (this.#own.kept.peek()?.timeMs ?? Infinity) <= this.#own.untilMs;
  }

  /** Removes such events, and passes their stored keys to `visit` while it returns true. */
  takeDue(visit: (key: Uint8Array) => boolean): void {
    for (const event of this.#take(this.#own, this.#own.untilMs)) {
      const key = Buffer.from(event.key, 'latin1');
      // After a demotion the other owners decide, because they may have extended the key's life.
      const isOwn = covers(this.#own, event.timeMs) || this.#deps.view.route(key).length === 1;
      if (isOwn && !visit(key)) return;
    }
  }

  serve(rpc: Rpc): void {
    this.#rpc = rpc;
    rpc.serve(RPC_TOPICS.expiries, (from, body, reply) => {
      const { view, clock } = this.#deps;
      const report = field.decodeIfValid(expiryReportCodec, body);
      reply(new Uint8Array(0));
      if (report === undefined || !(this.#peers.has(from) || view.memberOf(from))) return;
      const account = this.#peers.get(from) ?? new Account();
      this.#peers.set(from, Object.assign(account, report, { heardMs: clock.monotonicMs() }));
      this.#settle(from, account, Math.max(report.untilMs, report.sinceMs - 1));
    });
  }

  /** Tells the peers that this node has published what it has claimed up to a Unix time. */
  report(publishedMs: number): void {
    if (this.#terms.length === 0) return;
    const { sinceMs, kept } = this.#own;
    const untilMs = kept.length > 0 ? 0 : Math.floor(publishedMs);
    const body = field.encode(expiryReportCodec, { sinceMs, untilMs });
    for (const id of this.#deps.view.livePeerIds)
      this.#rpc?.request(id, RPC_TOPICS.expiries, body, REPORT_MS, ignore);
  }

  /** Passes on the events of the masters that have failed. Must be called periodically. */
  failOver(): void {
    const { view, clock } = this.#deps;
    for (const [id, account] of this.#peers) {
      const isDeposed = !view.isInSync(id) || view.bypassed.includes(id);
      if (!isDeposed || clock.monotonicMs() - account.heardMs < SILENCE_MS) continue;
      this.#settle(id, account, Infinity);
      if (view.memberOf(id) === undefined) this.#peers.delete(id);
    }
  }

  /** Of a peer's events up to a time, drops those that it has published, and passes on the rest. */
  #settle(id: string, account: Account, untilMs: number): void {
    const { view, clock, onLost } = this.#deps;
    const nowMs = clock.nowMs();
    for (const event of this.#take(account, untilMs)) {
      if (covers(account, event.timeMs)) continue;
      const key = Buffer.from(event.key, 'latin1');
      // After a quick restart the peer is the master again, but no longer has the event.
      const next = [view.masterOf(key), ...view.chainOf(key)].find((it) => it && it.id !== id);
      this.#keep(this.#accountOf(next?.id) ?? this.#own, key, nowMs);
    }
    if (account.excessMs > untilMs) return;
    if (!covers(account, account.excessMs)) onLost(account.excess);
    account.excess = 0;
  }

  /** The events have been turned off, so that no node needs to keep any for another. */
  disable(): void {
    for (const { kept } of [this.#own, ...this.#peers.values()]) kept.takeAll();
    this.#keptBytes = 0;
    this.report(Number.MAX_SAFE_INTEGER);
  }
}

function covers({ sinceMs, untilMs }: Account, timeMs: number): boolean {
  return sinceMs <= timeMs && timeMs <= untilMs;
}
