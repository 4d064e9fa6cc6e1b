/** The requests that pub/sub sends between threads and nodes, and their results. */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';

// The flags of a CHANNELS request. Without any, it counts the subscriptions to its key.
/** Lists the names that match the key, which is a glob. */
export const FLAG_LIST = 1 << 10;
/** The query comes from another node. Within a node, a PUBLISH can have it too. */
export const FLAG_FROM_PEER = 1 << 11;

/** The result of a listing that has exceeded its budget of work. */
export const OVER_BUDGET = 'over budget';

/** Of channels or patterns, as Latin-1. */
export type Names = readonly string[];

/** A count of subscriptions, or a listing. */
export type Result = number | Names | typeof OVER_BUDGET;

/** By position in a frame of requests. A request that no thread has run has no result. */
export type Results = readonly (Result | undefined)[];

/** Some of the requests of a frame. */
export interface Selection {
  readonly requests: Uint8Array;
  /** For each of them, its position in that frame. */
  readonly positions: readonly number[];
}

const COUNT_BYTES = 4;
const LENGTH_BYTES = 2;

/** Undefined if no request is accepted. If all are, the frame is not copied. */
export function selectRequests(
  frame: Uint8Array,
  accepts: (request: RequestReader) => boolean,
): Selection | undefined {
  const positions: number[] = [];
  const bounds: number[] = [];
  let bytes = 0;
  for (let reader = new RequestReader(frame), position = 0; reader.next(); position++) {
    if (!accepts(reader)) continue;
    positions.push(position);
    bounds.push(reader.at, reader.end);
    bytes += reader.end - reader.at;
  }
  if (bytes === 0) return undefined;
  if (bytes === frame.length) return { requests: frame, positions };
  const writer = new FrameWriter(bytes);
  for (let n = 0; n < bounds.length; n += 2) writer.data(frame.subarray(bounds[n], bounds[n + 1]));
  return { requests: writer.bytes, positions };
}

/** An absent result is that of a thread or node without subscriptions. */
export function mergeResults(a: Result | undefined, b: Result): Result {
  if (a === OVER_BUDGET || b === OVER_BUDGET) return OVER_BUDGET;
  if (typeof b === 'number') return typeof a === 'number' ? a + b : b;
  return typeof a === 'object' ? [...new Set([...a, ...b])] : b;
}

/** A count is a u32. A list is each name after its length, a u16. */
export function encodeResult(result: number | Names): Uint8Array {
  if (typeof result === 'number')
    return Uint8Array.of(result, result >> 8, result >> 16, result >> 24);
  const writer = new FrameWriter();
  for (const name of result) {
    writer.u16(name.length);
    writer.data(Buffer.from(name, 'latin1'));
  }
  return writer.frame();
}

/** Undefined if the request has failed. */
export function decodeCount(response: ResponseReader | undefined): number | undefined {
  if (response?.status !== STATUS.OK) return undefined;
  const { view, bodyAt, bodyEnd } = response;
  return bodyEnd - bodyAt === COUNT_BYTES ? view.getUint32(bodyAt, true) : undefined;
}

/** Undefined if the request has failed. */
export function decodeListing(response: ResponseReader | undefined): Result | undefined {
  if (response?.status === STATUS.TOO_LARGE) return OVER_BUDGET;
  if (response?.status !== STATUS.OK) return undefined;
  const { bytes, bodyAt, bodyEnd } = response;
  const body = Buffer.from(bytes.buffer, bytes.byteOffset + bodyAt, bodyEnd - bodyAt);
  const names: string[] = [];
  for (let at = 0; at + LENGTH_BYTES <= body.length; ) {
    const end = at + LENGTH_BYTES + body.readUInt16LE(at);
    names.push(body.toString('latin1', at + LENGTH_BYTES, end));
    at = end;
  }
  return names;
}
