/**
 * Says which thread takes the cuts of the durable databases and sends their entries. While all
 * owners keep up, the main thread *delegates* that (`durable/delegator.ts`), so that the thread
 * which ran a write also gets its acknowledgements (`durable/delegatedStream.ts`).
 *
 *   recalled ──open──▶ open ──beginCut──▶ cutting ──endCut──▶ open ──recall──▶ recalled
 *                                            └─────giveBack─────────────────────▶
 *
 *   0 state i32 | 4 sender i32 | 8 cut requests i32 | 12 grant i32 | 16 is urgent i32
 *   20 change sequence i32 | 24 peers i32 | 32 topology version f64 | 40 round of the last cut i64
 *   64 a row for each peer, in the order of the view | a position u32 for each feed
 *   row   0 undelivered round i64 | 8 claim i32
 *
 * The main thread writes all of this while the state is `recalled`, and a serving thread while it
 * is cutting. A follower must get the entries in order. So the *sender*, the lane of the last cut,
 * is the only one that may cut until all followers have acknowledged its entries.
 */
import { Futex } from '../../base/futex.js';
import { invariant } from '../../base/invariant.js';
import { ROWS_MAX } from './forwardedWrites.js';

const STATE = 0;
const SENDER = 1;
const CUT_REQUESTS = 2;
const GRANT = 3;
const IS_URGENT = 4;
const SEQUENCE = 5;
const PEERS = 6;
const TOPOLOGY_VERSION_AT = 32;
const CUT_ROUND_AT = 40;
const ROWS_AT = 64;
const ROW_BYTES = 16;
const CLAIM_AT = 8;
const POSITIONS_AT = ROWS_AT + ROWS_MAX * ROW_BYTES;

/** While a thread is cutting, the state is the bitwise complement of its lane, and so negative. */
const RECALLED = 0;
const OPEN = 1;
const NO_SENDER = -1;

/** A row's value once its follower has all entries. After a failure, the round is negated. */
export const DELIVERED = 0;

/**
 * A serving thread leaves the stream to the main thread when it would hold more than this. That
 * bounds the time of its cuts, and keeps its entries within the ring of `PartitionLogs`.
 */
export const MAX_DELEGATED_BYTES = 1024 * 1024;

export const delegationBytes = (feeds: number): number => POSITIONS_AT + 8 * Math.ceil(feeds / 2);

/** Where the stream stands after a cut. */
export interface CutMark {
  readonly round: number;
  /** The `changeSequence` of the cut. */
  readonly sequence: number;
  /** The position in each feed. */
  readonly positions: readonly number[];
}

export class Delegation {
  /** Notified when the sender should take a cut, or has been recalled. */
  readonly cutRequests: Futex;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigInt64Array<SharedArrayBuffer>;
  readonly #doubles: Float64Array<SharedArrayBuffer>;
  readonly #positions: Uint32Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer, at: number, feeds: number) {
    this.#words = new Int32Array(buffer, at, POSITIONS_AT / 4);
    this.#longs = new BigInt64Array(buffer, at, POSITIONS_AT / 8);
    this.#doubles = new Float64Array(buffer, at, ROWS_AT / 8);
    this.#positions = new Uint32Array(buffer, at + POSITIONS_AT, feeds);
    this.cutRequests = new Futex(this.#words, CUT_REQUESTS);
  }

  // The main thread's side.

  /** Sets the terms of the delegation: the topology, and the claim at each peer. */
  setGrant(grant: number, topologyVersion: number, claims: readonly number[]): void {
    invariant(this.isRecalled && grant > 0, 'a grant is set while no other thread can read it');
    this.#doubles[TOPOLOGY_VERSION_AT / 8] = topologyVersion;
    for (const [row, claim] of claims.entries()) {
      this.#words[(ROWS_AT + row * ROW_BYTES + CLAIM_AT) / 4] = claim;
      Atomics.store(this.#longs, (ROWS_AT + row * ROW_BYTES) / 8, BigInt(DELIVERED));
    }
    Atomics.store(this.#words, PEERS, claims.length);
    Atomics.store(this.#words, GRANT, grant);
  }

  /** No thread begins a cut after this call, although one may still be ending its own. */
  withdrawGrant(): void {
    Atomics.store(this.#words, GRANT, 0);
  }

  open(mark: CutMark): void {
    invariant(this.isRecalled && !this.isSending, 'only a stream at rest is delegated');
    this.#openAt(mark, NO_SENDER);
  }

  /** Returns false while a thread is cutting. */
  recall(): boolean {
    return Atomics.compareExchange(this.#words, STATE, OPEN, RECALLED) >= RECALLED;
  }

  /** Whether the followers that no quorum needs should get their entries soon as well. */
  get isUrgent(): boolean {
    return Atomics.load(this.#words, IS_URGENT) !== 0;
  }

  set isUrgent(isUrgent: boolean) {
    Atomics.store(this.#words, IS_URGENT, Number(isUrgent));
  }

  // The side of a serving thread.

  /** Returns false unless the state was open. Otherwise `endCut` or `giveBack` must follow. */
  beginCut(lane: number): boolean {
    return Atomics.compareExchange(this.#words, STATE, OPEN, ~lane) === OPEN;
  }

  /** Without a mark, the thread has changed nothing. */
  endCut(lane: number, mark?: CutMark): void {
    invariant(this.isCutting(lane), 'a cut is ended by the thread that has begun it');
    if (mark === undefined) Atomics.store(this.#words, STATE, OPEN);
    else this.#openAt(mark, lane);
  }

  /** Ends a cut that has changed nothing, and leaves the next to the main thread. */
  giveBack(): void {
    Atomics.store(this.#words, STATE, RECALLED);
  }

  /** Tells the main thread that the sender is running, and so will report on its last entries. */
  confirmRecall(lane: number): void {
    Atomics.compareExchange(this.#words, SENDER, lane, NO_SENDER);
  }

  /**
   * Changes a row unless the main thread has given up on it. That cannot go unnoticed, because a
   * row never returns to an earlier round, and leaves `DELIVERED` only during a cut.
   */
  replaceUndelivered(row: number, before: number, round: number): void {
    const index = (ROWS_AT + row * ROW_BYTES) / 8;
    Atomics.compareExchange(this.#longs, index, BigInt(before), BigInt(round));
  }

  #openAt({ round, sequence, positions }: CutMark, sender: number): void {
    for (const [feedIndex, position] of positions.entries())
      Atomics.store(this.#positions, feedIndex, position);
    Atomics.store(this.#words, SEQUENCE, sequence);
    Atomics.store(this.#longs, CUT_ROUND_AT / 8, BigInt(round));
    Atomics.store(this.#words, SENDER, sender);
    Atomics.store(this.#words, STATE, OPEN);
  }

  // For both sides.

  get isRecalled(): boolean {
    return Atomics.load(this.#words, STATE) === RECALLED;
  }

  isCutting(lane: number): boolean {
    return Atomics.load(this.#words, STATE) === ~lane;
  }

  /** The lane of the last cut, unless the main thread has taken that, or has recalled it since. */
  get sender(): number | undefined {
    const lane = Atomics.load(this.#words, SENDER);
    return lane === NO_SENDER ? undefined : lane;
  }

  /** A number that changes with the terms of the delegation. It is 0 while there are none. */
  get grant(): number {
    return Atomics.load(this.#words, GRANT);
  }

  get topologyVersion(): number {
    return this.#doubles[TOPOLOGY_VERSION_AT / 8] as number;
  }

  claimOf(row: number): number {
    return this.#words[(ROWS_AT + row * ROW_BYTES + CLAIM_AT) / 4] as number;
  }

  /** The oldest round that a peer has yet to acknowledge to the sender; see `DELIVERED`. */
  undeliveredOf(row: number): number {
    return Number(Atomics.load(this.#longs, (ROWS_AT + row * ROW_BYTES) / 8));
  }

  get isSending(): boolean {
    for (let row = Atomics.load(this.#words, PEERS) - 1; row >= 0; row--)
      if (this.undeliveredOf(row) !== DELIVERED) return true;
    return false;
  }

  /** Read it before the rows, which then cover all entries up to that round. */
  get cutRound(): number {
    return Number(Atomics.load(this.#longs, CUT_ROUND_AT / 8));
  }

  positionOf(feedIndex: number): number {
    return Atomics.load(this.#positions, feedIndex);
  }

  /** It is consistent only for the thread that may cut. */
  get mark(): CutMark {
    const sequence = Atomics.load(this.#words, SEQUENCE);
    return { round: this.cutRound, sequence, positions: [...this.#positions] };
  }
}
