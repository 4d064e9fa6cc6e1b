import { type Random, seededRandom } from '../../src/base/random.js';
import { type Reply, ReplyError } from '../../src/protocol/resp/reply.js';
import { expandRanges } from '../../src/protocol/resp/replyWriter.js';
import { runCommand } from '../../src/redis/engine/commandTable.js';
import type { Item, KeyPage, Keyspace } from '../../src/redis/datatypes/keyspace.js';
import { TOO_LARGE } from '../../src/redis/datatypes/packed.js';
import { seed } from './seed.js';

export type Word = string | number | bigint | Uint8Array;

/** A `Keyspace` in a `Map`, with a clock that the test sets. */
export class MemoryKeyspace implements Keyspace {
  user = 'default';
  nowMs = 1_800_000_000_000;
  random: Random = seededRandom(seed);
  maxValueBytes = 1024 * 1024;
  /** The number of calls of `set`, and of `delete` on an existing key. */
  writes = 0;
  /** By the key as Latin-1. */
  readonly items = new Map<string, Item>();

  get(key: Buffer): Item | undefined {
    const item = this.items.get(key.toString('latin1'));
    return (item?.expiryMs ?? Infinity) > this.nowMs ? item : undefined;
  }

  set(key: Buffer, item: Item): void {
    if (item.value.length > this.maxValueBytes) throw new ReplyError(TOO_LARGE);
    this.writes++;
    if ((item.expiryMs ?? Infinity) > this.nowMs) this.items.set(key.toString('latin1'), item);
    else this.items.delete(key.toString('latin1'));
  }

  delete(key: Buffer): boolean {
    const existed = this.get(key) !== undefined;
    if (existed) this.writes++;
    this.items.delete(key.toString('latin1'));
    return existed;
  }

  scan(): KeyPage {
    return { cursor: 0, keys: [...this.items.keys()].map((key) => Buffer.from(key, 'latin1')) };
  }

  publish(): number {
    return 0;
  }

  /** Runs a command. A single string is split at spaces. Bulk strings come back as UTF-8 text. */
  run(...words: Word[]): Reply {
    const [first] = words;
    const split = words.length === 1 && typeof first === 'string' ? first.split(' ') : words;
    const args = split.map((word) =>
      word instanceof Uint8Array ? Buffer.from(word) : Buffer.from(String(word)),
    );
    return readable(runCommand(this, args));
  }
}

function readable(reply: Reply): Reply {
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString();
  if (typeof reply === 'bigint' && Number.isSafeInteger(Number(reply))) return Number(reply);
  if (reply === null || typeof reply !== 'object') return reply;
  if ('bounds' in reply) return readable(expandRanges(reply));
  if ('items' in reply) return { type: reply.type, items: reply.items.map(readable) };
  return 'type' in reply ? reply : reply.map(readable);
}
