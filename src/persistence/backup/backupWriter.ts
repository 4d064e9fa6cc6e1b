/**
 * Writes a backup as a byte stream. A backup is a standalone log file: the same header and
 * checksummed blocks, only `put` and `strongPut` records, and a footer that marks it complete.
 */

import { u16At, u32At } from '../../protocol/bytes.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import * as wire from '../../protocol/wire.js';
import type { FileSink } from '../disk/device.js';
import { type DataKeys, NO_KEYS } from '../disk/encryption.js';
import { NODE_ID_BYTES } from '../format/fileHeader.js';
import { LogFile } from '../format/logFile.js';
import {
  RECORD_HEADER_BYTES,
  RECORD_VERSION_AT,
  type RecordCursor,
  type RecordFields,
  recordBytes,
  writeRecordHeader,
} from '../format/record.js';

/** Output is buffered up to this size. */
const SEND_BYTES = 64 * 1024;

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
  #viewed = new Uint8Array(0);
  #view = new DataView(this.#viewed.buffer);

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

  get items(): number {
    return this.#file.footer.puts;
  }

  /** Copies an item into the output buffer. */
  put(fields: RecordFields, key: Uint8Array, value: Uint8Array): void {
    const file = this.#file;
    const size = recordBytes(key.length, value.length);
    const at = this.#reserve(size);
    const keyAt = writeRecordHeader(this.#view, at, fields, key.length, value.length);
    file.bytes.set(key, keyAt);
    file.bytes.set(value, keyAt + key.length);
    this.#append(size);
  }

  /** Copies the item of a MERGE request, whose only fields are its version and maybe its expiry. */
  putMerge(merge: Uint8Array): void {
    const fieldBytes = wire.FIELD_BYTES * wire.fieldsIn(u16At(merge, wire.REQUEST_FLAGS_AT));
    const keyAt = wire.REQUEST_HEADER_BYTES + fieldBytes;
    const keyLength = u16At(merge, wire.REQUEST_KEY_LENGTH_AT);
    const valueLength = merge.length - keyAt - keyLength;
    const size = recordBytes(keyLength, valueLength);
    const at = this.#reserve(size);
    this.#file.bytes.set(merge.subarray(keyAt), at + RECORD_HEADER_BYTES);
    const encoding = merge[wire.REQUEST_ENCODING_AT] as number;
    const fields = { kind: 'put', encoding, version: 0n, expiryMs: 0 } as const;
    writeRecordHeader(this.#view, at, fields, keyLength, valueLength);
    // Both formats have the expiry behind the version, so neither needs decoding.
    for (let n = 0; n < fieldBytes; n += 4) {
      const word = u32At(merge, wire.REQUEST_HEADER_BYTES + n);
      this.#view.setUint32(at + RECORD_VERSION_AT + n, word, true);
    }
    this.#append(size);
  }

  #reserve(size: number): number {
    const at = this.#file.reserve(size);
    if (this.#viewed !== this.#file.bytes) {
      this.#viewed = this.#file.bytes;
      this.#view = new DataView(this.#viewed.buffer);
    }
    return at;
  }

  #append(size: number): void {
    this.#file.appendReserved(size);
    if (this.#file.pendingBytes >= SEND_BYTES) this.#file.flush();
  }

  /** Copies a strong key from the SET request at `set` in `frame`. Its TTL starts at `nowMs`. */
  putStrong(frame: Uint8Array, set: RequestReader, nowMs: number): void {
    const { encoding, keyAt, valueAt, end } = set;
    const ttlMs = set.field(wire.FLAG_TTL);
    const expiryMs = ttlMs === undefined ? 0 : nowMs + Number(ttlMs);
    // A restore issues new versions, so the field holds the key's author.
    const version = set.field(wire.FLAG_AUTHOR) ?? 0n;
    const fields = { kind: 'strongPut', encoding, version, expiryMs } as const;
    this.put(fields, frame.subarray(keyAt, valueAt), frame.subarray(valueAt, end));
  }

  /** Copies the item at the cursor, which is from another backup. */
  copy(record: RecordCursor): void {
    const { kind, encoding, expiryMs } = record;
    this.put({ kind, encoding, expiryMs, version: record.version() }, record.key(), record.value());
  }

  /** Sends the buffered data. */
  flush(): void {
    this.#file.flush();
  }

  /** Sends the buffered data and the footer. */
  finish(): void {
    this.#file.finish();
  }
}
