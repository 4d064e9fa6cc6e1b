/**
 * Reads the pages of a walk in order, with several under way. A page's cursor comes with the page
 * before it, so the reader chooses cursors itself. They are positions in a random order,
 * and the pages so far tell which range of positions fills half a page. If a range has more than a
 * page all the same, its rest is read when its turn comes.
 *
 *   returned ─┤ range │ range │ range ├─ not requested
 *
 * A request without an end gets a whole page, and none can follow before that has come. It is used
 * for the first page, the last one of an arena, and while the window has room for only one.
 */
import { invariant } from '../../base/invariant.js';
import { ARENA_CURSORS, fromStoreCursor } from '../../base/numericCursor.js';
import type { Task } from '../../base/task.js';
import type { SendRequest } from '../../pipeline/scan.js';
import {
  readWalkPage,
  type Selection,
  type WalkOutput,
  type WalkPage,
} from '../../pipeline/walk.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { TransferWindow } from './transferWindow.js';

export interface ReadPage extends WalkPage {
  readonly kind: WalkOutput['kind'];
  readonly buffer: FrameWriter;
}

interface PageRequest {
  readonly cursor: bigint;
  readonly end: bigint | undefined;
  readonly output: WalkOutput;
  readonly buffer: FrameWriter;
  readonly response: Task<WalkPage>;
}

export interface PageReaderOptions {
  readonly selection: Selection;
  readonly cursor: bigint;
  /** Asked for each request, so a change applies after the pages that are under way. */
  readonly output: () => WalkOutput;
}

/** The rest of a range costs a round trip, so few must have one, even at eight records a page. */
const RANGE_FILL = 1 / 2;
/** A page counts as this much in the window. */
export const RANGE_BYTES = 96 * 1024;
/** The weight that the earlier pages keep in a `Density` with each new one. */
const DECAY = 7 / 8;

/** Recent pages have covered so many positions, and add up to so many full pages. */
interface Density {
  readonly positions: number;
  readonly fill: number;
}

const positionOf = (cursor: bigint): number => fromStoreCursor(cursor) % ARENA_CURSORS;

export class PageReader {
  /** The size of the values that the caller fetches for a page, which count in the window too. */
  valueBytes = 0;
  readonly #send: SendRequest;
  readonly #window: TransferWindow;
  readonly #options: PageReaderOptions;
  /** Each begins at the end of the one before it. */
  readonly #requests: PageRequest[] = [];
  readonly #densities = new Map<WalkOutput['kind'], Density>();
  readonly #spareBuffers: FrameWriter[] = [];
  /** The first cursor after the requests. Undefined after one without an end, and the last page. */
  #unrequested: bigint | undefined;

  constructor(send: SendRequest, window: TransferWindow, options: PageReaderOptions) {
    this.#send = send;
    this.#window = window;
    this.#options = options;
    this.#unrequested = options.cursor;
  }

  /** The number of pages that the window has room for. */
  get depth(): number {
    return Math.max(1, Math.floor(this.#window.bytes / (RANGE_BYTES + this.valueBytes)));
  }

  /** Must not be called after the last page. Is interrupted if a request keeps failing. */
  *next(): Task<ReadPage> {
    this.#requestMore();
    invariant(this.#requests.length > 0, 'no page is read after the last');
    const { cursor, end, output, buffer, response } = this.#requests.shift() as PageRequest;
    const page = yield* response;
    const { positions, fill } = this.#densities.get(output.kind) ?? { positions: 0, fill: 0 };
    const covered = (positionOf(page.cursor) || ARENA_CURSORS) - positionOf(cursor);
    this.#densities.set(output.kind, {
      positions: DECAY * positions + covered,
      fill: DECAY * fill + page.fill,
    });
    if (end === undefined) this.#unrequested = page.cursor === 0n ? undefined : page.cursor;
    else if (page.cursor !== end) this.#requests.unshift(this.#request(page.cursor, end, output));
    // The store builds further pages while the caller works on this one.
    this.#requestMore();
    return { ...page, kind: output.kind, buffer };
  }

  /** Reuses the memory of a page. A new buffer for each would keep the garbage collector busy. */
  release({ buffer }: ReadPage): void {
    this.#spareBuffers.push(buffer);
  }

  #requestMore(): void {
    while (this.#unrequested !== undefined && this.#requests.length < this.depth) {
      const cursor = this.#unrequested;
      const output = this.#options.output();
      this.#unrequested = this.depth > 1 ? this.#endOfRange(cursor, output) : undefined;
      this.#requests.push(this.#request(cursor, this.#unrequested, output));
    }
  }

  #endOfRange(cursor: bigint, { kind }: WalkOutput): bigint | undefined {
    const density = this.#densities.get(kind);
    if (density === undefined) return undefined;
    const positions = Math.ceil((RANGE_FILL * density.positions) / density.fill);
    const isWithinArena = positions > 0 && positionOf(cursor) + positions < ARENA_CURSORS;
    return isWithinArena ? cursor + BigInt(positions) : undefined;
  }

  #request(cursor: bigint, end: bigint | undefined, output: WalkOutput): PageRequest {
    const buffer = this.#spareBuffers.pop() ?? new FrameWriter(0);
    const selection = { ...this.#options.selection, end };
    const read = readWalkPage(this.#send, selection, output, cursor, buffer);
    return { cursor, end, output, buffer, response: this.#window.start(read, RANGE_BYTES) };
  }
}
