/**
 * Persists hints in the data directory so that they survive a restart. The file is a journal of
 * additions and removals, rewritten when most of it is obsolete. It is never fsynced: a killed
 * process loses only its last tick, and repair covers hints lost to a power failure.
 *
 * A rewrite takes many flushes, because a full buffer would stop the main thread, and so gossip,
 * for seconds. New entries go to both files meanwhile.
 *
 * Each flush appends blocks (`blockFile.ts`) of entries (`hintEntry.ts`). Reading stops at the
 * first corrupt block; the rest is discarded and counted. After an I/O error nothing more is
 * written until the next start.
 */
import { join } from 'node:path';
import type { Clock } from '../../../base/clock.js';
import type { Runtime } from '../../../base/runtime.js';
import { TEMP_SUFFIX } from '../../../persistence/disk/atomicFile.js';
import {
  type Device,
  type DeviceFile,
  readWholeFile,
  writeFully,
} from '../../../persistence/disk/device.js';
import { NO_KEYS } from '../../../persistence/disk/encryption.js';
import {
  BlockWriter,
  firstBlockOffset,
  readBlocks,
} from '../../../persistence/format/blockFile.js';
import type { HintJournal, StoredHint } from './hintBuffer.js';
import {
  decodeEntries,
  ENTRY_ADD,
  ENTRY_REMOVE,
  type EncodedEntry,
  encodeEntry,
  entryBytesOf,
  type Hint,
} from './hintEntry.js';

export const HINT_FILE = 'cluster.hints';

/** "ORLH" in little-endian. */
const HINT_MAGIC = 0x484c524f;
/** A block ends with the entry that reaches this size. */
const BLOCK_BYTES = 64 * 1024;
/** The file is rewritten when it exceeds twice the live entries plus this slack. */
const SLACK_BYTES = 4 * 1024 * 1024;
/**
 * More entries than this wait neither for a flush nor for the disk: the file is rewritten. A flush
 * may allocate ten times their size, so they get only a share of the memory of the hints.
 */
const MAX_PENDING = { bytes: 4 * 1024 * 1024, share: 1 / 8 };
/** A step of a rewrite copies this much, and a multiple of the new entries so that it ends. */
const COPY_BYTES = 64 * 1024;
const COPY_FACTOR = 3;

type AddressedHint = readonly [id: string, kept: StoredHint];

export interface LoadedHints {
  readonly hints: readonly AddressedHint[];
  /** Corrupt bytes that were discarded. */
  readonly corruptBytes: number;
}

const EMPTY = new Uint8Array(0);

/**
 * Loads the hint file and converts its times to this process's monotonic clock. Throws `InputError`
 * if the file is encrypted with a key that the device does not have.
 */
export function readHints(
  device: Device,
  folder: string,
  clock: Clock,
  fileName = HINT_FILE,
): LoadedHints {
  if (!device.list(folder).includes(fileName)) return { hints: [], corruptBytes: 0 };
  const path = join(folder, fileName);
  const file = readWholeFile(device, path);
  // The journal is replayed into the live hints, keyed by node and key.
  const live = new Map<string, AddressedHint>();
  let offset = firstBlockOffset(HINT_MAGIC, file);
  for (const [bytes, end] of readBlocks(HINT_MAGIC, file, device.keys ?? NO_KEYS, path)) {
    const entries = decodeEntries(bytes);
    if (entries === undefined) break;
    for (const { kind, id, sinceMs, hint } of entries) {
      const name = `${id}\n${hint.key}`;
      live.delete(name);
      if (kind !== ENTRY_ADD) continue;
      const ageMs = Math.max(0, clock.nowMs() - sinceMs);
      live.set(name, [id, { ...hint, sinceMs: clock.monotonicMs() - ageMs }]);
    }
    offset = end;
  }
  return { hints: [...live.values()], corruptBytes: file.length - offset };
}

/** Location of the hint file, which is encrypted if the device has keys. */
export interface HintLocation {
  readonly device: Device;
  readonly folder: string;
  /** Default: `HINT_FILE`. */
  readonly fileName?: string;
}

export interface HintFileDeps extends HintLocation, Pick<Runtime, 'clock' | 'random'> {
  /** The limit on the memory of the hints. */
  readonly memoryBytes?: number | undefined;
  /** Called once on an I/O error. Nothing is written afterwards. */
  readonly onError: (error: unknown) => void;
}

/** An open file of entries, which is created under the temporary name. */
class Journal {
  readonly file: DeviceFile;
  readonly #blocks: BlockWriter;

  constructor({ device, folder, random, fileName = HINT_FILE }: HintFileDeps) {
    device.makeFolder(folder);
    this.#blocks = new BlockWriter(HINT_MAGIC, device.keys ?? NO_KEYS, random);
    this.file = device.create(join(folder, fileName + TEMP_SUFFIX));
  }

  get bytes(): number {
    return this.#blocks.bytes;
  }

  writeHeader(): void {
    writeFully(this.file, this.#blocks.header, 0);
  }

  write(entries: readonly EncodedEntry[]): void {
    const parts: Uint8Array[] = [];
    let bytes = 0;
    for (const [at, [head, record]] of entries.entries()) {
      parts.push(head, record);
      bytes += head.length + record.length;
      if (bytes < BLOCK_BYTES && at < entries.length - 1) continue;
      const offset = this.#blocks.bytes;
      writeFully(this.file, this.#blocks.next(parts.splice(0)), offset);
      bytes = 0;
    }
  }
}

export class HintFile implements HintJournal {
  readonly #deps: HintFileDeps;
  #journal: Journal | undefined;
  /** The file that will replace `#journal`, and the hints that it still lacks. */
  #copy: { readonly journal: Journal; readonly hints: Iterator<AddressedHint> } | undefined;
  #pending: EncodedEntry[] = [];
  #pendingBytes = 0;
  /** While this is set, no entries are kept, because the rewrite will have their result. */
  #needsRewrite = false;

  constructor(deps: HintFileDeps) {
    this.#deps = deps;
  }

  #encode(kind: number, id: string, hint: Hint, sinceMs: number): EncodedEntry {
    const { clock } = this.#deps;
    const ageMs = clock.monotonicMs() - sinceMs;
    return encodeEntry({ kind, id, hint, sinceMs: clock.nowMs() - ageMs });
  }

  add(id: string, hint: Hint, sinceMs: number): void {
    this.#queue(ENTRY_ADD, id, hint, sinceMs);
  }

  remove(id: string, { key, version }: Hint): void {
    this.#queue(ENTRY_REMOVE, id, { key, version, record: EMPTY }, this.#deps.clock.monotonicMs());
  }

  #queue(kind: number, id: string, hint: Hint, sinceMs: number): void {
    if (this.#journal === undefined || this.#needsRewrite) return;
    const { memoryBytes = Number.POSITIVE_INFINITY } = this.#deps;
    if (this.#pendingBytes > Math.min(MAX_PENDING.bytes, MAX_PENDING.share * memoryBytes)) {
      this.#needsRewrite = true;
      this.#takePending();
      return;
    }
    this.#pending.push(this.#encode(kind, id, hint, sinceMs));
    this.#pendingBytes += entryBytesOf(id, hint);
  }

  #takePending(): EncodedEntry[] {
    this.#pendingBytes = 0;
    return this.#pending.splice(0);
  }

  /** Creates or atomically replaces the file with exactly these hints, all at once. */
  rewrite(hints: Iterable<AddressedHint>): void {
    this.#takePending();
    this.#attempt(() => {
      this.#beginCopy(hints);
      this.#finishCopy();
    });
  }

  /**
   * Appends pending entries, and takes a step of compaction if that is due. `liveBytes` is the
   * encoded size of all `hints`, whose iterator must follow later changes, like that of a map.
   * It leaves a disk alone that has earlier writes to do, unless this `isLast` flush.
   */
  flush(liveBytes: number, hints: () => Iterable<AddressedHint>, isLast = false): void {
    const journal = this.#journal;
    const isCompacting = this.#needsRewrite || this.#copy !== undefined;
    if (journal === undefined || (this.#pending.length === 0 && !isCompacting)) return;
    if (!isLast && this.#deps.device.isBehind?.() === true) return;
    const pendingBytes = this.#pendingBytes;
    const pending = this.#takePending();
    const fileBytes = (this.#copy?.journal ?? journal).bytes + pendingBytes;
    this.#needsRewrite ||= fileBytes > 2 * liveBytes + SLACK_BYTES;
    this.#attempt(() => {
      if (this.#needsRewrite) this.#discardCopy();
      journal.write(pending);
      this.#copy?.journal.write(pending);
      if (this.#needsRewrite) this.#beginCopy(hints());
      this.#continueCopy(COPY_BYTES + COPY_FACTOR * pendingBytes);
    });
  }

  #beginCopy(hints: Iterable<AddressedHint>): void {
    this.#needsRewrite = false;
    this.#copy = { journal: new Journal(this.#deps), hints: hints[Symbol.iterator]() };
    this.#copy.journal.writeHeader();
  }

  /** Copies about `maxBytes` of hints, and replaces the file after the last one. */
  #continueCopy(maxBytes: number): void {
    if (this.#copy === undefined) return;
    const { journal, hints } = this.#copy;
    const entries: EncodedEntry[] = [];
    let bytes = 0;
    while (bytes < maxBytes) {
      const next = hints.next();
      if (next.done) break;
      const [id, kept] = next.value;
      entries.push(this.#encode(ENTRY_ADD, id, kept, kept.sinceMs));
      bytes += entryBytesOf(id, kept);
    }
    journal.write(entries);
    if (bytes >= maxBytes) return;
    const replaced = this.#journal;
    [this.#journal, this.#copy] = [journal, undefined];
    replaced?.file.close();
    const path = join(this.#deps.folder, this.#deps.fileName ?? HINT_FILE);
    this.#deps.device.rename(path + TEMP_SUFFIX, path);
  }

  #finishCopy(): void {
    while (this.#copy !== undefined) this.#continueCopy(COPY_BYTES);
  }

  #discardCopy(): void {
    const copy = this.#copy;
    this.#copy = undefined;
    copy?.journal.file.close();
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#deps.onError(error);
      this.#abandon();
    }
  }

  /** Closes the files after an I/O error, when closing may fail too. */
  #abandon(): void {
    for (const journal of [this.#journal, this.#copy?.journal]) {
      try {
        journal?.file.close();
      } catch {
        // The original error has already been reported.
      }
    }
    [this.#journal, this.#copy] = [undefined, undefined];
  }

  /** Finishes a compaction first: the old file lacks what was added while that had to wait. */
  close(): void {
    this.#attempt(() => this.#finishCopy());
    const journal = this.#journal;
    this.#journal = undefined;
    journal?.file.close();
  }
}
