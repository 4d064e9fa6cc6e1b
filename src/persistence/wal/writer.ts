/**
 * The writer takes the changes that all threads publish and makes them last. It works in rounds:
 * notice what every feed has, pack it into blocks, write them, sync when it is due. All changes of
 * a round share its sync, whoever made them: under `always`, while one round is being synced the
 * changes of the next pile up in the feeds, so the slower the device, the more share a sync.
 *
 * What can go wrong, and what is done about it:
 *
 * - The device is full, or too many files are open for a new one: what could not be written stays
 *   where it is, nothing more is taken out of the feeds, and each later round tries again. Changes
 *   are refused meanwhile, reads are not. They are refused before the device is full, so that what
 *   is published still finds room, and so does compaction, which makes some.
 * - A write or a sync fails: nobody can say what is on disk. After a failed sync, also one that
 *   found no room, the kernel may have thrown the data away and report success the next time, so
 *   there is no next time: the writer has failed for good, and nothing is confirmed from then on.
 * - A change may be visible whose record is not published yet, because its thread was stopped in
 *   between. Who saw the change must wait for it: such a round is written, but does not count as
 *   the one that made tickets durable; the next one will.
 */

import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { formatSize } from '../../base/sizes.js';
import type { Fsync } from '../../config/config.js';
import type { FeedReader } from '../../store/feedReader.js';
import { type Device, isShortage } from '../disk/device.js';
import { SALT_BYTES } from '../format/fileHeader.js';
import { replaceManifest } from '../format/folder.js';
import { LogFile } from '../format/logFile.js';
import type { Manifest } from '../format/manifest.js';
import type { Locator } from '../tier/locator.js';
import { Standing, type StandingDeps, type StandingNews } from './health.js';
import { Overlap } from './overlap.js';
import { type Replacement, replaceFiles } from './replacement.js';
import { reserveBytes } from './reserve.js';

/** Under `everysec`, a sync begins this long after the last one began. */
export const SYNC_PERIOD_MS = 1000;
/** So many bytes are packed before they are written. */
const WRITE_BYTES = 256 * 1024;

/** So many rounds are tried for one in which no thread was stopped in the middle of a change. */
const SETTLE_TRIES = 100;

/** What the writer tells the node. */
export type WriterNews = StandingNews | { readonly kind: 'rotated'; readonly number: number };

/** What a writer works with. */
export interface WriterDeps extends StandingDeps {
  readonly device: Device;
  readonly clock: Clock;
  readonly random: Random;
  readonly folder: string;
  /** One for each lane of each arena. */
  readonly feeds: readonly FeedReader[];
  readonly fsync: Fsync;
  /** A file that has grown to this size is ended, and the next one begun. */
  readonly fileBytes: number;
  /** What the files of earlier starts have together, in bytes. */
  readonly earlierBytes: number;
  /** Is told where values are that may have to be read from the log. */
  readonly locator?: Locator | undefined;
  readonly tell: (news: WriterNews) => void;
}

/** Writes the log of a node; see the top of this file. */
export class Writer {
  readonly #deps: WriterDeps;
  #manifest: Manifest;
  #file: LogFile;
  /** Made, but not part of the log yet. */
  #next: LogFile | undefined;
  /** The current file is ended, but there is no next one yet. */
  #ended = false;
  #syncedMs: number;
  /** The round of which everything is written, though perhaps not synced. */
  #written = 0;
  readonly #standing: Standing;
  #settled = true;
  /** Of the files that were ended. */
  #endedBytes: number;
  #endedRecords = 0;
  /** Of the last round of a file, what goes into the next one, too. */
  #overlap: Overlap | undefined;

  /** Begins a new file. Throws what the device throws. */
  constructor(deps: WriterDeps, manifest: Manifest) {
    this.#deps = deps;
    this.#standing = new Standing(deps);
    this.#manifest = manifest;
    this.#endedBytes = deps.earlierBytes;
    this.#file = this.#nextFile();
    this.#syncedMs = deps.clock.monotonicMs();
    this.#count();
  }

  /** Which files are the log now. */
  get manifest(): Manifest {
    return this.#manifest;
  }

  #nextFile(): LogFile {
    const { device, folder, locator } = this.#deps;
    // The manifest may list it though it could not be replaced in order: it is not made again.
    this.#next ??= this.#makeFile();
    const file = this.#next;
    const files = [...this.#manifest.files, { number: file.number }];
    const manifest = { ...this.#manifest, files };
    replaceManifest(device, folder, manifest);
    this.#manifest = manifest;
    this.#next = undefined;
    if (locator !== undefined) {
      file.onRecord = (walk, offset) => locator.note(walk, file.number, offset);
    }
    return file;
  }

  #makeFile(): LogFile {
    const { device, folder, random, clock, fsync, fileBytes } = this.#deps;
    const { node, next } = this.#manifest;
    const named = { purpose: 'feed', number: next, node } as const;
    const header = { ...named, salt: random.bytes(SALT_BYTES), madeMs: clock.nowMs() };
    // Only then is every sync waited for.
    const aheadTo = fsync === 'always' ? fileBytes : 0;
    const file = LogFile.create(device, folder, header, aheadTo);
    this.reserve();
    return file;
  }

  /** Whether a write or a sync failed, after which nothing is written any more. */
  get failed(): boolean {
    return this.#standing.failed;
  }

  /** Whether changes are refused for want of room. */
  get full(): boolean {
    return this.#standing.full;
  }

  /** Whether somebody may wait for a change that the last round could not take. */
  get owes(): boolean {
    return !this.#settled;
  }

  /** One round; how many bytes of records it took. Never throws. */
  round(): number {
    if (this.failed) return 0;
    try {
      const taken = this.#takeRound();
      this.#lookForRoom();
      return taken;
    } catch (error) {
      this.#noteError(error);
      return 0;
    } finally {
      this.#count();
    }
  }

  /** Takes what every feed has, and ends the file behind it if it is full or is to be `last`. */
  #takeRound(last = false): number {
    const { signals, feeds } = this.#deps;
    // What an earlier round could not write comes before anything new.
    this.#makeProgress();
    const round = signals.begin();
    signals.add('rounds', 1);
    this.#settled = true;
    for (const feed of feeds) if (!feed.mark()) this.#settled = false;
    const ends = last || this.#file.length + this.#publishedBytes() >= this.#deps.fileBytes;
    // A file that can't be ended yet is longer by a round.
    this.#overlap = ends && this.#settled ? Overlap.among(feeds) : undefined;
    let taken = 0;
    for (const feed of feeds) taken += this.#drain(feed);
    this.#flush();
    if (this.#settled) this.#written = round;
    this.#syncIfDue();
    if (this.#overlap !== undefined) this.#rotate();
    return taken;
  }

  /** Writes what is left from a round that found the device full. */
  #makeProgress(): void {
    this.#flush();
    if (this.#ended) this.#rotate();
  }

  /** Memory can let go of a value only once it knows where the record lies: so it is told now. */
  #flush(): void {
    this.#file.flush();
    this.#deps.locator?.settle();
  }

  /** Packs everything that was noticed of a feed, and gives its room back. */
  #drain(feed: FeedReader): number {
    let taken = 0;
    while (feed.run(this.#file.roomBytes)) {
      const { runAt, runBytes, memory } = feed;
      const at = this.#file.reserve(runBytes);
      this.#file.bytes.set(memory.subarray(runAt, runAt + runBytes), at);
      this.#file.took(runBytes);
      taken += runBytes;
      this.#overlap?.note(memory, runAt, runBytes);
      feed.release();
      if (this.#file.pendingBytes < WRITE_BYTES) continue;
      this.#flush();
      this.#lookForRoom();
    }
    feed.release();
    this.#deps.signals.add('bytes', taken);
    return taken;
  }

  #syncIfDue(): void {
    const { fsync, clock } = this.#deps;
    if (fsync === 'never') return;
    if (fsync === 'everysec' && clock.monotonicMs() - this.#syncedMs < SYNC_PERIOD_MS) return;
    this.#sync();
  }

  #sync(): void {
    const { signals, clock } = this.#deps;
    const startMs = clock.monotonicMs();
    this.#syncedMs = startMs;
    if (this.#file.synced !== this.#file.length) {
      this.#file.sync();
      const tookMs = clock.monotonicMs() - startMs;
      signals.add('syncs', 1);
      signals.add('syncMs', tookMs);
      signals.set('syncMsMax', Math.max(signals.figure('syncMsMax'), tookMs));
    }
    this.#confirm();
  }

  /** What was counted is there before anybody is told: who is, may ask for the figures at once. */
  #confirm(): void {
    this.#count();
    this.#deps.signals.finish(this.#written);
  }

  /** Ends the file and begins the next; called again where it stopped if the device is full. */
  #rotate(): void {
    this.#ended = true;
    this.#file.finish();
    const ended = this.#file;
    this.#file = this.#nextFile();
    for (const record of this.#overlap?.records ?? []) this.#file.add(record);
    this.#ended = false;
    this.#endedBytes += ended.length;
    this.#endedRecords += ended.summary.records;
    this.#confirm();
    this.#deps.tell({ kind: 'rotated', number: this.#file.number });
    ended.close();
  }

  /** Ends the current file, whatever its size; false when that is not possible now. */
  divide(): boolean {
    return this.#attempt(() => {
      const { number } = this.#file;
      for (let tries = 0; tries < SETTLE_TRIES; tries++) {
        this.#takeRound(true);
        if (this.#file.number !== number) return true;
      }
      return false;
    });
  }

  /** A number for a file that somebody else writes. */
  reserve(): number {
    const number = this.#manifest.next;
    this.#manifest = { ...this.#manifest, next: number + 1 };
    return number;
  }

  /** Puts a compacted file in the place of those it was made from; false when that failed. */
  install(change: Replacement): boolean {
    return this.#attempt(() => {
      // What the dropped records gave way to may have been published, but not be on disk yet.
      for (let tries = 0; tries < SETTLE_TRIES; tries++) {
        this.#takeRound();
        if (this.#settled) break;
      }
      if (!this.#settled) return false;
      this.#sync();
      const { device, folder } = this.#deps;
      const manifest = replaceFiles(this.#manifest, change);
      replaceManifest(device, folder, manifest);
      this.#manifest = manifest;
      this.#endedBytes += change.bytesAdded - change.bytesDropped;
      return true;
    });
  }

  /** Does something to the log; false when the device was full or failed. */
  #attempt(work: () => boolean): boolean {
    if (this.failed || this.#standing.stuck) return false;
    try {
      return work();
    } catch (error) {
      this.#noteError(error);
      return false;
    } finally {
      this.#count();
    }
  }

  #noteError(error: unknown): void {
    const passes = isShortage(error) && !this.#file.doubtful;
    if (passes) this.#standing.noteFull(messageOf(error), true);
    else this.#standing.noteFailure(messageOf(error));
  }

  /**
   * Has changes refused before the disk is full: what was overwritten gives its room back only when
   * it is compacted, and that needs some for what it copies.
   */
  #lookForRoom(): void {
    const { device, folder, fileBytes } = this.#deps;
    const room = device.freeBytes(folder) - this.#publishedBytes();
    const reserve = reserveBytes(this.#endedBytes + this.#file.length, fileBytes);
    if (room >= reserve) {
      this.#standing.noteRoom();
      return;
    }
    const why = `compaction needs the last ${formatSize(reserve)} of the disk`;
    this.#standing.noteFull(why, false);
  }

  /** What the feeds have and no round has taken. */
  #publishedBytes(): number {
    return this.#deps.feeds.reduce((sum, feed) => sum + feed.pendingBytes, 0);
  }

  #count(): void {
    const { signals } = this.#deps;
    signals.set('pendingBytes', this.#file.pendingBytes + this.#publishedBytes());
    signals.set('files', this.#manifest.files.length);
    signals.set('logBytes', this.#endedBytes + this.#file.length);
    signals.set('records', this.#endedRecords + this.#file.summary.records);
  }

  /**
   * Has the manifest say that all of the last file is on disk, so that whatever is found missing of
   * it is damage. Where that can't be written, the next start finds the end by reading the file.
   */
  #noteEnd(): void {
    const { device, folder } = this.#deps;
    const { number, length: end, summary } = this.#file;
    const files = [...this.#manifest.files.slice(0, -1), { number, end, summary }];
    try {
      replaceManifest(device, folder, { ...this.#manifest, files });
    } catch {
      // Everything else is in order.
    }
  }

  /**
   * Writes what is still published, ends the file in order and lets go of it; false when that did
   * not succeed. The threads that publish must have ended.
   */
  close(): boolean {
    while (!this.failed && !this.#standing.stuck && this.round() > 0);
    if (this.failed || this.#standing.stuck) {
      this.#file.close();
      return false;
    }
    try {
      this.#file.finish();
      this.#confirm();
      this.#noteEnd();
      this.#standing.noteEnd();
      return true;
    } catch (error) {
      this.#standing.noteFailure(messageOf(error));
      return false;
    } finally {
      this.#file.close();
    }
  }
}
