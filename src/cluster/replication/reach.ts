/**
 * How far peers are with the changes of this node, in a memory that all its threads share: whoever
 * holds an answer back until enough owners have a change looks here.
 *
 *   0 moved i32 | 4 work i32 | 8 rows i32 | 16 run u64 | 24 turn u64
 *   32 skew i32, ms | 36 longest skew i32, ms | 40 changes refused as ahead i32 | 44 doubts
 *   52 renamed i32 | 56 right time less monotonic time i32, ms | 60 late i32 | 64 rows
 *   row   0 length of id u32 | 4 generation i32 | 8 connected i32 | 12 whole i32 | 16 id, 64 bytes
 *         80 run of the peer u64 | 88 attained u64 | 96 wanted i32 | 100 doubts i32
 *         128 position u32 for each source
 *
 * A source is a feed: that of one lane in one arena. Its position says that the peer has applied
 * every change of it, up to there, of which the peer is an owner. When changes for a peer are given
 * up, its generation changes: positions that it reaches after that say nothing of changes from
 * before. So it does when a peer stays far behind, for positions wrap around (`distributor.ts`).
 * `moved` changes with everything else, and is what others wait at; `work` is what they wake the
 * sending side with.
 *
 * When all rows are taken, a new peer gets that of one that is a member no more. `renamed` changes
 * before and after, and threads look anew whose the rows are.
 *
 * For sessions all sources have one position together, the *turn*: whoever is told of a change
 * while turn n is under way finds it with everybody who has attained turn n + 1. Turns count from
 * the start of the process, its *run*. `whole` is the other direction: the generation, at that
 * peer, up to which this node has made up for everything that the peer gave up telling it.
 * For the doubts, this node's and those that its peers tell, see `doubts.ts`.
 */
import type { Clock } from '../../base/clock.js';
import { Mark } from '../../base/futex.js';
import { Doubts, isLackingBy } from './doubts.js';

const MOVED = 0;
const WORK = 1;
const ROWS = 2;
const RUN_AT = 16;
const TURN_AT = 24;
const SKEW = 8;
const MAX_SKEW = 9;
const REFUSED = 10;
const DOUBTS = 11;
const DOUBTS_END = 13;
const RENAMED = 13;
const RIGHT = 14;
const LATE = 15;
/** Clocks may be as far apart as they like. */
const ANY_SKEW_MS = 2 ** 31 - 1;
const HEAD_BYTES = 64;
const ROW_HEAD_BYTES = 128;
const GENERATION = 1;
const CONNECTED = 2;
const WHOLE = 3;
const ID_AT = 16;
const PEER_RUN_AT = 80;
const ATTAINED_AT = 88;
const WANTED = 24;
const PEER_DOUBTS = 25;
/** The run of somebody who told none. */
const NO_RUN = '0'.repeat(16);
/** Up to this one a node is whole that has not compared itself with a run of its peer yet. */
const NO_GENERATION = -1;
const ID_BYTES_MAX = 64;
/** The most peers that are kept account of. */
const ROWS_MAX = 256;

/** The shared memory; made from its buffer on each thread. */
export class Reach {
  readonly buffer: SharedArrayBuffer;
  readonly doubts: Doubts;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;
  readonly #rowWords: number;
  readonly #moved: Mark;
  readonly #work: Mark;
  /** Rows by id, as far as this thread has seen them. */
  readonly #rows = new Map<string, number>();
  #renamed = 0;
  #heededMs = 0;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer);
    this.#longs = new BigUint64Array(buffer);
    this.doubts = new Doubts(this.#words.subarray(DOUBTS, DOUBTS_END));
    this.#moved = new Mark(this.#words, MOVED);
    this.#work = new Mark(this.#words, WORK);
    this.#rowWords = (this.#words.length - HEAD_BYTES / 4) / ROWS_MAX;
  }

  /** A fresh one for so many sources, of a run that is named by 16 hex digits. */
  static create(sources: number, run = NO_RUN, maxSkewMs = ANY_SKEW_MS): Reach {
    const rowBytes = ROW_HEAD_BYTES + Math.ceil(sources / 16) * 64;
    const reach = new Reach(new SharedArrayBuffer(HEAD_BYTES + ROWS_MAX * rowBytes));
    reach.#longs[RUN_AT / 8] = BigInt(`0x${run}`);
    reach.#words[MAX_SKEW] = Math.min(maxSkewMs, ANY_SKEW_MS);
    return reach;
  }

  /** The run of this node, as 16 hex digits. */
  get run(): string {
    return hexOf(this.#longs[RUN_AT / 8] ?? 0n);
  }

  /** How far clocks may be apart, in milliseconds. */
  get maxSkewMs(): number {
    return this.#words[MAX_SKEW] ?? 0;
  }

  /** How far this node's clock is ahead of its peers' median, in milliseconds. */
  get skewMs(): number {
    return Atomics.load(this.#words, SKEW);
  }

  /** Notes how far this node's clock is ahead, in milliseconds. */
  setSkew(skewMs: number): void {
    const far = Math.max(-ANY_SKEW_MS, Math.min(ANY_SKEW_MS, Math.round(skewMs)));
    Atomics.store(this.#words, SKEW, far);
  }

  /** Notes the right time at a moment of the monotonic clock, which all threads share. */
  setRightTime(rightMs: number, monotonicMs: number): void {
    Atomics.store(this.#words, RIGHT, (rightMs - monotonicMs) | 1);
  }

  /**
   * Any thread, with what its clock has just shown: notices a jump ahead before the main thread
   * does. Every change made until then would have a version from the future.
   */
  heedClock(nowMs: number, clock: Clock): void {
    if (nowMs === this.#heededMs) return;
    this.#heededMs = nowMs;
    const right = Atomics.load(this.#words, RIGHT);
    const skewMs = (nowMs - clock.monotonicMs() - right) | 0;
    if (right !== 0 && skewMs > this.maxSkewMs && !this.isOff) this.setSkew(skewMs);
  }

  /** Whether what this node has counts towards a read at `quorum`. */
  get countsForQuorum(): boolean {
    return !this.doubts.isLacking && !this.isOff;
  }

  /** Changes have come from a node that knew other owners: the present ones may lack them. */
  noteLate(): void {
    Atomics.store(this.#words, LATE, 1);
  }

  /** Whether some have, since this was asked last. */
  takeLate(): boolean {
    return Atomics.exchange(this.#words, LATE, 0) !== 0;
  }

  /** Whether this node's clock is so far off that it takes no changes. */
  get isOff(): boolean {
    return Math.abs(this.skewMs) > this.maxSkewMs;
  }

  /** A change of a peer was refused because it came from too far ahead. */
  countRefused(): void {
    Atomics.add(this.#words, REFUSED, 1);
  }

  /** How many were, modulo 2^32. */
  get refused(): number {
    return Atomics.load(this.#words, REFUSED) >>> 0;
  }

  /** The turn that is under way. */
  get turn(): number {
    return Number(Atomics.load(this.#longs, TURN_AT / 8));
  }

  /** Begins the next turn, and says which it is; by one thread. */
  beginTurn(): number {
    return Number(Atomics.add(this.#longs, TURN_AT / 8, 1n)) + 1;
  }

  #at(row: number): number {
    return HEAD_BYTES / 4 + row * this.#rowWords;
  }

  /** The row of a member, or nothing as long as there is none. */
  rowOf(id: string): number | undefined {
    const renamed = Atomics.load(this.#words, RENAMED);
    if (renamed !== this.#renamed) this.#rows.clear();
    this.#renamed = renamed;
    const rows = Atomics.load(this.#words, ROWS);
    for (let row = this.#rows.size; row < rows; row++) this.#rows.set(this.#idAt(row), row);
    return this.#rows.get(id);
  }

  #idAt(row: number): string {
    const at = this.#at(row);
    const length = this.#words[at] ?? 0;
    const bytes = new Uint8Array(this.buffer, at * 4 + ID_AT, length).slice();
    return Buffer.from(bytes).toString('latin1');
  }

  /**
   * The row of a member, made if need be, by one thread; nothing when there are too many. Rows of
   * those who are no members may be given to others.
   */
  open(id: string, isMember: (id: string) => boolean = () => true): number | undefined {
    const known = this.rowOf(id);
    if (known !== undefined) return known;
    const row = Atomics.load(this.#words, ROWS);
    if (id.length > ID_BYTES_MAX) return undefined;
    if (row >= ROWS_MAX) return this.#reopen(id, isMember);
    this.#name(row, id);
    Atomics.store(this.#words, ROWS, row + 1);
    return row;
  }

  #name(row: number, id: string): void {
    const at = this.#at(row);
    new Uint8Array(this.buffer, at * 4 + ID_AT, id.length).set(Buffer.from(id, 'latin1'));
    Atomics.store(this.#words, at, id.length);
  }

  #reopen(id: string, isMember: (id: string) => boolean): number | undefined {
    const [, row] = [...this.#rows].find(([other]) => !isMember(other)) ?? [];
    if (row === undefined) return undefined;
    // Above all others: who had another row before must not look as if nothing was given up since.
    const generation = Math.max(...this.generations().values()) + 1;
    const at = this.#at(row);
    Atomics.store(this.#words, at, 0);
    Atomics.add(this.#words, RENAMED, 1);
    this.#words.fill(0, at + CONNECTED, at + ROW_HEAD_BYTES / 4);
    Atomics.store(this.#words, at + GENERATION, generation);
    this.#name(row, id);
    Atomics.add(this.#words, RENAMED, 1);
    this.#moved.move();
    return row;
  }

  /** What `whenMoved` compares with; to be read before looking. */
  get moved(): number {
    return this.#moved.value;
  }

  /** Calls `look` once something has changed since `moved` was read. */
  whenMoved(moved: number, look: () => void): void {
    this.#moved.whenMoved(moved, look);
  }

  /** Wakes the sending side: somebody waits. */
  nudge(): void {
    this.#work.move();
  }

  /** What `whenNudged` compares with. */
  get work(): number {
    return this.#work.value;
  }

  /** Calls `look` once somebody has nudged since `work` was read. */
  whenNudged(work: number, look: () => void): void {
    this.#work.whenMoved(work, look);
  }

  /** A peer has applied everything of a source up to a position. */
  advance(row: number, source: number, position: number): void {
    Atomics.store(this.#words, this.#at(row) + ROW_HEAD_BYTES / 4 + source, position | 0);
    this.#moved.move();
  }

  /** Whether a peer has applied everything of a source up to a position. */
  has(row: number, source: number, position: number): boolean {
    // Who is behind by just half is behind, not ahead.
    return ((this.behind(row, source, position) - 1) | 0) < 0;
  }

  /** How many bytes of a source before a position a peer has not applied, modulo 2^32. */
  behind(row: number, source: number, position: number): number {
    const word = this.#at(row) + ROW_HEAD_BYTES / 4 + source;
    return (position - Atomics.load(this.#words, word)) >>> 0;
  }

  #longAt(row: number, byte: number): number {
    return (this.#at(row) * 4 + byte) / 8;
  }

  /** A peer has applied everything that it has to have of all turns up to one. */
  attain(row: number, turn: number): void {
    Atomics.store(this.#longs, this.#longAt(row, ATTAINED_AT), BigInt(turn));
    this.#moved.move();
  }

  /** Up to which turn a peer has everything, but for what was given up. */
  attained(row: number): number {
    return Number(Atomics.load(this.#longs, this.#longAt(row, ATTAINED_AT)));
  }

  /** The run of a peer, as it was told last. */
  runOf(row: number): string {
    return hexOf(Atomics.load(this.#longs, this.#longAt(row, PEER_RUN_AT)));
  }

  /** A peer says in which run it is: what another had applied, or had to tell, may be lost. */
  meet(row: number, run: string): void {
    const before = this.runOf(row);
    if (before === run) return;
    if (before !== NO_RUN) this.giveUp(row);
    this.setWhole(row, NO_GENERATION);
    Atomics.store(this.#longs, this.#longAt(row, PEER_RUN_AT), BigInt(`0x${run}`));
    this.#moved.move();
  }

  /** Whether a peer is behind, as far as is known. */
  isPeerBehind(id: string): boolean {
    return this.#peerDoubts(id) !== 0;
  }

  /** Whether a peer lacks what it had, as far as is known. */
  isPeerLacking(id: string): boolean {
    return isLackingBy(this.#peerDoubts(id));
  }

  #peerDoubts(id: string): number {
    const row = this.rowOf(id);
    return row === undefined ? 0 : Atomics.load(this.#words, this.#at(row) + PEER_DOUBTS);
  }

  /** A peer tells the bits of its doubts. */
  setPeerDoubts(row: number, doubts: number): void {
    Atomics.store(this.#words, this.#at(row) + PEER_DOUBTS, doubts);
  }

  /** Whether this node lacks nothing that a peer gave up telling, up to a generation of a run. */
  isWhole(row: number, run: string, generation: number): boolean {
    // In this order: `meet` forgets the generation before it names the run.
    if (this.runOf(row) !== run) return false;
    return Atomics.load(this.#words, this.#at(row) + WHOLE) === generation;
  }

  /** This node has everything that a peer gave up telling it, up to a generation. */
  setWhole(row: number, generation: number): void {
    Atomics.store(this.#words, this.#at(row) + WHOLE, generation);
  }

  /** Somebody waits for this node to be whole again. */
  want(row: number): void {
    Atomics.store(this.#words, this.#at(row) + WANTED, 1);
  }

  /** Whether somebody does, since this was asked last. */
  takeWanted(row: number): boolean {
    return Atomics.exchange(this.#words, this.#at(row) + WANTED, 0) !== 0;
  }

  /** Changes for a peer were given up. */
  giveUp(row: number): void {
    Atomics.add(this.#words, this.#at(row) + GENERATION, 1);
    this.#moved.move();
  }

  /** What changes when changes for a peer are given up. */
  generation(row: number): number {
    return Atomics.load(this.#words, this.#at(row) + GENERATION);
  }

  /** The generations of all peers by their ids. */
  generations(): Map<string, number> {
    this.rowOf('');
    return new Map([...this.#rows].map(([id, row]) => [id, this.generation(row)]));
  }

  /** Whether there is a connection to a peer. */
  isConnected(row: number): boolean {
    return Atomics.load(this.#words, this.#at(row) + CONNECTED) !== 0;
  }

  /** There is a connection to a peer, or it is lost. */
  setConnected(row: number, connected: boolean): void {
    Atomics.store(this.#words, this.#at(row) + CONNECTED, connected ? 1 : 0);
    this.#moved.move();
  }
}

function hexOf(long: bigint): string {
  return long.toString(16).padStart(16, '0');
}
