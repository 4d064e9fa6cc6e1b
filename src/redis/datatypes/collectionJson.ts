/** Collections as JSON, for the HTTP API and the command line. */
import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../../base/asBuffer.js';
import type {
  CollectionPage,
  CollectionType,
  JsonBytes,
  JsonElement,
} from '../../protocol/collections.js';
import { formatDouble } from '../../protocol/resp/replyWriter.js';
import { Cursor } from './packed.js';
import { EntryCursor } from './sortedSetEntries.js';

function jsonBytes(cursor: Cursor): JsonBytes {
  const bytes = cursor.bytes();
  return isUtf8(bytes) ? bytes.toString() : { base64: bytes.toString('base64') };
}

function readElement(type: CollectionType, cursor: Cursor): JsonElement {
  const value = jsonBytes(cursor);
  if (cursor instanceof EntryCursor) return { value, score: formatDouble(cursor.score()) };
  return type === 'hash' ? { field: value, value: jsonBytes(cursor.advance()) } : { value };
}

/** All elements of a packed value. Throws `ReplyError` if it is corrupt. */
export function collectionPage(type: CollectionType, value: Uint8Array): CollectionPage {
  const packed = asBuffer(value);
  const cursor = type === 'zset' ? new EntryCursor(packed) : new Cursor(packed);
  const elements: JsonElement[] = [];
  while (cursor.next()) elements.push(readElement(type, cursor));
  return { type, length: elements.length, elements };
}
