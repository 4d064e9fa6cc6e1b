/**
 * Hinted handoff, as in Dynamo and Cassandra: writes that cannot be delivered to a replica are
 * stored as hints and replayed when it returns.
 *
 * `HintStore` combines the in-memory `HintBuffer` with the `HintFile`, if the node has a data
 * directory. It loads the previous run's hints at startup and is flushed after each replication
 * tick. One `HintDispatcher` per peer replays them.
 */

import type { Clock } from '../../../base/clock.js';
import { keyOfClear } from '../../../base/databases.js';
import { messageOf } from '../../../base/errors.js';
import type { Logger } from '../../../base/logger.js';
import { isEarlyPart } from '../../../protocol/parts.js';
import { RequestReader } from '../../../protocol/requestReader.js';
import { FLAG_VERSION, OP_CLEAR } from '../../../protocol/wire.js';
import type { NodeContext } from '../nodeContext.js';
import { HintBuffer, type HintLimits } from './hintBuffer.js';
import { HintFile, type HintLocation, readHints } from './hintFile.js';

/** Size and age limits for hints, over all peers. */
export const HINT_LIMITS = { bytes: 64 * 1024 * 1024, ageMs: 3 * 3600 * 1000 };

export interface HintStoreDeps extends Pick<NodeContext, 'clock' | 'random' | 'log'> {
  readonly limits: HintLimits;
  /** Undefined keeps hints in memory only. */
  readonly location: HintLocation | undefined;
}

export class HintStore {
  readonly hints: HintBuffer;
  /** Corrupt bytes discarded from the previous run's file; 1 if it was unreadable. */
  #corruptBytes = 0;
  readonly #file: HintFile | undefined;

  constructor({ limits, location, clock, random, log }: HintStoreDeps) {
    if (location === undefined) {
      this.hints = new HintBuffer(limits);
      return;
    }
    const { folder } = location;
    const onError = (error: unknown): void => {
      log.error(
        { folder, reason: messageOf(error) },
        'failed to write the hint file; hints are now kept in memory only',
      );
    };
    const { memoryBytes } = limits;
    const file = new HintFile({ ...location, clock, random, memoryBytes, onError });
    this.hints = new HintBuffer(limits, file);
    this.#file = file;
    this.#corruptBytes = this.#restore(location, clock, log);
    file.rewrite(this.hints.all());
  }

  #restore({ device, folder, fileName }: HintLocation, clock: Clock, log: Logger): number {
    try {
      const { hints, corruptBytes } = readHints(device, folder, clock, fileName);
      const nowMs = clock.monotonicMs();
      for (const [id, stored] of hints) this.hints.restore(id, stored, nowMs);
      if (hints.length > 0) log.info({ hints: hints.length }, 'loaded hints from the previous run');
      if (corruptBytes > 0) {
        log.error({ folder, corruptBytes }, 'discarded a corrupt part of the hint file');
      }
      return corruptBytes;
    } catch (error) {
      log.error({ folder, reason: messageOf(error) }, 'failed to read the hint file');
      return 1;
    }
  }

  /** If hints of the previous run were lost, marks the first peers of this run for repair. */
  onPeers(ids: readonly string[]): void {
    if (this.#corruptBytes === 0 || ids.length === 0) return;
    for (const id of ids) this.hints.markNeedsRepair(id);
    this.#corruptBytes = 0;
  }

  /** Stores the writes in `frames` as hints for node `id`, skipping those below `minVersion`. */
  addFrames(id: string, frames: readonly Uint8Array[], nowMs: number, minVersion = 0n): void {
    for (const frame of frames) {
      const reader = new RequestReader(frame);
      while (reader.next()) {
        const bytes = reader.opcode === OP_CLEAR ? keyOfClear(reader.encoding) : reader.key();
        const key = Buffer.from(bytes).toString('latin1');
        const version = reader.field(FLAG_VERSION) ?? 0n;
        // The hint for a last part makes the sender copy the whole collection.
        if (version < minVersion || isEarlyPart(reader.encoding, reader.end - reader.valueAt))
          continue;
        const record = frame.slice(reader.at, reader.end);
        this.hints.add(id, { key, version, record }, nowMs);
      }
    }
  }

  /** Whether hints survive a restart. */
  get isPersistent(): boolean {
    return this.#file !== undefined;
  }

  flush(isLast = false): void {
    this.#file?.flush(this.hints.entryBytes, () => this.hints.all(), isLast);
  }

  close(): void {
    this.flush(true);
    this.#file?.close();
  }
}
