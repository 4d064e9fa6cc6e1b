/**
 * Walks over the keys of a local or remote store (`assembly/commands/walk.ts`). The core selects
 * the keys, and turns each page into a frame of requests for another store.
 */
import { ALL_DATABASES } from '../base/databases.js';
import { FieldWriter } from '../base/fields.js';
import { interrupt, suspend, type Task } from '../base/task.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { requestFrame } from '../protocol/request.js';
import type { RequestReader } from '../protocol/requestReader.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import * as wire from '../protocol/wire.js';
import type { SendRequest } from './scan.js';

/** How keys map to partitions. */
export interface Partitioning {
  /** The mask of the unsharded databases. */
  readonly unsharded: number;
  /** The first key of each range; empty for routing slots. */
  readonly ranges: readonly Uint8Array[];
}

/** Selects the items and tombstones that meet all conditions. */
export interface Selection extends Partial<Partitioning> {
  /** A mask of databases. */
  readonly databases?: number;
  /** Divides each partition into 2^n leaves, by a hash of the key. */
  readonly leafBits?: number;
  /** A bit for each leaf; see `bitMask`. */
  readonly mask?: Uint8Array;
  /** A result of the walked store's `takeCheckpoint`. */
  readonly changedSince?: number | undefined;
  /** Selects the keys in use, and adds a read notice behind the request for each. */
  readonly isInUseOnly?: boolean;
  /** Selects the keys before this cursor, which must be in the arena of the request's cursor. */
  readonly end?: bigint | undefined;
}

export interface WalkOutput {
  /** Large values and those on disk are offered even in a page of records. */
  readonly kind: 'offers' | 'records' | 'digests' | 'puts';
  /** Records from this version on are offered instead. In digests, they count as recent. */
  readonly version?: bigint | undefined;
}

export interface WalkPage {
  /** Of the next page; 0 on the last one. */
  readonly cursor: bigint;
  /** The items that the store has loaded, selected or not. */
  readonly examinedKeys: number;
  /** Its largest share of any limit of a page; about 1 if that has ended it. */
  readonly fill: number;
  /** Requests whose ids are their positions. It may be empty. */
  readonly frame: Uint8Array;
}

export const OFFERS: WalkOutput = { kind: 'offers' };
export const RECORDS: WalkOutput = { kind: 'records' };
const OUTPUTS = {
  offers: wire.WALK_OFFERS,
  records: wire.WALK_RECORDS,
  digests: wire.WALK_DIGESTS,
  puts: wire.WALK_PUTS,
};
/** Less than a millisecond of work. */
const PAGE_KEYS = 4096;
export const PAGE_HEADER_BYTES = 8;
const FILL_AT = 4;
const MAX_ATTEMPTS = 3;
/** In an offer, it follows the version. */
export const FINGERPRINT_AT = wire.REQUEST_HEADER_BYTES + wire.FIELD_BYTES;

/** Whether the current record or offer stands for a value, and not for a tombstone. */
export function hasValue({ opcode, flags, view, at }: RequestReader): boolean {
  if (opcode === wire.OP_MERGE) return (flags & wire.FLAG_TOMBSTONE) === 0;
  return view.getInt32(at + FINGERPRINT_AT) !== 0;
}

export function bitMask(bits: number, isSet: (bit: number) => boolean): Uint8Array {
  const mask = new Uint8Array(Math.ceil(bits / 8));
  for (let bit = 0; bit < bits; bit++) if (isSet(bit)) setBit(mask, bit);
  return mask;
}

export function setBit(mask: Uint8Array, bit: number): void {
  mask[bit >> 3] = (mask[bit >> 3] as number) | (1 << (bit & 7));
}

/** A selection without a mask has all bits. */
export function hasBit(mask: Uint8Array | undefined, bit: number): boolean {
  return mask === undefined || ((mask[bit >> 3] ?? 0) & (1 << (bit & 7))) !== 0;
}

export function selectsNothing({ mask, databases }: Selection): boolean {
  return databases === 0 || mask?.every((bits) => bits === 0) === true;
}

export function walkRequest(selection: Selection, output: WalkOutput, cursor: bigint): Uint8Array {
  const { ranges = [], mask = new Uint8Array(0) } = selection;
  const writer = new FieldWriter();
  writer.u8(OUTPUTS[output.kind]);
  writer.u8(selection.isInUseOnly ? 1 : 0);
  writer.u16(selection.databases ?? ALL_DATABASES);
  writer.u16(selection.unsharded ?? 0);
  writer.u16(ranges.length);
  writer.u32(selection.changedSince ?? 0);
  writer.u16(mask.length);
  writer.u16(selection.leafBits ?? 0);
  writer.u64(output.version ?? wire.MAX_U64);
  writer.u32(Number(BigInt.asUintN(32, selection.end ?? 0n)));
  writer.raw(mask);
  let end = 0;
  for (const from of ranges) {
    end += from.length;
    writer.u32(end);
  }
  for (const from of ranges) writer.raw(from);
  const flags = wire.FLAG_PEEK | wire.FLAG_CURSOR | wire.FLAG_LIMIT;
  const value = writer.view();
  return requestFrame({ id: 0, opcode: wire.OP_SCAN, flags, cursor, limit: PAGE_KEYS, value });
}

/** Returns undefined after a failure. The response is valid until the task waits again. */
export function ask(send: SendRequest, request: Uint8Array): Task<ResponseReader | undefined> {
  return suspend((resume) => send(request, resume));
}

/** Returns a copy of the page in `buffer`, or undefined if the response is a failure. */
export function decodeWalkPage(
  response: ResponseReader | undefined,
  buffer = new FrameWriter(0),
): WalkPage | undefined {
  const cursor = response?.cursor();
  if (response?.status !== STATUS.OK || cursor === undefined) return undefined;
  const { bytes, view, bodyAt, bodyEnd } = response;
  if (bodyEnd - bodyAt < PAGE_HEADER_BYTES) return undefined;
  buffer.clear();
  buffer.data(bytes.subarray(bodyAt + PAGE_HEADER_BYTES, bodyEnd));
  const examinedKeys = view.getUint32(bodyAt, true);
  const fill = view.getFloat32(bodyAt + FILL_AT, true);
  return { cursor, examinedKeys, fill, frame: buffer.frame() };
}

/** Reads the page at `cursor`, which is 0 at first. Is interrupted if that keeps failing. */
export function* readWalkPage(
  send: SendRequest,
  selection: Selection,
  output: WalkOutput,
  cursor: bigint,
  buffer?: FrameWriter,
): Task<WalkPage> {
  const request = walkRequest(selection, output, cursor);
  for (let attempts = 0; attempts < MAX_ATTEMPTS; attempts++) {
    const page = decodeWalkPage(yield* ask(send, request), buffer);
    if (page !== undefined) return page;
  }
  return interrupt();
}

/** Passes each page of a whole walk to `onPage`, which may interrupt it. */
export function* walk(
  send: SendRequest,
  selection: Selection,
  output: WalkOutput,
  onPage: (page: WalkPage) => Task,
  from = 0n,
): Task {
  if (selectsNothing(selection)) return;
  let cursor = from;
  do {
    const page = yield* readWalkPage(send, selection, output, cursor);
    yield* onPage(page);
    cursor = page.cursor;
  } while (cursor !== 0n);
}
