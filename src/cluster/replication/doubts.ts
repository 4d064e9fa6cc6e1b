/**
 * Why others are to doubt what this node has, in memory that all its threads share.
 *
 *   0 bits i32 | 4 beat i32, ms
 *   bits   1 lost       it may have lost what it had acknowledged (`recovery.ts`)
 *          2 unsure     it may have what was deleted (`absence.ts`)
 *          4 behind     it may have missed what others decided (`backlog.ts`)
 *          8 returning  it has yet to compare itself with others since it started
 *         16 new        it may not know yet who lives; no doubt, and not told to others
 *
 * The main thread notes the time as its *beat*, so that all threads see when the process has stood
 * still.
 */
const LOST = 1;
const UNSURE = 2;
const BEHIND = 4;
const RETURNING = 8;
const NEW = 16;

const BITS = 0;
const BEAT = 1;

/** Nobody is held dead who has stood still for no longer, in milliseconds. */
export const STILL_MS = 2_000;

/** Whether a node with these bits does not count: it has lost its memory, or is unsure of it. */
export const isLackingBy = (bits: number): boolean => (bits & (LOST | UNSURE)) !== 0;

/** One node's; see the top of this file. */
export class Doubts {
  readonly #words: Int32Array<SharedArrayBuffer>;

  /** Takes two words. */
  constructor(words: Int32Array<SharedArrayBuffer>) {
    this.#words = words;
  }

  /** The bits that others are told; 0 if there is nothing to doubt. */
  get bits(): number {
    return Atomics.load(this.#words, BITS) & ~NEW;
  }

  /** Whether this node does not count: it has lost its memory, or is unsure of what it has. */
  get isLacking(): boolean {
    return isLackingBy(this.bits);
  }

  /** Whether others are to decide what depends on what is there: this node may know it too late. */
  get isBehind(): boolean {
    return this.bits !== 0;
  }

  /** Whether this node has yet to compare itself with others since it started. */
  get isReturning(): boolean {
    return this.#has(RETURNING);
  }

  /** Whether this node has just started, and may not know yet who lives. */
  get isNew(): boolean {
    return this.#has(NEW);
  }

  /** Whether this node has lost its memory, and may lack what it had acknowledged. */
  get hasLost(): boolean {
    return this.#has(LOST);
  }

  /** Whether this node may have what was deleted while it was away. */
  get isUnsure(): boolean {
    return this.#has(UNSURE);
  }

  /** It has lost its memory, or has made up for that. */
  setLost(lost: boolean): void {
    this.#mark(LOST, lost);
  }

  /** It was away for too long, or has made up for that. */
  setUnsure(unsure: boolean): void {
    this.#mark(UNSURE, unsure);
  }

  /** It may have missed what others decided, or has made up for that. */
  setBehind(behind: boolean): void {
    this.#mark(behind ? BEHIND : BEHIND | RETURNING, behind);
  }

  /** It starts: others may have gone on without it, and it does not know them yet. */
  start(): void {
    this.#mark(RETURNING | NEW, true);
  }

  /** It knows who lives. */
  settle(): void {
    this.#mark(NEW, false);
  }

  /** The main thread runs, at this Unix time in milliseconds. */
  beat(nowMs: number): void {
    Atomics.store(this.#words, BEAT, nowMs | 0);
  }

  /**
   * Any thread: it is behind if the main thread has not run for long, for then none has. Whether
   * that is so.
   */
  heed(nowMs: number): boolean {
    const beat = Atomics.load(this.#words, BEAT);
    const stoodStill = beat !== 0 && ((nowMs - beat) | 0) > STILL_MS;
    if (stoodStill) this.setBehind(true);
    return stoodStill;
  }

  #has(why: number): boolean {
    return (Atomics.load(this.#words, BITS) & why) !== 0;
  }

  #mark(why: number, holds: boolean): void {
    if (holds) Atomics.or(this.#words, BITS, why);
    else Atomics.and(this.#words, BITS, ~why);
  }
}
