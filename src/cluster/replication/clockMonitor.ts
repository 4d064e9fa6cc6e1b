/**
 * Clock skew detection. Each node polls its peers' clocks once a second. A node further than
 * `--max-skew` from the median rejects writes and reports not ready. Replicas also reject any write
 * whose version is further than that in the future.
 *
 * Versions never decrease, so a clock that was ahead leaves future versions behind, and later
 * writes must exceed them. The CLOCK response therefore carries the peer's highest version. If the
 * peer's clock agrees with the local one, this node accepts writes up to `--max-skew` above that
 * version, and places its clears above it. A peer whose clock is still wrong raises no limit.
 */
import { ignore } from '../../base/ignore.js';
import { firstVersionAt, VERSION_COUNTER_BITS, versionTimeMs } from '../../base/versionTime.js';
import { u32At } from '../../protocol/bytes.js';
import { requestFrame } from '../../protocol/request.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  FIELD_BYTES,
  FLAG_VERSION,
  OP_CLEAR,
  OP_CLOCK,
  OP_MERGE,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_OPCODE_AT,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { Member } from '../../topology/topology.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { NodeContext } from './nodeContext.js';
import { decodeU64, encodeU64 } from './replicaRequests.js';
import { SkewEstimator } from './skewEstimator.js';

export interface ClockMonitorDeps extends Pick<NodeContext, 'clock' | 'log' | 'progress'> {
  readonly store: Pick<Store, 'observeVersion' | 'highestVersion'>;
  /** The main thread's forwarder. */
  readonly forwarder: Pick<Forwarder, 'request'>;
  /**
   * Called when the skew is within the limit again. The wrong clock may have expired items early.
   * Also called when versions become acceptable that repair may have skipped.
   */
  readonly repairAll: () => void;
  /** Gets the local clock and those that have answered a poll, less the monotonic clock. */
  readonly onPoll: (offsetsMs: readonly number[]) => void;
}

export const CLOCK_REQUEST = requestFrame({ id: 0, opcode: OP_CLOCK });

const POLL_INTERVAL_MS = 1_000;
/** The interval once no node has written for as long. A jump of the local clock needs no poll. */
const IDLE_POLL_INTERVAL_MS = 10_000;
/** The interval while writes are being rejected, since their sender's clock may be right again. */
const REJECTING_POLL_INTERVAL_MS = 100;
/** A rejection is reported for this long. Senders retry once a second. */
const REJECTION_REPORT_MS = 3_000;
/** Slower responses are discarded as too imprecise. */
const POLL_TIMEOUT_MS = 500;
const MAX_READING_GAP_MS = 5;
/** Milliseconds per unit of a version's high word. The low word holds the remainder. */
const HIGH_WORD_MS = 1024;

export class ClockMonitor {
  readonly #deps: ClockMonitorDeps;
  readonly #skew = new SkewEstimator();
  #nextPollMs = 0;
  #lastPollMs = 0;
  #active = { version: -1n, monotonicMs: 0 };
  #isSkewExceeded = false;
  #rejectedWrites = 0;
  #lastRejectionMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ClockMonitorDeps) {
    this.#deps = deps;
  }

  /** The lowest version that peers would reject as a future timestamp. */
  get minFutureVersion(): bigint {
    const { clock, progress } = this.#deps;
    const nowMs = clock.nowMs();
    return firstVersionAfter(nowMs + progress.clocks.maxVersionLeadMs(nowMs));
  }

  /** How a wrong clock currently impairs this node, if it does. Follows the node's name. */
  get issue(): string | undefined {
    const { clock, progress } = this.#deps;
    if (progress.clocks.isSkewExceeded)
      return `rejects writes: its clock is off by ${Math.abs(progress.clocks.skewMs)} ms`;
    return clock.monotonicMs() - this.#lastRejectionMs < REJECTION_REPORT_MS
      ? 'rejects replicated writes with future timestamps: the clocks of the nodes disagree'
      : undefined;
  }

  /** Re-evaluates the skew and, when due, polls the connected `peers`. */
  tick(peers: Iterable<Member>): void {
    const monotonicMs = this.#deps.clock.monotonicMs();
    this.#checkSkew(monotonicMs);
    this.#checkRejections(monotonicMs);
    if (monotonicMs < this.#nextPollMs) return;
    const version = this.#deps.store.highestVersion;
    if (version !== this.#active.version || this.issue) this.#active = { version, monotonicMs };
    const isIdle = monotonicMs > this.#active.monotonicMs + IDLE_POLL_INTERVAL_MS;
    if (isIdle && monotonicMs < this.#lastPollMs + IDLE_POLL_INTERVAL_MS) return;
    this.#nextPollMs = monotonicMs + POLL_INTERVAL_MS;
    this.#lastPollMs = monotonicMs;
    const members = [...peers];
    this.#skew.retain(new Set(members.map(({ id }) => id)));
    this.#pollAll(members);
  }

  #pollAll(members: readonly Member[]): void {
    const { clock, onPoll } = this.#deps;
    const offsetsMs: number[] = [];
    let pending = 1 + members.length;
    const add = (timeMs: number | undefined): void => {
      // The time was read before now, so the clock has passed what the offset implies.
      if (timeMs !== undefined) offsetsMs.push(timeMs - clock.monotonicMs());
      if (--pending === 0) onPoll(offsetsMs);
    };
    add(clock.nowMs());
    for (const member of members) this.poll(member, add);
  }

  #checkSkew(monotonicMs: number): void {
    const { clock, progress, log, repairAll } = this.#deps;
    const nowMs = clock.nowMs();
    // A pause between the readings of the two clocks would look like skew.
    if (clock.monotonicMs() - monotonicMs > MAX_READING_GAP_MS) return;
    const skewMs = Math.round(this.#skew.skewMs(nowMs, monotonicMs));
    progress.clocks.setClusterTime(nowMs - skewMs, monotonicMs);
    progress.clocks.setSkew(skewMs);
    progress.clocks.setClockSpread(this.#skew.spreadMs(nowMs, monotonicMs));
    if (this.#isSkewExceeded === progress.clocks.isSkewExceeded) return;
    this.#isSkewExceeded = !this.#isSkewExceeded;
    const message = this.#isSkewExceeded
      ? 'clock skew exceeds the limit; rejecting writes'
      : 'clock skew is within the limit again; accepting writes';
    log.warn({ skewMs, maxSkewMs: progress.clocks.maxSkewMs }, message);
    if (!this.#isSkewExceeded) repairAll();
  }

  #checkRejections(monotonicMs: number): void {
    const { futureWritesRejected } = this.#deps.progress.clocks;
    if (futureWritesRejected === this.#rejectedWrites) return;
    this.#rejectedWrites = futureWritesRejected;
    this.#lastRejectionMs = monotonicMs;
    this.#nextPollMs = this.#lastPollMs + REJECTING_POLL_INTERVAL_MS;
  }

  /** Accepts a peer's highest version if its clock, read within the last `rttMs`, agrees. */
  #acceptVersion(version: bigint, peerMs: number, rttMs: number): void {
    const { clock, progress, store, log, repairAll } = this.#deps;
    const nowMs = clock.nowMs();
    if (Math.abs(peerMs - (nowMs - rttMs / 2)) > progress.clocks.maxSkewMs + rttMs / 2) return;
    const leadMs = versionTimeMs(version) - nowMs;
    // Within twice the limit, the version may come from a clock that is merely within the limit.
    const wasRejected =
      leadMs > progress.clocks.maxVersionLeadMs(nowMs) + progress.clocks.maxSkewMs;
    progress.clocks.raisePeerVersionTime(versionTimeMs(version));
    store.observeVersion(version);
    if (!wasRejected) return;
    log.warn({ leadMs }, 'a peer holds versions from a clock that was ahead; accepting them');
    repairAll();
  }

  /** Requests a peer's time. `done` gets it, or undefined if it does not arrive in time. */
  poll(member: Member, done: (peerMs: number | undefined) => void = ignore): void {
    const { clock, forwarder, progress } = this.#deps;
    const sentMs = clock.monotonicMs();
    forwarder.request(member, CLOCK_REQUEST, sentMs + POLL_TIMEOUT_MS, (response) => {
      const peerMs = response?.status === STATUS.OK ? response.version() : undefined;
      const receivedMs = clock.monotonicMs();
      const rttMs = receivedMs - sentMs;
      // A starved process may read a response before the timer of its deadline fires.
      if (peerMs === undefined || rttMs > POLL_TIMEOUT_MS) return done(undefined);
      done(Number(peerMs));
      // A sample is off by up to half its round trip, which must stay well within the limit.
      if (rttMs <= progress.clocks.maxSkewMs)
        this.#skew.addSample(member.id, Number(peerMs), sentMs, receivedMs);
      const highest = response && decodeU64(response.body());
      if (highest !== undefined) this.#acceptVersion(highest, Number(peerMs), rttMs);
    });
  }
}

/** Encodes the CLOCK response: this node's time and highest version. */
export function clockResponse(id: number, nowMs: number, highestVersion: bigint): Uint8Array {
  const body = encodeU64(highestVersion);
  const version = BigInt(Math.floor(nowMs));
  return responseMessage({
    id,
    opcode: OP_CLOCK,
    status: STATUS.OK,
    flags: RESPONSE_VERSION | RESPONSE_HAS_VALUE,
    version,
    body,
  });
}

/** The lowest version with a timestamp after `limitMs`. */
export function firstVersionAfter(limitMs: number): bigint {
  return firstVersionAt(Math.floor(limitMs) + 1);
}

/** Whether the request at offset `at` is a replicated write with a timestamp after `limitMs`. */
export function isFutureWrite(frame: Uint8Array, at: number, limitMs: number): boolean {
  const opcode = frame[at + REQUEST_OPCODE_AT];
  if (opcode !== OP_MERGE && opcode !== OP_CLEAR) return false;
  const isVersioned = ((frame[at + REQUEST_FLAGS_AT] ?? 0) & FLAG_VERSION) !== 0;
  if (!isVersioned || frame.length < at + REQUEST_HEADER_BYTES + FIELD_BYTES) return false;
  return versionTimeAt(frame, at + REQUEST_HEADER_BYTES) > limitMs;
}

/** The time of the version at `at`. A `bigint` per request would cost too much. */
export function versionTimeAt(bytes: Uint8Array, at: number): number {
  return u32At(bytes, at + 4) * HIGH_WORD_MS + (u32At(bytes, at) >>> VERSION_COUNTER_BITS);
}
