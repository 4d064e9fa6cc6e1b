/**
 * Fingerprints the happens-before order of a run's conflicting accesses, independent of their
 * interleaving. Two schedules with the same fingerprint reach the same memory and stacks, so only
 * one needs to be checked (Musuvathi and Qadeer, "Iterative context bounding", PLDI'07).
 *
 * Each lane has a running hash. Every access mixes in the hash of the last write to the byte, and a
 * write also mixes in the reads since then.
 */
import { ByteMap } from './byteMap.js';

function scramble(hash: number): number {
  let word = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  word = Math.imul(word ^ (word >>> 13), 0xc2b2ae35);
  return word ^ (word >>> 16);
}

const low = (hash: number, word: number): number => scramble(Math.imul(hash, 31) + word);
const high = (hash: number, word: number): number => scramble(Math.imul(hash, 37) ^ ~word);

/** Keeps two 32-bit hashes per lane and per location, to get 53-bit fingerprints. */
export class Trace {
  readonly #lanes: Int32Array;
  readonly #events: Int32Array;
  /** Maps an address to the index of its hashes. `#end` is the next free index. */
  readonly #index: ByteMap;
  #end = 0;
  #writes = new Int32Array(1024);
  #reads = new Int32Array(1024);

  constructor(lanes: number, memoryBytes: number) {
    this.#index = new ByteMap(memoryBytes);
    this.#lanes = new Int32Array(2 * lanes);
    this.#events = new Int32Array(2 * lanes);
  }

  reset(): void {
    this.#lanes.fill(0);
    this.#events.fill(0);
    this.#index.clear();
    this.#end = 0;
  }

  #locationAt(address: number): number {
    const known = this.#index.get(address);
    if (known >= 0) return known;
    const at = this.#end;
    this.#end += 2;
    if (at === this.#writes.length) this.#grow();
    this.#writes[at] = this.#writes[at + 1] = this.#reads[at] = this.#reads[at + 1] = 0;
    this.#index.set(address, at);
    return at;
  }

  #grow(): void {
    const grown = [this.#writes, this.#reads].map((hashes) => {
      const twice = new Int32Array(2 * hashes.length);
      twice.set(hashes);
      return twice;
    });
    [this.#writes, this.#reads] = grown as [Int32Array<ArrayBuffer>, Int32Array<ArrayBuffer>];
  }

  /** Mixes in an event that is not a memory access: the start of a call, or a lane's death. */
  recordEvent(lane: number, word: number): void {
    const events = this.#events;
    events[2 * lane] = low(events[2 * lane] as number, word);
    events[2 * lane + 1] = high(events[2 * lane + 1] as number, word);
  }

  /** Mixes in an access that executes now. */
  access(lane: number, address: number, bytes: number, writes: boolean): void {
    for (let at = address; at < address + bytes; at++) this.#touch(lane, at, writes);
  }

  #touch(lane: number, location: number, writes: boolean): void {
    const at = this.#locationAt(location);
    const own = 2 * lane;
    const lanes = this.#lanes;
    let a = low(lanes[own] as number, location);
    let b = high(lanes[own + 1] as number, location);
    a = low(a, this.#writes[at] as number);
    b = high(b, this.#writes[at + 1] as number);
    if (writes) {
      a = low(a, this.#reads[at] as number);
      b = high(b, this.#reads[at + 1] as number);
      this.#writes[at] = a;
      this.#writes[at + 1] = b;
      this.#reads[at] = this.#reads[at + 1] = 0;
    } else {
      // Reads between two writes commute, so their hashes are summed.
      this.#reads[at] = ((this.#reads[at] as number) + scramble(a)) | 0;
      this.#reads[at + 1] = ((this.#reads[at + 1] as number) + scramble(b)) | 0;
    }
    lanes[own] = a;
    lanes[own + 1] = b;
  }

  /** The fingerprint of the access order. */
  get order(): number {
    return fingerprint(this.#lanes);
  }

  /** The fingerprint of the access order and of the recorded events. */
  get full(): number {
    return fingerprint(this.#lanes, this.#events);
  }
}

function fingerprint(...hashes: Int32Array[]): number {
  let a = 1;
  let b = 2;
  for (const all of hashes) {
    for (let at = 0; at < all.length; at += 2) {
      a = low(a, all[at] as number);
      b = high(b, all[at + 1] as number);
    }
  }
  return (a >>> 0) * 2 ** 21 + (b >>> 11);
}
