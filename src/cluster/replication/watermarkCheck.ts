/**
 * The CHECK_WATERMARK exchange behind read-your-writes. A node asks a peer: "have I applied your
 * writes up to this watermark?" The peer responds once that is true, or at the deadline. Without a
 * watermark it responds at once with its current one. With the watermark of any other node, the
 * question is "have you applied these writes?", and the response has only a status.
 *
 *   request   key: requester's id | VERSION: its run id | CURSOR: its topology version
 *             value: a token with at most one watermark
 *   response  VERSION: stream generation | CURSOR: acknowledged round
 *             value: a token with the peer's current watermark
 *
 * TIMEOUT means that the deadline has passed, and NOT_FOUND that the run of the watermark has
 * ended. UNAVAILABLE means that the peer has a newer topology, in which the requester may not be
 * sent every write.
 */

import { requestFrame } from '../../protocol/request.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import type { Response } from '../../protocol/response.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readToken, SessionToken, type Watermark } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_VERSION,
  MAX_DEADLINE_MS,
  OP_CHECK_WATERMARK,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';

export interface WatermarkCheck {
  readonly id: string;
  /** The requester's run id, as 16 hex digits. */
  readonly runId: string;
  readonly watermark: Watermark | undefined;
  /**
   * The requester's topology version. Under a newer one the peer may replicate other keys to it.
   */
  readonly topologyVersion: number;
}

export interface WatermarkStatus {
  /** The stream generation. Writes dropped in earlier generations were not applied. */
  readonly generation: number;
  /** The last of the peer's rounds that the requester has fully applied. */
  readonly ackedRound: number;
  /** A watermark that covers every write the peer has acknowledged so far. */
  readonly current: Watermark;
}

function tokenOf(watermark: Watermark | undefined): Uint8Array {
  const token = new SessionToken();
  if (watermark !== undefined) token.record(watermark);
  return token.encode();
}

export function watermarkRequest(
  { id, runId, watermark, topologyVersion }: WatermarkCheck,
  deadlineMs: number,
): Uint8Array {
  return requestFrame({
    id: 0,
    opcode: OP_CHECK_WATERMARK,
    flags: FLAG_VERSION | FLAG_CURSOR,
    version: BigInt(`0x${runId}`),
    cursor: BigInt(topologyVersion),
    key: id,
    value: tokenOf(watermark),
    deadlineMs: Math.min(MAX_DEADLINE_MS, deadlineMs),
  });
}

/** Returns undefined if the request is malformed. */
export function decodeWatermarkRequest(
  reader: RequestReader,
  frame: Uint8Array,
): WatermarkCheck | undefined {
  const runId = reader.field(FLAG_VERSION);
  const marks = readToken(frame.subarray(reader.valueAt, reader.end))?.watermarks;
  if (runId === undefined || marks === undefined || marks.length > 1) return undefined;
  const id = Buffer.from(reader.key()).toString('latin1');
  const topologyVersion = Number(reader.field(FLAG_CURSOR) ?? 0n);
  return { id, runId: runId.toString(16).padStart(16, '0'), watermark: marks[0], topologyVersion };
}

export function watermarkResponse(
  id: number,
  { generation, ackedRound, current }: WatermarkStatus,
): Response {
  return {
    id,
    opcode: OP_CHECK_WATERMARK,
    status: STATUS.OK,
    flags: RESPONSE_VERSION | RESPONSE_CURSOR | RESPONSE_HAS_VALUE,
    version: BigInt(generation),
    cursor: BigInt(ackedRound),
    body: tokenOf(current),
  };
}

/** Returns undefined for an error or a malformed response. */
export function decodeWatermarkResponse(response: ResponseReader): WatermarkStatus | undefined {
  const version = response.version();
  const cursor = response.cursor();
  if (response.status !== STATUS.OK || version === undefined || cursor === undefined)
    return undefined;
  const [current] = readToken(response.body())?.watermarks ?? [];
  return current && { generation: Number(version), ackedRound: Number(cursor), current };
}
