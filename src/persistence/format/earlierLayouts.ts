/**
 * The earlier layouts of the log's format 1, which backups and the resident set share. Four
 * releases wrote that format, and only the length of the footer tells them apart:
 *
 *   292c80ae   320   one clear's version at offset 40, because there was only one database
 *   cc819b5d   456   ends after the count of parts, which is zero
 *   e2cd034e   460   ends after the count of ties
 *   bc885c9a   468   today's layout (`footer.ts`)
 */
import { CLEAR_ALL, needsPrefix, storedKey } from '../../base/databases.js';
import { viewOf } from '../../protocol/bytes.js';
import { MAX_KEY_BYTES } from '../../protocol/wire.js';
import { TAG_BYTES } from '../disk/encryption.js';
import { BLOCK_HEADER_BYTES, BLOCK_MAGIC } from './block.js';
import { encodeRecord, type RecordCursor, recordBytes } from './record.js';

/** The footer of the release without databases, whose keys never have a prefix. */
export const FIRST_FOOTER_BYTES = 320;
export const EARLIER_FOOTER_BYTES: readonly number[] = [460, 456, FIRST_FOOTER_BYTES];

const FIRST_CLEAR_AT = 40;
const FIRST_HISTOGRAM_AT = 48;
const CLEARS_AT = 312;

/** Converts an earlier footer to today's layout, which has `length` bytes. */
export function upgradeFooter(earlier: Uint8Array, length: number): Uint8Array {
  const footer = new Uint8Array(length);
  if (earlier.length !== FIRST_FOOTER_BYTES) {
    footer.set(earlier);
    return footer;
  }
  footer.set(earlier.subarray(0, FIRST_CLEAR_AT));
  footer.set(earlier.subarray(FIRST_HISTOGRAM_AT), FIRST_CLEAR_AT);
  footer.set(earlier.subarray(FIRST_CLEAR_AT, FIRST_HISTOGRAM_AT), CLEARS_AT + 8 * CLEAR_ALL);
  return footer;
}

/** Today's numbers of the policies FIFO, S3-FIFO, LRU, LFU, SIEVE (removed) and TinyLFU. */
const POLICIES = [0, 1, 2, 3, undefined, 4];

/** Today's number of the policy that a resident set with such a footer names, if it has one. */
export function upgradePolicy(policy: number, footerBytes: number): number | undefined {
  return EARLIER_FOOTER_BYTES.includes(footerBytes) ? POLICIES[policy] : policy;
}

/** Whether a record's key begins with the prefix of a database, or in the first layout seems to. */
export function looksPrefixed({ kind, keyAt, valueAt }: RecordCursor, bytes: Uint8Array): boolean {
  return kind !== 'strongPut' && needsPrefix(0, bytes, keyAt, valueAt);
}

/**
 * A record of the first layout with its key as database 0 stores it. Undefined if the key has no
 * room for the prefix, so that no client could name it.
 */
export function recordWithPrefix(record: RecordCursor, bytes: Uint8Array): Uint8Array | undefined {
  const { kind, encoding, expiryMs } = record;
  const key = looksPrefixed(record, bytes) ? storedKey(0, record.key()) : record.key();
  if (key.length > MAX_KEY_BYTES) return undefined;
  const version = record.version();
  return encodeRecord({ kind, encoding, expiryMs, version, key, value: record.value() });
}

/** How much of a file's end `endsWithFirstFooter` needs. */
export const FIRST_TAIL_BYTES = BLOCK_HEADER_BYTES + recordBytes(0, FIRST_FOOTER_BYTES) + TAG_BYTES;

/** Needs no key, because it reads only the header of the last block. */
export function endsWithFirstFooter(tail: Uint8Array): boolean {
  if (tail.length !== FIRST_TAIL_BYTES) return false;
  const view = viewOf(tail);
  const isLastBlock = (at: number): boolean =>
    view.getUint32(at + 4, true) === BLOCK_MAGIC &&
    view.getUint32(at + 8, true) === tail.length - at - BLOCK_HEADER_BYTES;
  return isLastBlock(0) || isLastBlock(TAG_BYTES);
}
