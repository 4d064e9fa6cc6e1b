/**
 * The tier as one thread sees to it: gets values that only the disk has, answers those who asked
 * for them, and puts them back into memory.
 *
 *   execute ─▶ wants ──▶ here ──▶ queue ──▶ read, READS_MAX at once, on threads of libuv
 *                                              │
 *        answer those who asked  ◀─────────────┤
 *        promote: a merge into the inbox ◀─────┘──▶ held requests run again, behind it
 *
 * The thread goes on serving meanwhile. What a read is answered with was settled when it ran: the
 * value of that version, whatever became of the key since. All who want the same value share one
 * read. What can't be read, because its file is gone or damaged, is dropped from memory, if it is
 * still said to lie there, and those who wanted it ask once more: they find a newer place or value,
 * or nothing. Where the process is short of something, such as open files, the value stays, and
 * those who wanted it are refused.
 *
 * Nothing here grows without bound. A party that waits for `MAX_SOUGHT_BYTES` is not executed any
 * further until it has got half of them, and reads what it is answered; with `WAITING_MAX` values
 * waiting in all, nobody is.
 */

import type { Clock } from '../base/clock.js';
import { codeOf } from '../base/errors.js';
import { PlaceFrame } from '../persistence/tier/placeFrame.js';
import type { RecordReader } from '../persistence/tier/recordReader.js';
import { encodeResponse } from '../protocol/answer.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { RequestReader } from '../protocol/requestReader.js';
import { STATUS } from '../protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_VERSION,
  FLAG_WITH_META,
  OP_MERGE,
  RESPONSE_HAS_VALUE,
  RESPONSE_TTL,
  RESPONSE_VERSION,
} from '../protocol/wire.js';
import type { Lane } from '../store/lane.js';
import { takeWants, type Want } from '../store/pendingReads.js';
import { addTo, FIGURE, noteTierRead, type Tally } from './counters.js';
import { MAX_SOUGHT_BYTES } from './limits.js';
import { Party } from './session.js';

/** Reads under way at once; libuv has fewer threads, but they should not run dry. */
const READS_MAX = 16;
/** What a value counts besides its bytes: a party may wait for 256 short ones. */
const VALUE_EXTRA_BYTES = MAX_SOUGHT_BYTES / 256;
/** Values that all may wait for. */
const WAITING_MAX = 8192;
/** Shortages that pass. A value that can't be read for another reason is lost here. */
const PASSING: ReadonlySet<string> = new Set(['EMFILE', 'ENFILE', 'ENOMEM', 'EAGAIN']);
/** The memory of an answer is used again unless it has grown beyond this. */
const KEEP_BYTES = 64 * 1024;

/** What a handler works with. */
export interface TierHandlerDeps {
  readonly reader: Pick<RecordReader, 'read'>;
  readonly clock: Clock;
  readonly tally: Tally;
  /** Grants that include merging. */
  readonly grants: number;
  readonly partyAt: (slot: number) => Party | undefined;
  /** Gives a party a slot. */
  readonly join: (party: Party) => void;
  /** Delivers answers. */
  readonly deliver: (party: Party, responses: Uint8Array) => void;
  /** Takes a frame to be executed. */
  readonly submit: (party: Party, frame: Uint8Array) => void;
  /** Lets a paused party go on. */
  readonly resume: (party: Party) => void;
  /** Lets everybody go on, if nobody could. */
  readonly poke: () => void;
}

/** The node itself, where it puts values back. */
class Porter extends Party {
  override readonly isNode = true;

  constructor(grants: number) {
    super();
    this.grants = grants;
  }

  override deliver(): boolean {
    return false;
  }

  override ease(): void {
    // Nobody waits for what it is answered.
  }

  override overflow(): void {
    // It never has more than the handler has reads.
  }
}

/** One value that is being got, and who wants it. */
interface Retrieval {
  readonly name: string;
  readonly want: Want;
  readonly key: Uint8Array;
  readonly seekers: { readonly party: Party; readonly want: Want }[];
}

/** One thread's; see the top of this file. */
export class TierHandler {
  readonly #deps: TierHandlerDeps;
  readonly #porter: Porter;
  readonly #frame = new PlaceFrame();
  readonly #response = new FrameWriter();
  /** By what they want. */
  #retrievals = new Map<string, Retrieval>();
  #queue: Retrieval[] = [];
  #reading = 0;
  #waiting = 0;

  constructor(deps: TierHandlerDeps) {
    this.#deps = deps;
    this.#porter = new Porter(deps.grants);
    deps.join(this.#porter);
  }

  /** Whether nobody waits. */
  get idle(): boolean {
    return this.#waiting === 0 && this.#reading === 0;
  }

  /** Whether so much is waiting that nothing more is to be executed. */
  get full(): boolean {
    return this.#waiting >= WAITING_MAX;
  }

  /** Whether a party waits for too much to go on. */
  holds(party: Party): boolean {
    return party.soughtBytes > MAX_SOUGHT_BYTES / 2;
  }

  /**
   * Takes what the last `execute` of some lanes wants; before anything is pushed into them. Whether
   * somebody was paused.
   */
  collect(lanes: readonly Lane[]): boolean {
    let paused = false;
    for (const lane of lanes) {
      if (lane.wantCount === 0) continue;
      for (const want of takeWants(lane)) if (this.#take(want)) paused = true;
    }
    return paused;
  }

  #take(want: Want): boolean {
    const party = this.#deps.partyAt(want.connection);
    if (party === undefined) return false;
    this.#seek({ party, want });
    party.soughtBytes += weightOf(want);
    this.#waiting++;
    if (!want.held && party.soughtBytes < MAX_SOUGHT_BYTES) return false;
    party.pause();
    return true;
  }

  #seek(seeker: { readonly party: Party; readonly want: Want }): void {
    const { want } = seeker;
    const key = readRequest(want).key();
    const { file, offset, version } = want;
    const name = `${file}:${offset}:${version}:${Buffer.from(key).toString('latin1')}`;
    const known = this.#retrievals.get(name);
    if (known !== undefined) {
      known.seekers.push(seeker);
      return;
    }
    const retrieval = { name, want, key, seekers: [seeker] };
    this.#retrievals.set(name, retrieval);
    if (this.#reading < READS_MAX) void this.#run(retrieval);
    else this.#queue.push(retrieval);
  }

  async #run(retrieval: Retrieval): Promise<void> {
    const { reader, clock, tally } = this.#deps;
    const { file, offset, version, length } = retrieval.want;
    const sought = { file, offset, version, length, key: retrieval.key };
    this.#reading++;
    const startMs = clock.monotonicMs();
    const found = await reader
      .read(sought, (value) => this.#found(retrieval, value))
      .catch((error) => (PASSING.has(codeOf(error) ?? '') ? false : undefined));
    noteTierRead(tally, (clock.monotonicMs() - startMs) * 1000);
    this.#reading--;
    this.#retrievals.delete(retrieval.name);
    // The tables that a map has outworn each point to the next: once one of them is old, no young
    // collection frees anything that has been in the map since (docs/performance.md).
    if (this.#retrievals.size === 0) this.#retrievals = new Map();
    // Who merges brings a value along, and need not do without because of the one that is there.
    if (found === undefined || (!found && retrieval.seekers.some(isMerge))) this.#lost(retrieval);
    else if (!found) this.#failed(retrieval);
    this.#release(retrieval);
    this.#runNext();
  }

  #runNext(): void {
    const next = this.#queue.shift();
    if (next !== undefined) void this.#run(next);
  }

  /** Answers with a value, and puts it back. */
  #found({ want, key, seekers }: Retrieval, value: Uint8Array): true {
    const { deliver, submit, clock, tally } = this.#deps;
    for (const { party, want: asked } of seekers) {
      if (asked.held || party.slot < 0) continue;
      encodeHit(this.#response, asked, value, clock.nowMs());
      deliver(party, this.#response.frame());
      this.#response.clear(KEEP_BYTES);
    }
    addTo(tally, FIGURE.tierFound, seekers.length);
    if (seekers.every(isPeek)) return true;
    const frame = this.#frame;
    frame.clear();
    frame.promote({ key, version: want.version }, want, value);
    submit(this.#porter, frame.bytes());
    return true;
  }

  /** Drops what can't be read, and lets those who wanted it ask once more. */
  #lost({ want, key, seekers }: Retrieval): void {
    const { submit, tally } = this.#deps;
    addTo(tally, FIGURE.tierLost);
    const frame = this.#frame;
    frame.clear();
    frame.drop({ key, version: want.version }, want);
    submit(this.#porter, frame.bytes());
    for (const { party, want: asked } of seekers) {
      if (!asked.held && party.slot >= 0) submit(party, asked.request);
    }
  }

  /** Refuses those who wanted it; a request that is held has not run, and does not any more. */
  #failed({ seekers }: Retrieval): void {
    const { deliver, tally } = this.#deps;
    addTo(tally, FIGURE.tierFailed);
    for (const { party, want } of seekers) {
      // One that is not in the queue is about to be executed, and will ask again.
      if (party.slot < 0 || (want.held && !party.queue.remove(want.request))) continue;
      const { id, opcode } = readRequest(want);
      encodeResponse(this.#response, { id, opcode, status: STATUS.INTERNAL });
      deliver(party, this.#response.frame());
      this.#response.clear(KEEP_BYTES);
    }
  }

  /** Those who wanted it wait for one value less. */
  #release({ seekers }: Retrieval): void {
    const { resume, poke } = this.#deps;
    const wasFull = this.full;
    for (const { party, want } of seekers) {
      this.#waiting--;
      const wasHeld = this.holds(party);
      party.soughtBytes -= weightOf(want);
      const isEased = wasHeld && !this.holds(party);
      if ((want.held || isEased) && !party.choked) resume(party);
    }
    if (wasFull && !this.full) poke();
  }
}

const weightOf = ({ length }: Want): number => length + VALUE_EXTRA_BYTES;

/** The one request of a want. */
function readRequest(want: Want): RequestReader {
  const request = new RequestReader(want.request);
  request.next();
  return request;
}

/** Whether somebody only looks, for no client: that is no use of the value, it stays on disk. */
function isPeek({ want }: { readonly want: Want }): boolean {
  return !want.held && (readRequest(want).flags & (FLAG_PEEK | FLAG_VERSION)) === FLAG_PEEK;
}

const isMerge = ({ want }: { readonly want: Want }): boolean =>
  readRequest(want).opcode === OP_MERGE;

/** Writes the answer to a read, as the core would have given it. */
function encodeHit(writer: FrameWriter, want: Want, value: Uint8Array, nowMs: number): void {
  const { version, expiryMs, kind } = want;
  const { id, opcode, flags } = readRequest(want);
  const withMeta = (flags & FLAG_WITH_META) !== 0;
  const meta = withMeta ? RESPONSE_VERSION | (expiryMs === 0 ? 0 : RESPONSE_TTL) : 0;
  encodeResponse(writer, {
    id,
    status: STATUS.OK,
    opcode,
    flags: RESPONSE_HAS_VALUE | meta,
    encoding: kind,
    version,
    ttlMs: Math.max(0, expiryMs - nowMs),
    body: value,
  });
}
