/**
 * Writes an imported value with its TTL, in one atomic request. Only a collection that exceeds the
 * limits of a request is written in parts.
 */
import { systemClock } from '../../base/clock.js';
import { databaseOf, higherVersion, nameOf } from '../../base/databases.js';
import { KIB } from '../../base/sizes.js';
import { takeUsedKeys } from '../../protocol/changes.js';
import {
  COLLECTION_KINDS,
  COLLECTION_TYPES,
  type CollectionType,
  collectionTypeOf,
  RESTORE_COLLECTION,
} from '../../protocol/collections.js';
import { CommandError, errorOfStatus, TooLargeError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { writeString } from '../../protocol/packed.js';
import { delRequest, metaRequest, setRequest } from '../../protocol/requestBuilders.js';
import { encodeCall } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readApplied, readOk, readTtl } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { restoreCollectionRequest } from '../../protocol/storedItems.js';
import { readText } from '../../protocol/text.js';
import { PackedValue } from '../../protocol/value.js';
import { FLAG_WITH_META, OP_CALL } from '../../protocol/wire.js';
import type { Item } from '../itemReader.js';
import type { RawClient } from '../rawClient.js';
import { parseScore, type SourceItem } from './redisSource.js';

/** A part stays far below a node's budget of work. The first takes most collections at once. */
const FIRST_PART_ELEMENTS = 1000;
/** Beyond `FEW_OPERATIONS` of `assembly/redis/commit.ts`, each part would rewrite all others. */
const PART_ELEMENTS = 250;
const PART_BYTES = 128 * KIB;

/** By type: the commands that add and count elements, and the number of words in an element. */
const COMMANDS = {
  hash: ['HSET', 'HLEN', 2],
  list: ['RPUSH', 'LLEN', 1],
  set: ['SADD', 'SCARD', 1],
  zset: ['ZADD', 'ZCARD', 2],
} as const;

/**
 * Returns the last reply, or undefined if a watched key has changed. All commands of the call reply
 * with an integer, OK or an error, so each reply is one line.
 */
function readLastReply(response: ResponseReader): string | undefined {
  if (response.status === STATUS.VERSION_MISMATCH) return undefined;
  readOk(response);
  const replies = readText(response.bytes, response.bodyAt, response.bodyEnd);
  const error = /^-(.*)\r$/m.exec(replies)?.[1];
  if (error === undefined) return replies.split('\r\n').at(-2);
  throw / exceeds? /.test(error) ? errorOfStatus(STATUS.TOO_LARGE) : new CommandError(error);
}

/** The end of the part that begins at `start`. */
function partEnd(words: readonly Buffer[], start: number, elementWords: number): number {
  const elements = start === 0 ? FIRST_PART_ELEMENTS : PART_ELEMENTS;
  const limit = Math.min(words.length, start + elements * elementWords);
  let end = start;
  for (let bytes = 0; end < limit && (bytes < PART_BYTES || end % elementWords !== 0); end++)
    bytes += words[end]?.length ?? 0;
  return end;
}

interface WriteOptions {
  /** In milliseconds, or Infinity. */
  readonly ttl: number;
  readonly ifAbsent: boolean;
}

/** Resolves to the version of the key, or to undefined if `ifAbsent` prevented the write. */
export function writeItem(
  client: RawClient,
  database: number,
  key: Buffer,
  item: SourceItem,
  options: WriteOptions,
): Promise<bigint | undefined> {
  if (!Buffer.isBuffer(item.value))
    return new CollectionWriter(client, database, key, options).write(item);
  const request = setRequest(key, item.value, options, true);
  request.database = database;
  return client.send(request, (response) =>
    readApplied(response) ? (response.version() ?? 0n) : undefined,
  );
}

function pack(type: CollectionType, words: readonly Buffer[]): Uint8Array {
  const writer = new FrameWriter();
  writer.u32(type === 'zset' ? words.length / 2 : words.length);
  if (type === 'zset') {
    for (let at = words.length - 2; at >= 0; at -= 2)
      writeString(writer, words[at + 1] as Buffer, parseScore(String(words[at])));
  } else for (const word of words) writeString(writer, word);
  return writer.frame();
}

/** Writes one collection. Each of its requests can be sent twice. */
class CollectionWriter {
  readonly #client: RawClient;
  readonly #database: number;
  readonly #key: Buffer;
  readonly #ifAbsent: boolean;
  readonly #expiryMs: number;
  #version = 0n;

  constructor(client: RawClient, database: number, key: Buffer, { ttl, ifAbsent }: WriteOptions) {
    this.#client = client;
    this.#database = database;
    this.#key = key;
    this.#ifAbsent = ifAbsent;
    this.#expiryMs = systemClock.monotonicMs() + ttl;
  }

  /** Resolves like `writeItem`. */
  async write(item: SourceItem): Promise<bigint | undefined> {
    const type = item.type as CollectionType;
    const words = item.value as readonly Buffer[];
    const [, , elementWords] = COMMANDS[type];
    try {
      if (partEnd(words, 0, elementWords) < words.length) return await this.#restore(type, words);
    } catch (error) {
      if (!(error instanceof TooLargeError)) throw error;
    }
    return this.#writeParts(type, words);
  }

  async #restore(type: CollectionType, words: readonly Buffer[]): Promise<bigint | undefined> {
    const kind = COLLECTION_KINDS[COLLECTION_TYPES.indexOf(type)] as number;
    const restore = [...this.#command(RESTORE_COLLECTION, kind, 0), pack(type, words)];
    const reply = await this.#call([restore, ...this.#expiryCommands()], this.#ifAbsent);
    return reply === undefined ? undefined : this.#version;
  }

  /** If a part fails, the key is deleted, so that no fragment stays. */
  async #writeParts(type: CollectionType, words: readonly Buffer[]): Promise<bigint | undefined> {
    const [add, count, elementWords] = COMMANDS[type];
    for (let start = 0, end = 0; start < words.length; start = end) {
      end = partEnd(words, start, elementWords);
      const isFirst = start === 0;
      const adding = this.#command(add).concat(words.slice(start, end));
      const commands = [adding, ...this.#expiryCommands()];
      if (isFirst && !this.#ifAbsent) commands.unshift(this.#command('DEL'));
      if (!isFirst && type === 'list') commands.unshift(this.#command('LTRIM', 0, start - 1));
      // The count reveals a key that was evicted, or changed by another client, between two parts.
      if (!isFirst) commands.push(this.#command(count));
      try {
        const reply = await this.#call(commands, isFirst && this.#ifAbsent);
        if (reply === undefined) return undefined;
        const hasExpired = systemClock.monotonicMs() >= this.#expiryMs;
        if (!isFirst && reply !== `:${end / elementWords}` && !hasExpired)
          throw new CommandError('the key was evicted or changed between its parts');
      } catch (error) {
        if (!isFirst) await deleteItem(this.#client, this.#database, this.#key);
        throw error;
      }
    }
    return this.#version;
  }

  #command(name: string, ...numbers: number[]): Uint8Array[] {
    return [Buffer.from(name), this.#key, ...numbers.map((number) => Buffer.from(String(number)))];
  }

  #expiryCommands(): Uint8Array[][] {
    const leftMs = Math.ceil(this.#expiryMs - systemClock.monotonicMs());
    return Number.isFinite(leftMs) ? [this.#command('PEXPIRE', leftMs)] : [];
  }

  /** Resolves like `readLastReply`. */
  #call(commands: Uint8Array[][], ifAbsent: boolean): Promise<string | undefined> {
    const database = this.#database;
    const key = this.#key;
    const watched = ifAbsent ? [{ key, version: 0n }] : [];
    const value = encodeCall({ version: 2, commands, watched });
    const request = { id: 0, opcode: OP_CALL, flags: FLAG_WITH_META, database, key, value };
    return this.#client.send(request, (response) => {
      const used = response.status === STATUS.OK ? takeUsedKeys(response) : undefined;
      while (used?.next()) this.#version = higherVersion(this.#version, used.version());
      return readLastReply(response);
    });
  }
}

export function deleteItem(client: RawClient, database: number, key: Buffer): Promise<boolean> {
  return client.send({ ...delRequest(key, undefined, false), database }, readApplied);
}

/** Both fields are undefined if the key is absent. */
export function readMeta(client: RawClient, database: number, key: Buffer) {
  return client.send({ ...metaRequest(key), database }, (response) => {
    const ttlMs = readTtl(response);
    return { ttlMs, version: ttlMs === undefined ? undefined : response.version() };
  });
}

/**
 * Writes a value or a collection as another node stored it. Resolves to false if the key exists.
 */
export function writeStoredItemIfAbsent(
  client: Pick<RawClient, 'send'>,
  { key, value, fields }: Item,
): Promise<boolean> {
  const { encoding, expiryMs } = fields;
  if (collectionTypeOf(encoding) === undefined) {
    const options = { ifAbsent: true, expiresAt: expiryMs || undefined };
    const request = setRequest(nameOf(key), new PackedValue(value, encoding), options, false);
    return client.send({ ...request, database: databaseOf(key) }, readApplied);
  }
  const request = restoreCollectionRequest({ key, value, encoding, expiryMs }, true);
  return client.send(request, (response) => readLastReply(response) !== undefined);
}
