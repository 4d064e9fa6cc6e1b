/**
 * Writes a backup as a byte stream. A backup is a standalone log file: the same header and
 * checksummed blocks, only `put`, `part`, `remove` and `strongPut` records, and a footer that marks
 * it complete.
 */

import { copyBytes, u16At, u32At } from '../../protocol/bytes.js';
import { isEarlyPart } from '../../protocol/parts.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { FLAG_AUTHOR, FLAG_EXPIRY, FLAG_TTL, FLAG_VERSION } from '../../protocol/wire.js';
import type { FileSink } from '../disk/device.js';
import { type DataKeys, NO_KEYS } from '../disk/encryption.js';
import { NODE_ID_BYTES } from '../format/fileHeader.js';
import { LogFile } from '../format/logFile.js';
import {
  RECORD_HEADER_BYTES,
  type RecordCursor,
  type RecordFields,
  recordBytes,
  writeRecordHeader,
} from '../format/record.js';

/** Output is buffered up to this size. */
const SEND_BYTES = 64 * 1024;

/** Offsets in a record. */
const KIND_AT = 4;
const KEY_LENGTH_AT = 6;
/** The kind of a walk's record that has no value. */
const FILLER = 0;

/** Adapts a callback to the interface of a file. */
function callbackFile(send: (bytes: Uint8Array) => void): FileSink {
  return {
    write(bytes, at, length) {
      send(bytes.subarray(at, at + length));
      return length;
    },
    // Durability is the receiver's responsibility.
    sync: () => {},
    truncate() {
      throw new Error('cannot truncate a backup stream');
    },
    // No resources to release.
    close: () => {},
  };
}

export class BackupWriter {
  readonly #file: LogFile;
  #view: DataView = new DataView(new ArrayBuffer(0));

  /**
   * `send` receives the output in order, as views that are valid only during the call. The backup
   * is encrypted if `keys` has an active key.
   */
  constructor(
    salt: Uint8Array,
    createdMs: number,
    send: (bytes: Uint8Array) => void,
    keys: DataKeys = NO_KEYS,
  ) {
    const node = new Uint8Array(NODE_ID_BYTES);
    const header = { purpose: 'backup', number: 0, node, salt, createdMs } as const;
    this.#file = new LogFile(callbackFile(send), header, keys);
  }

  /** Copies an item into the output buffer. */
  put(fields: RecordFields, key: Uint8Array, value: Uint8Array): void {
    const file = this.#file;
    const size = recordBytes(key.length, value.length);
    const at = file.reserve(size);
    const { buffer } = file.bytes;
    if (this.#view.buffer !== buffer) this.#view = new DataView(buffer);
    const keyAt = writeRecordHeader(this.#view, at, fields, key.length, value.length);
    file.bytes.set(key, keyAt);
    file.bytes.set(value, keyAt + key.length);
    file.appendReserved(size);
    if (file.pendingBytes >= SEND_BYTES) file.flush();
  }

  /** Copies a page of records, a block at a time. Returns copies of the keys without values. */
  putPage(page: Uint8Array): Uint8Array[] {
    const file = this.#file;
    const keys: Uint8Array[] = [];
    for (let at = 0, end = 0; at < page.length; at = end) {
      end = at + u32At(page, at);
      if (page[at + KIND_AT] === FILLER) {
        const keyAt = at + RECORD_HEADER_BYTES;
        keys.push(copyBytes(page, keyAt, keyAt + u16At(page, at + KEY_LENGTH_AT)));
        continue;
      }
      const limit = Math.min(page.length, at + file.blockFreeBytes);
      while (end < limit && page[end + KIND_AT] !== FILLER && end + u32At(page, end) <= limit)
        end += u32At(page, end);
      file.add(page.subarray(at, end));
    }
    if (file.pendingBytes >= SEND_BYTES) file.flush();
    return keys;
  }

  /** Copies the items of a frame of MERGE requests. */
  putMerges(frame: Uint8Array): void {
    for (const merge = new RequestReader(frame); merge.next(); ) {
      const { encoding, keyAt, valueAt, end } = merge;
      const version = merge.field(FLAG_VERSION) ?? 0n;
      const expiryMs = Number(merge.field(FLAG_EXPIRY) ?? 0);
      const kind = isEarlyPart(encoding, end - valueAt) ? 'part' : 'put';
      const fields = { kind, encoding, version, expiryMs } as const;
      this.put(fields, frame.subarray(keyAt, valueAt), frame.subarray(valueAt, end));
    }
  }

  /** Copies a strong key from the SET request at `set` in `frame`. Its TTL starts at `nowMs`. */
  putStrong(frame: Uint8Array, set: RequestReader, nowMs: number): void {
    const { encoding, keyAt, valueAt, end } = set;
    const ttlMs = set.field(FLAG_TTL);
    const expiryMs = ttlMs === undefined ? 0 : nowMs + Number(ttlMs);
    // A restore issues new versions, so the field holds the key's author.
    const version = set.field(FLAG_AUTHOR) ?? 0n;
    const fields = { kind: 'strongPut', encoding, version, expiryMs } as const;
    this.put(fields, frame.subarray(keyAt, valueAt), frame.subarray(valueAt, end));
  }

  /** Copies the item at the cursor, which is from another backup. */
  copy(record: RecordCursor): void {
    const { kind, encoding, expiryMs } = record;
    this.put({ kind, encoding, expiryMs, version: record.version() }, record.key(), record.value());
  }

  /** Sends the buffered data. A heartbeat is an empty block, which keeps the client waiting. */
  flush(withHeartbeat = false): void {
    if (withHeartbeat) this.#file.beginBatch();
    this.#file.endBatch();
    this.#file.flush();
  }

  /** Sends the buffered data and the footer. */
  finish(): void {
    this.#file.finish();
  }
}
