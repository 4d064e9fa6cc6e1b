/**
 * Frames of the peeks that count towards a consistency level (`quorumPeekRequest`). They are built
 * and checked without allocating per request.
 */
import { u32At } from '../../../protocol/bytes.js';
import type { FrameWriter } from '../../../protocol/frameWriter.js';
import {
  FIELD_BYTES,
  FIELD_FLAGS,
  FLAG_PEEK,
  FLAG_VERSION,
  OP_GET,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_LEVEL_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
  writeRequestHeader,
} from '../../../protocol/wire.js';
import type { ReplicaAccess } from '../requestContext.js';

/** The flags of every quorum peek. The version field is the sender's topology version. */
export const PEEK_FLAGS = FLAG_PEEK | FLAG_VERSION;
/** Offset of the key in a peek. */
export const PEEK_KEY_AT = REQUEST_HEADER_BYTES + FIELD_BYTES;

/** The fields that the peeks of a frame have in common. */
export interface PeekHeader {
  /** A `LEVEL_…` constant. */
  readonly level: number;
  /** `PEEK_FLAGS`, with `FLAG_NO_VALUE` or `FLAG_WITH_META` or both. */
  readonly flags: number;
  readonly topologyVersion: number;
}

/** Appends a peek for the key in `bytes[keyAt, keyEnd)`. */
export function appendPeek(
  writer: FrameWriter,
  header: PeekHeader,
  id: number,
  bytes: Uint8Array,
  keyAt: number,
  keyEnd: number,
): void {
  const keyBytes = keyEnd - keyAt;
  const at = writer.extend(REQUEST_HEADER_BYTES);
  writeRequestHeader(writer.view, at, PEEK_KEY_AT + keyBytes, id, OP_GET, header.flags, keyBytes);
  writer.bytes[at + REQUEST_LEVEL_AT] = header.level;
  writer.u64(header.topologyVersion);
  let to = writer.extend(keyBytes);
  const target = writer.bytes;
  // Keys are short, and `set` would need a new view for each.
  for (let from = keyAt; from < keyEnd; ) target[to++] = bytes[from++] as number;
}

/**
 * Whether a peer's frame has only peeks that this node may respond to: it counts for quorums, and
 * its topology is no newer than theirs. Any other frame has to be checked request by request.
 */
export function isCurrentPeekFrame(
  { view, progress }: Pick<ReplicaAccess, 'view' | 'progress'>,
  frame: Uint8Array,
): boolean {
  const topologyVersion = view.topology?.version ?? 0;
  let at = 0;
  while (at + PEEK_KEY_AT <= frame.length && frame[at + REQUEST_OPCODE_AT] === OP_GET) {
    const size = u32At(frame, at + SIZE_AT);
    const flags = u32At(frame, at + REQUEST_FLAGS_AT) & (FLAG_PEEK | FIELD_FLAGS);
    if (size < PEEK_KEY_AT || flags !== PEEK_FLAGS) return false;
    if (u32At(frame, at + REQUEST_HEADER_BYTES) < topologyVersion) return false;
    at += size;
  }
  return at === frame.length && progress.countsForQuorum;
}
