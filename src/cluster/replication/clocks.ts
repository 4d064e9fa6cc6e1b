/**
 * Clocks of nodes: each asks the others once a second what theirs show, and one that is further
 * from their median than `--max-skew` takes no changes and says that it is not ready. A change that
 * comes from further ahead is refused by whoever gets it, as if it was not written yet.
 *
 * With the time a node says whether it is behind: then others decide for now what depends on what
 * is there. Who has lost its memory can't be connected to before a step has readmitted it, so those
 * who live without a connection are asked for that over gossip.
 */
import type { Clock } from '../../base/clock.js';
import type { Log } from '../../base/logger.js';
import { firstVersionOf, VERSION_COUNTER_BITS } from '../../base/versionTime.js';
import { responseMessage } from '../../protocol/answer.js';
import { u32At } from '../../protocol/bytes.js';
import { requestFrame } from '../../protocol/request.js';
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
import type { DigestClient } from '../repair/digestClient.js';
import type { Member } from '../topology/configuration.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { Reach } from './reach.js';
import { Skew } from './skew.js';

/** What clocks are watched with. */
export interface ClocksDeps {
  readonly clock: Clock;
  readonly reach: Reach;
  readonly log: Log;
  /** Questions of the main thread to other nodes. */
  readonly forwarder: () => Forwarder | undefined;
  /** Asks a member over gossip for its doubts. */
  readonly askDoubts: DigestClient['askDoubts'];
  /** The clock is right again; items may have expired early by it. */
  readonly onRight: () => void;
}

/** How often peers are asked. */
const EVERY_MS = 1_000;
/** An answer that takes longer says nothing. */
const LATE_MS = 500;
/** The upper half of a version counts in so many milliseconds; the lower one has the rest. */
const UPPER_MS = 1024;

/** The watch over this node's clock; see the top of this file. */
export class Clocks {
  readonly #deps: ClocksDeps;
  readonly #skew = new Skew();
  #askMs = 0;
  #isOff = false;

  constructor(deps: ClocksDeps) {
    this.#deps = deps;
  }

  /** The lowest version that peers do not take yet. */
  get tooNew(): bigint {
    const { clock, reach } = this.#deps;
    return firstAfter(clock.nowMs() + reach.maxSkewMs);
  }

  /**
   * Looks how this node's clock stands, and asks the peers when it is time: those that are
   * connected, and those that only live.
   */
  tick(peers: Iterable<Member>, others: Iterable<Member>): void {
    const monotonicMs = this.#deps.clock.monotonicMs();
    this.#judge(monotonicMs);
    if (monotonicMs < this.#askMs) return;
    this.#askMs = monotonicMs + EVERY_MS;
    const members = [...peers];
    this.#skew.keep(new Set(members.map(({ id }) => id)));
    for (const member of members) this.ask(member);
    for (const { id } of others) {
      this.#deps.askDoubts(id, (doubts) => this.#note(id, doubts));
    }
  }

  #judge(monotonicMs: number): void {
    const { clock, reach, log, onRight } = this.#deps;
    const nowMs = clock.nowMs();
    const skewMs = Math.round(this.#skew.ofMs(nowMs, monotonicMs));
    reach.setRightTime(nowMs - skewMs, monotonicMs);
    reach.setSkew(skewMs);
    if (this.#isOff === reach.isOff) return;
    this.#isOff = !this.#isOff;
    const what = this.#isOff
      ? 'the clock is off: no changes are taken'
      : 'the clock is right again';
    log.warn({ skewMs, maxSkewMs: reach.maxSkewMs }, what);
    if (!this.#isOff) onRight();
  }

  #note(id: string, doubts: number | undefined): void {
    const row = this.#deps.reach.rowOf(id);
    if (row !== undefined && doubts !== undefined) {
      this.#deps.reach.setPeerDoubts(row, doubts);
    }
  }

  /** Asks a peer for its time, and whether it is behind. */
  ask(member: Member): void {
    const { clock, forwarder } = this.#deps;
    const question = requestFrame({ id: 0, opcode: OP_CLOCK });
    const askedMs = clock.monotonicMs();
    forwarder()?.ask(member, question, askedMs + LATE_MS, (response) => {
      const theirMs = response?.status === STATUS.OK ? response.version() : undefined;
      if (theirMs === undefined) return;
      this.#note(member.id, Number(response?.cursor() ?? 0n));
      this.#skew.note(member.id, Number(theirMs), askedMs, clock.monotonicMs());
    });
  }
}

/** What this node's clock shows, and the bits of its doubts, as the answer to another node. */
export function clockResponse(id: number, nowMs: number, doubts: number): Uint8Array {
  const version = BigInt(Math.floor(nowMs));
  return responseMessage({
    id,
    opcode: OP_CLOCK,
    status: STATUS.OK,
    flags: RESPONSE_VERSION | RESPONSE_CURSOR,
    version,
    cursor: BigInt(doubts),
  });
}

/** The lowest version whose time is after `limitMs`. */
export function firstAfter(limitMs: number): bigint {
  return firstVersionOf(Math.floor(limitMs) + 1);
}

/** Whether the request at `at` is a change of a version whose time is after `limitMs`. */
export function isAhead(frame: Uint8Array, at: number, limitMs: number): boolean {
  const opcode = frame[at + REQUEST_OPCODE_AT];
  if (opcode !== OP_MERGE && opcode !== OP_CLEAR) return false;
  const isVersioned = ((frame[at + REQUEST_FLAGS_AT] ?? 0) & FLAG_VERSION) !== 0;
  if (!isVersioned || frame.length < at + REQUEST_HEADER_BYTES + FIELD_BYTES) return false;
  const versionAt = at + REQUEST_HEADER_BYTES;
  const lowerMs = u32At(frame, versionAt) >>> VERSION_COUNTER_BITS;
  return u32At(frame, versionAt + 4) * UPPER_MS + lowerMs > limitMs;
}
