/**
 * Removes duplicates from any number of keys in bounded memory, like a database's hybrid hash
 * aggregation. Keys that do not fit in memory are partitioned by hash into temporary files, and
 * each file is then processed in the same way. The files have no name, and are encrypted with a key
 * that exists only in this process.
 */
import { createHash } from 'node:crypto';
import { tmpdir } from 'node:os';
import { asBuffer } from '../../base/asBuffer.js';
import { InputError, messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { KEY_BYTES } from '../../config/keys.js';
import { BackupReader } from '../../persistence/backup/backupReader.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import { Spool } from '../../persistence/backup/spool.js';
import { DataKeys } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import { ENCODING_RAW } from '../../protocol/wire.js';

const PARTITIONS = 16;
/** Approximate cost of a string in a `Set`, excluding its characters. */
const ENTRY_BYTES = 64;
const FIELDS = { kind: 'put', encoding: ENCODING_RAW, version: 0n, expiryMs: 0 } as const;
const NO_VALUE = new Uint8Array(0);

function withTempFile<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    const reason = messageOf(error);
    throw new InputError(`cannot write temporary files in ${tmpdir()} (set TMPDIR): ${reason}`);
  }
}

/** Keys in a temporary file, in the backup format for its checksums and encryption. */
class SpillFile {
  readonly #spool = withTempFile(() => new Spool());
  readonly #keys: DataKeys;
  readonly #writer: BackupWriter;

  constructor(random: Random) {
    this.#keys = new DataKeys([random.bytes(KEY_BYTES)]);
    const send = (bytes: Uint8Array): void => withTempFile(() => this.#spool.add(bytes));
    this.#writer = new BackupWriter(random.bytes(SALT_BYTES), 0, send, this.#keys);
  }

  add(key: Uint8Array): void {
    this.#writer.put(FIELDS, key, NO_VALUE);
  }

  /** Reads the file, once. */
  read(visit: (key: Uint8Array) => void): void {
    this.#writer.finish();
    const reader = new BackupReader(Infinity, (record) => visit(record.key()), this.#keys);
    while (!this.#spool.isEmpty) reader.push(this.#spool.take());
    reader.finish();
  }

  close(): void {
    this.#spool.close();
  }
}

export class DistinctKeys {
  readonly #maxBytes: number;
  readonly #random: Random;
  /** Selects the byte of the hash, so that each level partitions differently. */
  readonly #depth: number;
  readonly #inMemory = new Set<string>();
  readonly #files = new Map<number, SpillFile>();
  #bytes = 0;

  /** Keeps about `maxBytes` of keys in memory. */
  constructor(maxBytes: number, random: Random, depth = 0) {
    this.#maxBytes = maxBytes;
    this.#random = random;
    this.#depth = depth;
  }

  /** Copies the key. Throws `InputError` if a temporary file cannot be written. */
  add(key: Uint8Array): void {
    const text = asBuffer(key).toString('latin1');
    if (this.#inMemory.has(text)) return;
    if (this.#bytes < this.#maxBytes) {
      this.#inMemory.add(text);
      this.#bytes += key.length + ENTRY_BYTES;
      return;
    }
    const hash = createHash('sha256').update(key).digest();
    const partition = (hash[this.#depth] ?? 0) % PARTITIONS;
    const file = this.#files.get(partition) ?? new SpillFile(this.#random);
    this.#files.set(partition, file);
    file.add(key);
  }

  /** Yields each key once. Call it only once, after the last `add`. */
  *drain(): Generator<Uint8Array> {
    for (const text of this.#inMemory) yield Buffer.from(text, 'latin1');
    this.#inMemory.clear();
    for (const [partition, file] of this.#files) {
      const keys = new DistinctKeys(this.#maxBytes, this.#random, this.#depth + 1);
      try {
        file.read((key) => keys.add(key));
        this.#files.delete(partition);
        file.close();
        yield* keys.drain();
      } finally {
        keys.close();
      }
    }
  }

  /** Removes the temporary files. */
  close(): void {
    for (const file of this.#files.values()) file.close();
    this.#files.clear();
  }
}
