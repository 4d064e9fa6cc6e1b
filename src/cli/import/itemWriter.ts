/**
 * Writes an imported value with its TTL, in one atomic request. Only a collection that exceeds the
 * limits of a request is written in parts, which the last one makes visible.
 *
 * The value is written in place, because a temporary key would need the same slot, the same
 * permissions and room of its own.
 */
import { systemClock } from '../../base/clock.js';
import { databaseOf, higherVersion, nameOf } from '../../base/databases.js';
import { systemRandom } from '../../base/random.js';
import { KIB } from '../../base/sizes.js';
import { sumOf } from '../../base/sum.js';
import { takeUsedKeys } from '../../protocol/changes.js';
import {
  COLLECTION_KINDS,
  COLLECTION_TYPES,
  type CollectionType,
  collectionTypeOf,
  type PackedForm,
  packedFormOf,
  RESTORE_COLLECTION,
} from '../../protocol/collections.js';
import { CommandError, errorOfStatus, TooLargeError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { splitIntoParts, writeString } from '../../protocol/packed.js';
import { isPart, PART_START_AT } from '../../protocol/parts.js';
import type { Request } from '../../protocol/request.js';
import { delRequest, metaRequest, setRequest } from '../../protocol/requestBuilders.js';
import { encodeCall } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readApplied, readOk, readTtl } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { restoreCollectionRequest } from '../../protocol/storedItems.js';
import { readText } from '../../protocol/text.js';
import { PackedValue } from '../../protocol/value.js';
import {
  ENCODING_PART,
  FLAG_EXPIRY,
  FLAG_IF_ABSENT,
  FLAG_TTL,
  FLAG_WITH_META,
  OP_CALL,
  OP_SET,
  TYPE_EXPIRING_HASH,
} from '../../protocol/wire.js';
import type { Item } from '../itemReader.js';
import type { RawClient } from '../rawClient.js';
import { parseScore, type SourceItem } from './redisSource.js';

/** Within these limits, a collection is written by the command that adds its elements. */
export const COMMAND_WORDS = 1000;
const COMMAND_BYTES = 128 * KIB;
export const ADDING_COMMANDS = { hash: 'HSET', list: 'RPUSH', set: 'SADD', zset: 'ZADD' } as const;
/** The second is for a node with a small `max-value`. */
const PART_BYTES = [128 * KIB, KIB];
/** A node takes no smaller collection in parts. */
const MAX_PACKED_BYTES = 4 * KIB;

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

type Sender = Pick<RawClient, 'send'>;
/** The fields of a SET that all parts of a collection share. */
type PartFields = Pick<Request, 'database' | 'key' | 'ttlMs' | 'expiryMs'> & {
  flags: number;
  encoding: number;
};

/** Resolves like `writeItem`. */
function writePart(
  client: Sender,
  fields: PartFields,
  value: Uint8Array,
): Promise<bigint | undefined> {
  const flags = fields.flags | FLAG_WITH_META;
  const encoding = fields.encoding | ENCODING_PART;
  return client.send({ ...fields, id: 0, opcode: OP_SET, flags, encoding, value }, (response) => {
    if (response.status === STATUS.NOT_FOUND)
      throw new CommandError('the key was evicted or moved between its parts');
    if (response.status === STATUS.BAD_REQUEST) throw new CommandError('a part is malformed');
    return readApplied(response) ? (response.version() ?? 0n) : undefined;
  });
}

/** Writes a collection whose single request has failed with `error`. Resolves like `writeItem`. */
async function retryInParts(
  client: Sender,
  fieldsNow: () => PartFields,
  packed: Uint8Array,
  error: unknown,
  [partBytes, ...smaller] = PART_BYTES,
): Promise<bigint | undefined> {
  if (!(error instanceof TooLargeError) || !partBytes || packed.length <= MAX_PACKED_BYTES)
    throw error;
  const type = packedFormOf(fieldsNow().encoding) as PackedForm;
  let version: bigint | undefined;
  try {
    for (const part of splitIntoParts(type, packed, systemRandom.bytes(PART_START_AT), partBytes)) {
      version = await writePart(client, fieldsNow(), part);
      if (version === undefined) break;
    }
  } catch (next) {
    return retryInParts(client, fieldsNow, packed, next, smaller);
  }
  return version;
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

function packExpiring(pairs: readonly Buffer[], deadlines: readonly number[]): Uint8Array {
  const fields = deadlines.map((deadline, n) => ({ deadline, n, name: pairs[2 * n] as Buffer }));
  // The difference of two infinities is NaN, which leaves the order to the names too.
  fields.sort((a, b) => a.deadline - b.deadline || a.name.compare(b.name));
  const writer = new FrameWriter();
  writer.u32(pairs.length);
  for (const { deadline, n, name } of fields) {
    writeString(writer, name, deadline);
    writeString(writer, pairs[2 * n + 1] as Buffer);
  }
  return writer.frame();
}

/** Writes one collection. */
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
    const adding = type === 'stream' ? undefined : ADDING_COMMANDS[type];
    const isSmall =
      adding !== undefined &&
      words.length <= COMMAND_WORDS &&
      sumOf(words, ({ length }) => length) < COMMAND_BYTES;
    const expiring = item.deadlines && packExpiring(words, item.deadlines);
    const plainKind = COLLECTION_KINDS[COLLECTION_TYPES.indexOf(type)] as number;
    const kind = expiring ? TYPE_EXPIRING_HASH : plainKind;
    const packed = expiring ?? (isSmall ? undefined : pack(type, words));
    const commands = packed
      ? [[...this.#command(RESTORE_COLLECTION, kind, 0), packed]]
      : [
          ...(this.#ifAbsent ? [] : [this.#command('DEL')]),
          this.#command(adding as string).concat(words),
        ];
    try {
      const reply = await this.#call([...commands, ...this.#expiryCommands()], this.#ifAbsent);
      return reply === undefined ? undefined : this.#version;
    } catch (error) {
      return retryInParts(
        this.#client,
        () => this.#partFields(kind),
        packed ?? pack(type, words),
        error,
      );
    }
  }

  #partFields(encoding: number): PartFields {
    const ttlMs = Math.max(1, Math.ceil(this.#expiryMs - systemClock.monotonicMs()));
    const flags = (Number.isFinite(ttlMs) ? FLAG_TTL : 0) | (this.#ifAbsent ? FLAG_IF_ABSENT : 0);
    return { database: this.#database, key: this.#key, flags, encoding, ttlMs };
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
export async function writeStoredItemIfAbsent(
  client: Pick<RawClient, 'send'>,
  { key, value, fields }: Item,
): Promise<boolean> {
  const { encoding, expiryMs } = fields;
  const flags = FLAG_IF_ABSENT | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
  const partFields = { database: databaseOf(key), key: nameOf(key), flags, encoding, expiryMs };
  if (isPart(encoding)) return (await writePart(client, partFields, value)) !== undefined;
  if (collectionTypeOf(encoding) === undefined) {
    const options = { ifAbsent: true, expiresAt: expiryMs || undefined };
    const request = setRequest(nameOf(key), new PackedValue(value, encoding), options, false);
    return client.send({ ...request, database: databaseOf(key) }, readApplied);
  }
  const request = restoreCollectionRequest({ key, value, encoding, expiryMs }, true);
  return client
    .send(request, (response) => readLastReply(response) !== undefined)
    .catch(
      async (error) => (await retryInParts(client, () => partFields, value, error)) !== undefined,
    );
}
