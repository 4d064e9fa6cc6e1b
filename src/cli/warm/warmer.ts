/** Writes the items that a cluster lacks, at a limited rate, and counts the skipped ones. */
import type { Runtime } from '../../base/runtime.js';
import { sleep } from '../../base/timers.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import {
  CommandError,
  ForbiddenError,
  NoSpaceError,
  TooLargeError,
} from '../../protocol/errors.js';
import { isPart } from '../../protocol/parts.js';
import { TYPE_SIBLINGS } from '../../protocol/wire.js';
import { writeStoredItemIfAbsent } from '../import/itemWriter.js';
import { inBatches, NO_SPACE, tally } from '../import/keyCopier.js';
import type { Item } from '../itemReader.js';
import type { RawClient } from '../rawClient.js';

/** The reasons for a skip that do not count as a failure. */
const EXISTS = 'already present';
const EXPIRED = 'expired';
/** A limited rate is kept over each such interval, so that the target sees no bursts. */
const INTERVAL_MS = 50;

/** Whether a key that was skipped for `reason` is missing from the target. */
export const isLoss = (reason: string): boolean => reason !== EXISTS && reason !== EXPIRED;

export interface WarmerDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly target: Pick<RawClient, 'send'>;
  /** Called with the number of items that were just copied or skipped. */
  readonly onProgress: (items: number) => void;
}

function skipReasonOf(error: unknown): string {
  if (error instanceof TooLargeError) return 'too large';
  if (error instanceof NoSpaceError) return NO_SPACE;
  if (error instanceof ForbiddenError) return 'not writable by this user';
  if (error instanceof CommandError) return 'refused as malformed';
  throw error;
}

export class Warmer {
  copied = 0;
  /** The number of skipped keys, by reason. */
  readonly skipped = new Map<string, number>();
  readonly #deps: WarmerDeps;
  readonly #batchKeys: number;
  readonly #bucket: TokenBucket;
  #partSkipReason: string | undefined;

  /** `keysPerSecond` may be Infinity. */
  constructor(deps: WarmerDeps, keysPerSecond: number) {
    this.#deps = deps;
    this.#batchKeys = Math.ceil((keysPerSecond / 1000) * INTERVAL_MS);
    // Time lost to a slow source or target is not made up for.
    this.#bucket = new TokenBucket(deps.clock, { perSecond: keysPerSecond, burstSeconds: 0 });
  }

  /** Throws if the target fails for a reason other than one key. */
  async copy(items: readonly Item[]): Promise<void> {
    for (const item of items.filter(({ fields }) => isPart(fields.encoding)))
      await this.#copyPart(item);
    await this.#copyWhole(items.filter(({ fields }) => !isPart(fields.encoding)));
  }

  /** The parts of a collection are consecutive, and count as one item. */
  async #copyPart(item: Item): Promise<void> {
    this.#partSkipReason ??= await this.#copyItem(item).catch(skipReasonOf);
    if (item.fields.kind === 'part') return;
    this.#count(this.#partSkipReason);
    this.#partSkipReason = undefined;
    this.#deps.onProgress(1);
  }

  #count(reason: string | undefined): void {
    if (reason === undefined) this.copied++;
    else tally(this.skipped, reason);
  }

  async #copyWhole(items: readonly Item[]): Promise<void> {
    const { timers, onProgress } = this.#deps;
    const sized = items.map((item) => ({ item, bytes: item.key.length + item.value.length }));
    for (const batch of inBatches(sized, this.#batchKeys)) {
      if (batch.length === 0) return;
      // Each batch waits for the one before it, so that the last is not followed by a pause.
      const waitMs = this.#bucket.take(0);
      if (waitMs > 0) await sleep(timers, waitMs);
      this.#bucket.take(batch.length);
      const reasons = await Promise.all(
        batch.map(({ item }) => this.#copyItem(item).catch(skipReasonOf)),
      );
      for (const reason of reasons) this.#count(reason);
      onProgress(batch.length);
    }
  }

  /** Resolves to the reason why the item was skipped, if it was. */
  async #copyItem(item: Item): Promise<string | undefined> {
    const { encoding, expiryMs } = item.fields;
    if (expiryMs !== 0 && expiryMs <= this.#deps.clock.nowMs()) return EXPIRED;
    if (item.isChanging) return 'too large to be read while they change';
    if (encoding === TYPE_SIBLINGS) return 'with siblings, which only orlop restore copies';
    return (await writeStoredItemIfAbsent(this.#deps.target, item)) ? undefined : EXISTS;
  }
}
