/**
 * Persists hints in the data directory so that they survive a restart. The file is a journal of
 * additions and removals, rewritten when most of it is obsolete. It is never fsynced: a killed
 * process loses only its last tick, and repair covers hints lost to a power failure.
 *
 * Each flush appends blocks (`blockFile.ts`) of entries (`hintEntry.ts`). Reading stops at the
 * first corrupt block; the rest is discarded and counted. A file in another format is discarded
 * entirely. After an I/O error nothing more is written until the next start.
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
import { decodeEntries, ENTRY_ADD, ENTRY_REMOVE, encodeEntry, type Hint } from './hintEntry.js';

export const HINT_FILE = 'cluster.hints';

/** "ORLH" in little-endian. */
const HINT_MAGIC = 0x484c524f;
/** A block ends with the entry that reaches this size. */
const BLOCK_BYTES = 64 * 1024;
/** The file is rewritten when it exceeds twice the live entries plus this slack. */
const SLACK_BYTES = 4 * 1024 * 1024;

export interface LoadedHints {
  readonly hints: readonly (readonly [id: string, kept: StoredHint])[];
  /** Corrupt bytes that were discarded. */
  readonly corruptBytes: number;
}

const EMPTY = new Uint8Array(0);

/**
 * Loads the hint file and converts its times to this process's monotonic clock. Throws `InputError`
 * if the file is encrypted with a key that the device does not have.
 */
export function readHints(device: Device, folder: string, clock: Clock): LoadedHints {
  if (!device.list(folder).includes(HINT_FILE)) return { hints: [], corruptBytes: 0 };
  const path = join(folder, HINT_FILE);
  const file = readWholeFile(device, path);
  // The journal is replayed into the live hints, keyed by node and key.
  const live = new Map<string, readonly [id: string, kept: StoredHint]>();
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
}

export interface HintFileDeps extends HintLocation, Pick<Runtime, 'clock' | 'random'> {
  /** Called once on an I/O error. Nothing is written afterwards. */
  readonly onError: (error: unknown) => void;
}

export class HintFile implements HintJournal {
  readonly #deps: HintFileDeps;
  #file: DeviceFile | undefined;
  #blocks: BlockWriter | undefined;
  #pending: Uint8Array[] = [];
  #pendingBytes = 0;
  /** Stays set while a rewrite waits for the disk, which bounds the memory of queued writes. */
  #needsRewrite = false;

  constructor(deps: HintFileDeps) {
    this.#deps = deps;
  }

  #append(kind: number, id: string, hint: Hint, sinceMs: number): void {
    const { clock } = this.#deps;
    const ageMs = clock.monotonicMs() - sinceMs;
    const bytes = encodeEntry({ kind, id, hint, sinceMs: clock.nowMs() - ageMs });
    this.#pending.push(bytes);
    this.#pendingBytes += bytes.length;
  }

  add(id: string, hint: Hint, sinceMs: number): void {
    if (this.#file !== undefined) this.#append(ENTRY_ADD, id, hint, sinceMs);
  }

  remove(id: string, hint: Hint): void {
    if (this.#file === undefined) return;
    this.#append(ENTRY_REMOVE, id, { ...hint, record: EMPTY }, this.#deps.clock.monotonicMs());
  }

  /** Creates or atomically replaces the file with exactly these hints. */
  rewrite(hints: Iterable<readonly [id: string, kept: StoredHint]>): void {
    this.#attempt(() => {
      const { device, folder, random } = this.#deps;
      this.close();
      this.#clearPending();
      this.#needsRewrite = false;
      const path = join(folder, HINT_FILE);
      device.makeFolder(folder);
      this.#file = device.create(`${path}${TEMP_SUFFIX}`);
      this.#blocks = new BlockWriter(HINT_MAGIC, device.keys ?? NO_KEYS, random);
      writeFully(this.#file, this.#blocks.header, 0);
      for (const [id, kept] of hints) {
        this.#append(ENTRY_ADD, id, kept, kept.sinceMs);
        if (this.#pendingBytes >= BLOCK_BYTES) this.#write();
      }
      this.#write();
      device.rename(`${path}${TEMP_SUFFIX}`, path);
    });
  }

  /** Appends pending entries, or compacts. `liveBytes` is the encoded size of all `hints`. */
  flush(liveBytes: number, hints: () => Iterable<readonly [id: string, kept: StoredHint]>): void {
    if (this.#file === undefined || (this.#pending.length === 0 && !this.#needsRewrite)) return;
    const fileBytes = (this.#blocks?.bytes ?? 0) + this.#pendingBytes;
    this.#needsRewrite ||= fileBytes > 2 * liveBytes + SLACK_BYTES;
    if (!this.#needsRewrite) this.#attempt(() => this.#write());
    else if (this.#deps.device.isBehind?.()) this.#clearPending();
    else this.rewrite(hints());
  }

  /** Writes all pending entries as blocks. */
  #write(): void {
    let block: Uint8Array[] = [];
    let bytes = 0;
    for (const entry of this.#pending) {
      block.push(entry);
      bytes += entry.length;
      if (bytes < BLOCK_BYTES) continue;
      this.#writeBlock(block);
      [block, bytes] = [[], 0];
    }
    if (block.length > 0) this.#writeBlock(block);
    this.#clearPending();
  }

  #writeBlock(entries: readonly Uint8Array[]): void {
    if (this.#file === undefined || this.#blocks === undefined) return;
    const offset = this.#blocks.bytes;
    writeFully(this.#file, this.#blocks.next(entries), offset);
  }

  #clearPending(): void {
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#deps.onError(error);
      this.#clearPending();
      this.#abandon();
    }
  }

  /** Closes the file after an I/O error, when closing may fail too. */
  #abandon(): void {
    try {
      this.close();
    } catch {
      // The original error has already been reported.
    }
  }

  close(): void {
    const file = this.#file;
    this.#file = undefined;
    file?.close();
  }
}
