/**
 * The values of ELEMENTS and EDIT, with which tests drive the core's trees directly, and the bodies
 * of their responses. See `assembly/commands/elements.ts`.
 */
import { u32At } from '../../src/protocol/bytes.js';
import { ProtocolError } from '../../src/protocol/errors.js';
import { FrameWriter } from '../../src/protocol/frameWriter.js';
import * as wire from '../../src/protocol/wire.js';

/** An element of a collection. That of a list has only `member`. */
export interface Element {
  /** In a hash, the field. */
  readonly member: Uint8Array;
  /** Only in a hash. */
  readonly value?: Uint8Array;
  /** Only in a sorted set. */
  readonly score?: number;
}

export type Query =
  | { readonly kind: 'count' }
  /** `rank` also gives the member's rank as the result. */
  | { readonly kind: 'find' | 'rank'; readonly member: Uint8Array }
  /** A negative `start` counts from the end. The result is the rank of the first element. */
  | { readonly kind: 'range'; readonly start: number; readonly limit: number }
  /** The result is the number of elements before this score and member. */
  | { readonly kind: 'below'; readonly score: number; readonly member?: Uint8Array }
  /** The result is the number of elements with at most this score. */
  | { readonly kind: 'upTo'; readonly score: number }
  /** The result is the next cursor, or 0 after the last page. */
  | { readonly kind: 'scan'; readonly cursor: number; readonly limit: number };

export type Operation =
  /** The score of an `increment` is the amount to add. */
  | ({ readonly kind: 'put' | 'increment' | 'pushLeft' | 'pushRight' } & Element)
  | { readonly kind: 'remove'; readonly member: Uint8Array }
  | { readonly kind: 'dropLeft' | 'dropRight'; readonly count: number }
  /** A negative `index` counts from the end. */
  | { readonly kind: 'set'; readonly index: number; readonly member: Uint8Array };

/** The body of a response to ELEMENTS. */
export interface ElementsResult {
  /** The elements of the whole collection; a field and its value are one. */
  readonly count: number;
  /** The length of the whole value. */
  readonly length: number;
  /** See `Query`. */
  readonly result: number;
  /** A `FORM_…` constant. */
  readonly form: number;
  /** A view of the returned elements as a packed value or, for `TYPE_ANY`, of a small value. */
  readonly packed: Uint8Array;
}

/** The body of a response to EDIT, which describes the collection after it. */
export interface EditResult extends Omit<ElementsResult, 'result'> {
  readonly added: number;
  readonly removed: number;
}

const QUERY_CODES: Readonly<Record<Query['kind'], number>> = {
  count: wire.QUERY_COUNT,
  find: wire.QUERY_FIND,
  rank: wire.QUERY_RANK,
  range: wire.QUERY_RANGE,
  below: wire.QUERY_BELOW,
  upTo: wire.QUERY_UP_TO,
  scan: wire.QUERY_SCAN,
};

const OPERATION_CODES: Readonly<Record<Operation['kind'], number>> = {
  put: wire.EDIT_PUT,
  remove: wire.EDIT_REMOVE,
  increment: wire.EDIT_INCREMENT,
  pushLeft: wire.EDIT_PUSH_LEFT,
  pushRight: wire.EDIT_PUSH_RIGHT,
  dropLeft: wire.EDIT_DROP_LEFT,
  dropRight: wire.EDIT_DROP_RIGHT,
  set: wire.EDIT_SET,
};

const SCORE_BYTES = 8;
/** V8 keeps a typed array of this size on its heap, which is much faster to allocate. */
const INITIAL_BYTES = 64;

function writeString(writer: FrameWriter, bytes: Uint8Array, score?: number): void {
  writer.varint(bytes.length + (score === undefined ? 0 : SCORE_BYTES));
  if (score !== undefined) writer.f64(score);
  writer.data(bytes);
}

/** Appends an element in packed form. */
export function writeElement(writer: FrameWriter, { member, value, score }: Element): void {
  writeString(writer, member, score);
  if (value !== undefined) writeString(writer, value);
}

/** Appends the value of an ELEMENTS request. `start` must fit an i32, and `limit` a u32. */
function writeQuery(writer: FrameWriter, query: Query): void {
  writer.u8(QUERY_CODES[query.kind]);
  if ('score' in query) writer.f64(query.score);
  if ('member' in query && query.member !== undefined) writer.data(query.member);
  if (query.kind === 'range') writer.u32(query.start);
  if (query.kind === 'scan') writer.u64(query.cursor);
  if ('limit' in query) writer.u32(query.limit);
}

/** Appends one operation to the value of an EDIT request. Its numbers must fit 32 bits. */
function writeOperation(writer: FrameWriter, operation: Operation): void {
  writer.u8(OPERATION_CODES[operation.kind]);
  if ('count' in operation) writer.u32(operation.count);
  else {
    if (operation.kind === 'set') writer.u32(operation.index);
    if (operation.kind === 'remove') writeString(writer, operation.member);
    else writeElement(writer, operation);
  }
}

export function encodeQuery(query: Query): Uint8Array {
  const writer = new FrameWriter(INITIAL_BYTES);
  writeQuery(writer, query);
  return writer.frame();
}

export function encodeOperations(operations: readonly Operation[]): Uint8Array {
  const writer = new FrameWriter(INITIAL_BYTES);
  for (const operation of operations) writeOperation(writer, operation);
  return writer.frame();
}

/** Throws `ProtocolError` if the body is too short. */
export function decodeEditResult(body: Uint8Array): EditResult {
  if (body.length < wire.COLLECTION_HEADER_BYTES)
    throw new ProtocolError('the response has malformed elements');
  return {
    count: u32At(body, 0),
    length: u32At(body, 4),
    added: u32At(body, 8),
    removed: u32At(body, 12),
    form: u32At(body, 16),
    packed: body.subarray(wire.COLLECTION_HEADER_BYTES),
  };
}

/** Throws `ProtocolError` if the body is too short. */
export function decodeElementsResult(body: Uint8Array): ElementsResult {
  const { count, length, added: low, removed: high, form, packed } = decodeEditResult(body);
  return { count, length, result: low + high * 2 ** 32, form, packed };
}
