/** Copies keys from Orlop to Redis in batches of bounded size. */
import { asBuffer } from '../../base/asBuffer.js';
import { nameOf, storedKey } from '../../base/databases.js';
import { zlibGzip } from '../../base/zlibGzip.js';
import { packedFormOf } from '../../protocol/collections.js';
import { MAX_UNCOMPRESSED_BYTES, uncompressedLength } from '../../protocol/compression.js';
import { SECTION } from '../../protocol/streams.js';
import { decodeTaggedEntry } from '../../protocol/taggedEntry.js';
import { typedValueOf } from '../../protocol/typedValue.js';
import { ENCODING_GZIP, TYPE_MASK, TYPE_SIBLINGS, TYPE_TAGGED } from '../../protocol/wire.js';
import {
  type CopyOptions,
  inBatches,
  isSameValue,
  settleAll,
  TOO_LARGE,
  tally,
} from '../import/keyCopier.js';
import type { RedisSource, SourceItem } from '../import/redisSource.js';
import { SourceError } from '../import/respConnection.js';
import type { Page } from '../import/sourceScan.js';
import type { Item, ItemReader } from '../itemReader.js';
import { commandsOf } from './redisCommands.js';

const EXISTS = 'already in Redis';
const EXPIRED = 'expired or deleted during the export';

export const isLoss = (reason: string): boolean => reason !== EXISTS && reason !== EXPIRED;

/** Error replies that concern one key. Any other ends the export. Their text may quote values. */
const KEY_ERRORS: readonly (readonly [RegExp, string])[] = [
  [/^OOM/, 'for which Redis has no room'],
  [/^NOPERM/, 'not permitted to the Redis user'],
  [/^(MOVED|ASK|TRYAGAIN)/, 'moved to another master during the export'],
  [/^ERR (unknown|wrong number|syntax)/i, 'that need a command which this Redis lacks'],
  [/^(ERR|WRONGTYPE)/, 'refused by Redis'],
];

function reasonOf(error: unknown): string {
  const known = error instanceof SourceError && KEY_ERRORS.find(([it]) => it.test(error.reply));
  if (!known) throw error;
  return known[1];
}

/** A tagged entry that has no tags becomes its inner value. */
function withoutStalePeriod(item: Item): Item {
  const entry = item.fields.encoding === TYPE_TAGGED ? decodeTaggedEntry(item.value) : undefined;
  if (entry === undefined || entry.tags.size > 0) return item;
  return { ...item, value: entry.value, fields: { ...item.fields, encoding: entry.encoding } };
}

/** Redis stores no encoding, so a string is only its serializer's output. */
function withPlainValue(item: Item): Item {
  const { encoding } = item.fields;
  if (encoding & TYPE_MASK) return item;
  const { data } = typedValueOf({ value: item.value, encoding });
  const length = encoding & ENCODING_GZIP ? uncompressedLength(data) : Infinity;
  const plain = length <= MAX_UNCOMPRESSED_BYTES ? zlibGzip.decompress(data, length) : undefined;
  return { ...item, value: plain ?? data };
}

/** No command sets the times of a consumer, and Redis limits that of a delivery to its clock. */
function withoutTimes(member: string, value: string): string {
  const section = member.charCodeAt(0);
  return section === SECTION.consumer ? '' : value.slice(section === SECTION.pending ? 8 : 0);
}

export function isExportOf(copy: SourceItem, item: Item): boolean {
  return isSameValue(
    copy,
    withPlainValue(withoutStalePeriod(item)),
    copy.type === 'stream' ? withoutTimes : undefined,
  );
}

export class KeyExporter {
  exported = 0;
  /** The number of keys by reason. */
  readonly skipped = new Map<string, number>();
  readonly #orlop: ItemReader;
  readonly #options: CopyOptions;

  constructor(orlop: ItemReader, options: CopyOptions) {
    this.#orlop = orlop;
    this.#options = options;
  }

  /** Throws if Redis or Orlop fails for a reason other than one key. */
  async copy({ source: redis, target: database, keys }: Page): Promise<void> {
    const { maxBytes } = this.#options;
    const sized = await Promise.all(
      keys.map(async (key) => ({ key, bytes: await this.#orlop.memoryUsage(database, key) })),
    );
    for (const { key, bytes } of sized) if (bytes > maxBytes) this.#count(key, TOO_LARGE);
    for (const batch of inBatches(sized.filter(({ bytes }) => bytes <= maxBytes))) {
      const items = await this.#orlop.read(batch.map(({ key }) => storedKey(database, key)));
      tally(this.skipped, EXPIRED, batch.length - items.length);
      const copies = items.map(async (item) => {
        const key = asBuffer(nameOf(item.key));
        this.#count(key, await this.#copyItem(redis, key, item).catch(reasonOf));
      });
      await settleAll(copies);
    }
  }

  #count(key: Buffer, reason: string | undefined): void {
    if (reason === undefined) this.exported++;
    else {
      tally(this.skipped, reason);
      this.#options.onSkip(key, reason);
    }
  }

  /** Resolves to the reason why the item was skipped, if it was. */
  async #copyItem(redis: RedisSource, key: Buffer, stored: Item): Promise<string | undefined> {
    const item = withoutStalePeriod(stored);
    const { encoding } = item.fields;
    if (item.isChanging) return 'too large to be read while they change';
    if (encoding === TYPE_SIBLINGS) return 'with siblings, which Redis cannot hold';
    if (encoding === TYPE_TAGGED) return 'with tags, which Redis could not invalidate';
    if (!this.#options.replace && !(await redis.lacks(key))) {
      const copy = await redis.read(await redis.describe(key));
      return copy && isExportOf(copy, item) ? EXISTS : `${EXISTS} with another value`;
    }
    const commands = () => commandsOf(key, packedFormOf(encoding), withPlainValue(item));
    await redis.write(key, { [Symbol.iterator]: commands });
    return undefined;
  }
}
