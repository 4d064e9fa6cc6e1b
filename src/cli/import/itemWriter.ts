/** Writes an imported value with its TTL. All but a large collection take one atomic request. */
import { systemClock } from '../../base/clock.js';
import { databaseOf, higherVersion, nameOf } from '../../base/databases.js';
import { KIB } from '../../base/sizes.js';
import { takeUsedKeys } from '../../protocol/changes.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { CommandError, errorOfStatus } from '../../protocol/errors.js';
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
import type { SourceItem } from './redisSource.js';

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
  if (!Buffer.isBuffer(item.value)) return writeCollection(client, database, key, item, options);
  const request = setRequest(key, item.value, options, true);
  request.database = database;
  return client.send(request, (response) =>
    readApplied(response) ? (response.version() ?? 0n) : undefined,
  );
}

/** Every part can be sent twice. If one fails, the key is deleted, so that no fragment stays. */
async function writeCollection(
  client: RawClient,
  database: number,
  key: Buffer,
  { type, value }: SourceItem,
  { ttl, ifAbsent }: WriteOptions,
): Promise<bigint | undefined> {
  const words = value as readonly Buffer[];
  const [add, count, elementWords] = COMMANDS[type as keyof typeof COMMANDS];
  const expiryMs = systemClock.monotonicMs() + ttl;
  const command = (name: string, ...numbers: number[]): Buffer[] => [
    Buffer.from(name),
    key,
    ...numbers.map((number) => Buffer.from(String(number))),
  ];
  let version = 0n;
  const read = (response: ResponseReader): string | undefined => {
    const used = response.status === STATUS.OK ? takeUsedKeys(response) : undefined;
    while (used?.next()) version = higherVersion(version, used.version());
    return readLastReply(response);
  };
  for (let start = 0, end = 0; start < words.length; start = end) {
    end = partEnd(words, start, elementWords);
    const commands = [command(add).concat(words.slice(start, end))];
    if (start === 0 && !ifAbsent) commands.unshift(command('DEL'));
    else if (start > 0 && type === 'list') commands.unshift(command('LTRIM', 0, start - 1));
    // The count reveals a key that was evicted, or changed by another client, between two parts.
    const isCounted = start > 0;
    const leftMs = Math.ceil(expiryMs - systemClock.monotonicMs());
    if (Number.isFinite(ttl)) commands.push(command('PEXPIRE', leftMs));
    if (isCounted) commands.push(command(count));
    const watched = ifAbsent && start === 0 ? [{ key, version: 0n }] : [];
    const call = encodeCall({ version: 2, commands, watched });
    try {
      const request = { id: 0, opcode: OP_CALL, flags: FLAG_WITH_META, database, key, value: call };
      const reply = await client.send(request, read);
      if (reply === undefined) return undefined;
      const hasExpired = systemClock.monotonicMs() >= expiryMs;
      if (isCounted && reply !== `:${end / elementWords}` && !hasExpired)
        throw new CommandError('the key was evicted or changed between its parts');
    } catch (error) {
      if (start > 0) await deleteItem(client, database, key);
      throw error;
    }
  }
  return version;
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
