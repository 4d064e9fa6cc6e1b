/**
 * Clock skew detection. Each node polls its peers' clocks once a second. A node further than
 * `--max-skew` from the median rejects writes and reports not ready. Replicas also reject any write
 * whose version is further than that in the future.
 *
 * The CLOCK response carries the peer's `ReplicaState` flags, so that read-modify-writes can avoid
 * an owner that is catching up. A node that lost its state cannot be connected to until a topology
 * change readmits it, so live peers without a connection are polled over gossip instead.
 */
import type { Clock } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import { firstVersionAt, VERSION_COUNTER_BITS } from '../../base/versionTime.js';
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
  RESPONSE_CURSOR,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import type { Member } from '../topology/topology.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { ReplicationProgress } from './replicationProgress.js';
import { SkewEstimator } from './skewEstimator.js';

export interface ClockMonitorDeps {
  readonly clock: Clock;
  readonly progress: ReplicationProgress;
  readonly log: Logger;
  /** The main thread's forwarder. */
  readonly forwarder: () => Forwarder | undefined;
  /** Requests a member's `ReplicaState` flags over gossip. */
  readonly requestReplicaState: (id: string, callback: (flags: number | undefined) => void) => void;
  /**
   * Called when the skew is within the limit again. The wrong clock may have expired items early.
   */
  readonly onSkewResolved: () => void;
}

const POLL_INTERVAL_MS = 1_000;
/** Slower responses are discarded as too imprecise. */
const POLL_TIMEOUT_MS = 500;
/** Milliseconds per unit of a version's high word. The low word holds the remainder. */
const HIGH_WORD_MS = 1024;

export class ClockMonitor {
  readonly #deps: ClockMonitorDeps;
  readonly #skew = new SkewEstimator();
  #nextPollMs = 0;
  #isSkewExceeded = false;

  constructor(deps: ClockMonitorDeps) {
    this.#deps = deps;
  }

  /** The lowest version that peers would reject as a future timestamp. */
  get minFutureVersion(): bigint {
    const { clock, progress } = this.#deps;
    return firstVersionAfter(clock.nowMs() + progress.maxSkewMs);
  }

  /**
   * Re-evaluates the skew and, when due, polls the connected `peers` and the live but unconnected
   * `others`.
   */
  tick(peers: Iterable<Member>, others: Iterable<Member>): void {
    const monotonicMs = this.#deps.clock.monotonicMs();
    this.#checkSkew(monotonicMs);
    if (monotonicMs < this.#nextPollMs) return;
    this.#nextPollMs = monotonicMs + POLL_INTERVAL_MS;
    const members = [...peers];
    this.#skew.retain(new Set(members.map(({ id }) => id)));
    for (const member of members) this.poll(member);
    for (const { id } of others) {
      this.#deps.requestReplicaState(id, (stateFlags) => this.#recordPeerState(id, stateFlags));
    }
  }

  #checkSkew(monotonicMs: number): void {
    const { clock, progress, log, onSkewResolved } = this.#deps;
    const nowMs = clock.nowMs();
    const skewMs = Math.round(this.#skew.skewMs(nowMs, monotonicMs));
    progress.setClusterTime(nowMs - skewMs, monotonicMs);
    progress.setSkew(skewMs);
    if (this.#isSkewExceeded === progress.isSkewExceeded) return;
    this.#isSkewExceeded = !this.#isSkewExceeded;
    const message = this.#isSkewExceeded
      ? 'clock skew exceeds the limit; rejecting writes'
      : 'clock skew is within the limit again; accepting writes';
    log.warn({ skewMs, maxSkewMs: progress.maxSkewMs }, message);
    if (!this.#isSkewExceeded) onSkewResolved();
  }

  #recordPeerState(id: string, stateFlags: number | undefined): void {
    const row = this.#deps.progress.rowOf(id);
    if (row !== undefined && stateFlags !== undefined) {
      this.#deps.progress.setPeerState(row, stateFlags);
    }
  }

  /** Requests a peer's time and replica state. */
  poll(member: Member): void {
    const { clock, forwarder } = this.#deps;
    const request = requestFrame({ id: 0, opcode: OP_CLOCK });
    const sentMs = clock.monotonicMs();
    forwarder()?.request(member, request, sentMs + POLL_TIMEOUT_MS, (response) => {
      const peerMs = response?.status === STATUS.OK ? response.version() : undefined;
      if (peerMs === undefined) return;
      this.#recordPeerState(member.id, Number(response?.cursor() ?? 0n));
      this.#skew.addSample(member.id, Number(peerMs), sentMs, clock.monotonicMs());
    });
  }
}

/** Encodes the CLOCK response: this node's time and its `ReplicaState` flags. */
export function clockResponse(id: number, nowMs: number, stateFlags: number): Uint8Array {
  const version = BigInt(Math.floor(nowMs));
  return responseMessage({
    id,
    opcode: OP_CLOCK,
    status: STATUS.OK,
    flags: RESPONSE_VERSION | RESPONSE_CURSOR,
    version,
    cursor: BigInt(stateFlags),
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
  const versionAt = at + REQUEST_HEADER_BYTES;
  const lowerMs = u32At(frame, versionAt) >>> VERSION_COUNTER_BITS;
  return u32At(frame, versionAt + 4) * HIGH_WORD_MS + lowerMs > limitMs;
}
