/**
 * Mutation fuzzer for the core's frame parser. Frames are derived from a corpus by truncation, bit
 * flips, repetition and splicing; a frame that produces a new response pattern joins the corpus.
 *
 * An independent parser predicts the response ids and whether the connection must be closed. A
 * valid frame from another connection in the same `execute` call must be served normally.
 */
import { type Random, seededRandom } from '../../../src/base/random.js';
import { TYPE_LIST, TYPE_SORTED_SET } from '../../../src/protocol/wire.js';
import { pack } from '../../support/collections.js';
import { editRecord } from '../../support/elements.js';
import { ALL_PERMISSIONS, type Message, MIB, Rig, START_MS } from '../../support/rig.js';
import {
  CLOSE_MALFORMED,
  concat,
  decodeResponses,
  encodeFrame,
  encodeRequest,
  FLAG,
  OP,
  REQUEST_HEADER_BYTES,
  type Request,
  type Response,
  STATUS,
} from '../../support/wire.js';

const FRAME_BYTES_MAX = 100_000;
const KNOWN_STATUSES = new Set<number>(Object.values(STATUS));

const LIST = { op: OP.MERGE, key: 'list', encoding: TYPE_LIST, version: 1n };
const RECORD = { ...LIST, version: 2n, flags: FLAG.EDIT_RECORD };

/** Initial corpus: every command, with every optional field. */
const SEEDS: readonly Request[] = [
  { op: OP.PING, value: 'ping' },
  { op: OP.GET, key: 'key' },
  { op: OP.GET, key: 'key', flags: FLAG.WITH_META | FLAG.NO_VALUE },
  { op: OP.SET, key: 'key', value: 'value', encoding: 1 },
  { op: OP.SET, key: 'key', value: 'v', ttlMs: 1000, flags: FLAG.WITH_META | FLAG.RETURN_OLD },
  { op: OP.SET, key: 'key', value: 'v', version: 5n, flags: FLAG.IF_PRESENT },
  { op: OP.SET, key: 'key', value: 'v', expiryMs: START_MS + 500, flags: FLAG.IF_ABSENT },
  { op: OP.SET, key: 'k'.repeat(300), value: 'v'.repeat(3000), flags: FLAG.KEEP_TTL },
  { op: OP.SET, key: 'large', value: 'l'.repeat(20_000) },
  { op: OP.DELETE, key: 'key', version: 7n, flags: FLAG.RETURN_OLD | FLAG.WITH_META },
  { op: OP.TOUCH, key: 'key', ttlMs: 99 },
  { op: OP.TOUCH, key: 'large', expiryMs: START_MS + 2000, flags: FLAG.WITH_META },
  { op: OP.INCR, key: 'n', delta: -3n, initial: 10n, ttlMs: 10, flags: FLAG.WITH_META },
  { op: OP.INCR, key: 'key', flags: FLAG.IF_PRESENT },
  { op: OP.MERGE, key: 'm', value: 'merged', version: (BigInt(START_MS) << 22n) + 9n },
  { op: OP.MERGE, key: 'm', version: BigInt(START_MS) << 22n, flags: FLAG.TOMBSTONE },
  { ...LIST, value: pack(TYPE_LIST, new Array(6).fill({ member: new Uint8Array(900) })) },
  // A push, a drop and a replacement.
  { ...RECORD, value: editRecord(1n, [4, 1, 65, 7, 1, 0, 0, 0, 8, 0, 0, 0, 0, 1, 66]) },
  {
    ...RECORD,
    encoding: TYPE_SORTED_SET,
    value: editRecord(1n, [1, 8, ...Array(8).fill(0), 2, 0]),
  },
  { op: OP.MERGE, key: 'z', encoding: TYPE_SORTED_SET, value: '\0\0\0\0', version: 2n ** 63n },
  { op: OP.SCAN },
  { op: OP.SCAN, key: 'k', cursor: 70_000n, limit: 7 },
  { op: OP.CLEAR },
  { op: OP.HELLO, key: 'me', value: '\u0001\u0000\u0000\u0000' },
  { op: 0x20, key: 'key' },
  { op: 0xff },
  { op: OP.GET, key: 'key', namespace: 3, level: 1, deadlineMs: 5 },
];

interface Expected {
  ids: number[];
  closeCode: number;
}

/** The number of optional fields: one for each of the low eight flag bits that is set. */
function fieldCount(flags: number): number {
  let count = 0;
  for (let bit = 0; bit < 8; bit++) count += (flags >> bit) & 1;
  return count;
}

/** Reference parser: the expected response ids and close code of a frame. */
function readFrame(bytes: Uint8Array): Expected {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const ids: number[] = [];
  let at = 0;
  while (at < bytes.length) {
    const remaining = bytes.length - at;
    if (remaining >= 8) ids.push(view.getUint32(at + 4, true));
    const size = remaining >= REQUEST_HEADER_BYTES ? view.getUint32(at, true) : 0;
    if (size < REQUEST_HEADER_BYTES || size > remaining) return { ids, closeCode: CLOSE_MALFORMED };
    const fields = fieldCount(view.getUint16(at + 12, true) & 0xff);
    const parts = REQUEST_HEADER_BYTES + fields * 8 + view.getUint16(at + 14, true);
    if (parts > size) return { ids, closeCode: CLOSE_MALFORMED };
    at += size;
  }
  return { ids, closeCode: 0 };
}

const EDGES = [
  0,
  1,
  7,
  8,
  19,
  20,
  21,
  127,
  128,
  255,
  256,
  65_535,
  2 ** 31 - 1,
  2 ** 31,
  2 ** 32 - 1,
];

class Mutator {
  readonly #random: Random;
  readonly #corpus: Uint8Array[];

  constructor(random: Random, corpus: Uint8Array[]) {
    this.#random = random;
    this.#corpus = corpus;
  }

  #pick(): Uint8Array {
    return this.#corpus[this.#random.below(this.#corpus.length)] as Uint8Array;
  }

  /** Returns a mutated frame. */
  make(): Uint8Array {
    let bytes = Uint8Array.from(this.#pick());
    for (let rounds = 1 + this.#random.below(4); rounds > 0; rounds--) bytes = this.#mutate(bytes);
    return bytes.subarray(0, FRAME_BYTES_MAX);
  }

  #mutate(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
    const random = this.#random;
    const at = random.below(bytes.length + 1);
    switch (random.below(8)) {
      case 0:
        return bytes.slice(0, at);
      case 1:
        return Uint8Array.from(concat([bytes, this.#pick()]));
      case 2:
        return Uint8Array.from(concat([bytes.subarray(0, at), this.#pick().subarray(at)]));
      case 3:
        return Uint8Array.from(concat([bytes.subarray(0, at), random.bytes(random.below(9))]));
      case 4:
        return Uint8Array.from(concat([bytes, bytes.subarray(at)]));
      case 5:
        return this.#writeBoundary(bytes);
      default:
        return this.#flip(bytes);
    }
  }

  #flip(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
    if (bytes.length === 0) return bytes;
    const header = Math.min(bytes.length, this.#random.below(2) === 0 ? 28 : bytes.length);
    const at = this.#random.below(header);
    bytes[at] = (bytes[at] ?? 0) ^ (1 << this.#random.below(8));
    return bytes;
  }

  /** Writes a boundary value, usually over a size or length field. */
  #writeBoundary(bytes: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
    if (bytes.length < 28) return bytes;
    const offsets = [0, 8, 12, 14, 16, 18, 20, this.#random.below(bytes.length - 4)];
    const at = offsets[this.#random.below(offsets.length)] as number;
    const edge = EDGES[this.#random.below(EDGES.length)] as number;
    new DataView(bytes.buffer).setUint32(at, edge, true);
    return bytes;
  }
}

const SENTINEL = encodeFrame([{ op: OP.PING, id: 4242, value: 'still here' }]);

/** Sends a fuzzed frame followed by a valid frame from another connection. */
function send(rig: Rig, frame: Uint8Array): { responses: Response[]; closeCode: number } {
  const arrivalMs = rig.nowMs;
  if (!rig.lane.push(1, ALL_PERMISSIONS, arrivalMs, frame))
    throw new Error('the frame does not fit into the inbox');
  const messages: Message[] = [];
  if (!rig.lane.push(2, ALL_PERMISSIONS, arrivalMs, SENTINEL)) {
    // A command that spans all arenas blocks further pushes until it completes.
    if (rig.store.arenas.length === 1) throw new Error('the sentinel frame was rejected');
    messages.push(...rig.drain());
    if (!rig.lane.push(2, ALL_PERMISSIONS, arrivalMs, SENTINEL))
      throw new Error('the sentinel frame was rejected after draining');
  }
  messages.push(...rig.drain());
  const other = messages.filter((message) => message.connection === 2);
  const [pong] = other.flatMap((message) => decodeResponses(message.bytes));
  if (pong?.id !== 4242 || pong.status !== STATUS.OK || other.some((m) => m.closeCode !== 0)) {
    throw new Error('the next connection is not served');
  }
  const own = messages.filter((message) => message.connection === 1);
  if (own.length + other.length !== messages.length)
    throw new Error('message for an unknown connection');
  return {
    responses: own.flatMap((message) => decodeResponses(message.bytes)),
    closeCode: own.reduce((code, message) => code || message.closeCode, 0),
  };
}

/** Whether both lists contain the same numbers, in any order. */
function isSameSet(a: readonly number[], b: readonly number[]): boolean {
  const sorted = (all: readonly number[]): string => [...all].sort((x, y) => x - y).join();
  return sorted(a) === sorted(b);
}

/** Checks the responses to one fuzzed frame and returns their signature. */
function checkFrame(rig: Rig, frame: Uint8Array): string {
  const expected = readFrame(frame);
  const { responses, closeCode } = send(rig, frame);
  if (closeCode !== expected.closeCode) {
    throw new Error(`closed with ${closeCode} instead of ${expected.closeCode}`);
  }
  const ids = responses.map((response) => response.id);
  // Responses from different arenas may be reordered.
  const isSingleArena = rig.store.arenas.length === 1;
  if (isSingleArena ? ids.join() !== expected.ids.join() : !isSameSet(ids, expected.ids)) {
    throw new Error(`response ids ${ids.join()} instead of ${expected.ids.join()}`);
  }
  for (const response of responses) {
    if (!KNOWN_STATUSES.has(response.status)) throw new Error(`unknown status ${response.status}`);
    if (response.status === STATUS.INTERNAL) throw new Error('the core returned INTERNAL');
  }
  return responses.map((a) => `${a.op}/${a.status}/${a.flags}`).join() + closeCode;
}

export interface FuzzResult {
  frames: number;
  kinds: number;
}

/** Fuzzes for `durationMs`. On a failure, throws an error that contains the frame in hex. */
export function fuzz(
  build: 'debug' | 'release',
  seed: number,
  durationMs: number,
  arenas = 1,
  framesMin = 0,
): FuzzResult {
  const random = seededRandom(seed);
  const corpus = SEEDS.map((request, id) => encodeRequest({ ...request, id }));
  const mutator = new Mutator(random, corpus);
  const kinds = new Set<string>();
  const startMs = performance.now();
  let rig = open(build, arenas);
  let frames = 0;
  while (frames < framesMin || performance.now() - startMs < durationMs) {
    if (frames % 20_000 === 19_999) rig = open(build, arenas);
    rig.nowMs += random.below(10);
    const frame = mutator.make();
    try {
      const kind = checkFrame(rig, frame);
      if (!kinds.has(kind) && kinds.size < 5000) corpus.push(frame);
      kinds.add(kind);
    } catch (cause) {
      const hex = Buffer.from(frame).toString('hex');
      throw new Error(`seed ${seed}, frame ${frames}: ${hex}`, { cause });
    }
    frames++;
  }
  return { frames, kinds: kinds.size };
}

function open(build: 'debug' | 'release', arenas: number): Rig {
  const memoryBytes = arenas * MIB;
  return new Rig({ build, arenas, memoryBytes, segmentBytes: 4096, maxValueBytes: 65_536 });
}
