/**
 * The keys of a connection's unanswered commands, of which the slow log names the costliest. A
 * command that can be slow by itself is always kept, because it may be answered alone. A cheap one
 * is kept only if it is larger than the last, by powers of two, so that few keys are copied.
 */
import { copyInto } from '../../base/byteRanges.js';
import {
  SAMPLED_KEY_BYTES,
  type SampledKey,
  sampledName,
} from '../../pipeline/monitoring/sampledKey.js';

/** Beyond so many, every command is treated like a cheap one. */
const MAX_CANDIDATES = 1024;
const NO_BYTES = new Uint8Array(0);

class Candidate {
  /** The place of its reply among those of the connection. */
  place = 0;
  cost = 0;
  next: Candidate | undefined;
  #database = 0;
  #key = NO_BYTES;
  #keyBytes = 0;

  get key(): SampledKey | undefined {
    if (this.#keyBytes === 0) return undefined;
    return sampledName(this.#database, this.#key.subarray(0, this.#keyBytes));
  }

  keepKey(database: number, bytes: Uint8Array, at: number, end: number): void {
    const length = Math.min(end - at, SAMPLED_KEY_BYTES);
    if (length > this.#key.length) this.#key = new Uint8Array(length);
    this.#database = database;
    this.#keyBytes = copyInto(this.#key, 0, bytes, at, at + length);
  }
}

/** A queue. An array would call into the runtime whenever it became empty. */
class CandidateList {
  length = 0;
  first: Candidate | undefined;
  last: Candidate | undefined;

  push(candidate: Candidate): void {
    if (this.length++ === 0) this.first = candidate;
    else (this.last as Candidate).next = candidate;
    this.last = candidate;
  }

  /** The queue must not be empty. */
  shift(): Candidate {
    const candidate = this.first as Candidate;
    this.first = candidate.next;
    this.length--;
    candidate.next = undefined;
    return candidate;
  }
}

/** Shared by the thread's connections, so that a command allocates nothing. */
const unused = new CandidateList();

export class SlowCandidates {
  /** In the order of their places. */
  readonly #placed = new CandidateList();
  /** The latest command until it reserves its reply, or the costliest of an open transaction. */
  #unplaced: Candidate | undefined;

  /** Returns a candidate if a command of this size is one. Its `keepKey` must then follow. */
  offer(isCheap: boolean, bytes: number): Candidate | undefined {
    const cost = (isCheap ? 33 : 66) - Math.clz32(bytes);
    const { length, last } = this.#placed;
    const competes = length >= (isCheap ? 1 : MAX_CANDIDATES);
    const rival = this.#unplaced ?? (competes ? last : undefined);
    if (rival !== undefined && cost <= rival.cost) return undefined;
    this.#unplaced ??= unused.length > 0 ? unused.shift() : new Candidate();
    this.#unplaced.cost = cost;
    return this.#unplaced;
  }

  placeAt(place: number): void {
    if (this.#unplaced === undefined) return;
    this.#unplaced.place = place;
    this.#placed.push(this.#unplaced);
    this.#unplaced = undefined;
  }

  dropUnplaced(): void {
    this.#unplaced = undefined;
  }

  dropBefore(end: number): void {
    const placed = this.#placed;
    while (placed.first !== undefined && placed.first.place < end) {
      const candidate = placed.shift();
      if (unused.length < MAX_CANDIDATES) unused.push(candidate);
    }
  }

  costliest(isSlow: (place: number) => boolean): Candidate | undefined {
    let found: Candidate | undefined;
    for (let it = this.#placed.first; it !== undefined; it = it.next)
      if (it.cost > (found?.cost ?? 0) && isSlow(it.place)) found = it;
    return found;
  }
}
