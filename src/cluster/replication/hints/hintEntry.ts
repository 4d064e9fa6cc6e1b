/**
 * One entry of the hint file, which adds or removes a hint.
 *
 *   0 total size u32 | 4 kind u8 | 5 id length u8 | 6 key length u16
 *   8 stored at u64, Unix ms | 16 version u64 | 24 node id | key | record
 */
import { asBuffer } from '../../../base/asBuffer.js';
import { copyBytes, viewOf } from '../../../protocol/bytes.js';

const HEADER_BYTES = 24;

/** Entry kind: adds a hint. */
export const ENTRY_ADD = 1;
/** Entry kind: removes a hint. The record is empty. */
export const ENTRY_REMOVE = 2;

/** A write that a replica has not received. */
export interface Hint {
  /** The key's bytes as a Latin-1 string. */
  readonly key: string;
  readonly version: bigint;
  readonly record: Uint8Array;
}

/** An operation on a hint for node `id`. */
export interface HintEntry {
  readonly kind: number;
  readonly id: string;
  /** Unix milliseconds. */
  readonly sinceMs: number;
  readonly hint: Hint;
}

/** Encoded size of the entry that adds `hint`. */
export function entryBytesOf(id: string, { key, record }: Hint): number {
  return HEADER_BYTES + id.length + key.length + record.length;
}

/** The record is not copied, since a rewrite of the file encodes many large ones at once. */
export type EncodedEntry = readonly [head: Uint8Array, record: Uint8Array];

export function encodeEntry({ kind, id, sinceMs, hint }: HintEntry): EncodedEntry {
  // From Node's pool: a buffer of its own would cost more than all the rest.
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + id.length + hint.key.length);
  bytes.writeUInt32LE(entryBytesOf(id, hint), 0);
  bytes.writeUInt8(kind, 4);
  bytes.writeUInt8(id.length, 5);
  bytes.writeUInt16LE(hint.key.length, 6);
  bytes.writeBigUInt64LE(BigInt(Math.max(0, Math.floor(sinceMs))), 8);
  bytes.writeBigUInt64LE(hint.version, 16);
  bytes.write(id + hint.key, HEADER_BYTES, 'latin1');
  return [bytes, hint.record];
}

/** Decodes consecutive entries; undefined if any is malformed. */
export function decodeEntries(bytes: Uint8Array): HintEntry[] | undefined {
  const entries: HintEntry[] = [];
  const view = viewOf(bytes);
  const text = (from: number, to: number): string => asBuffer(bytes).toString('latin1', from, to);
  for (let at = 0, end = 0; at < bytes.length; at = end) {
    const idAt = at + HEADER_BYTES;
    if (idAt > bytes.length) return undefined;
    const keyAt = idAt + view.getUint8(at + 5);
    const recordAt = keyAt + view.getUint16(at + 6, true);
    end = at + view.getUint32(at, true);
    if (recordAt > end || end > bytes.length) return undefined;
    const version = view.getBigUint64(at + 16, true);
    const hint = { key: text(keyAt, recordAt), version, record: copyBytes(bytes, recordAt, end) };
    const sinceMs = Number(view.getBigUint64(at + 8, true));
    entries.push({ kind: view.getUint8(at + 4), id: text(idAt, keyAt), sinceMs, hint });
  }
  return entries;
}
