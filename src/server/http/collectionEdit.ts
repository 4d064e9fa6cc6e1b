/** `POST /v1/collections/{key}`: the Redis commands for a change, in one CALL. */

import { messageOf } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import type { CollectionEdit, JsonBytes } from '../../protocol/collections.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { encodeCall, type WatchedKey } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { textBytes } from '../../protocol/text.js';
import { FLAG_IF_PRESENT, OP_CALL } from '../../protocol/wire.js';
import { callFailure } from './collections.js';
import type { Reply, RequestHeaders } from './exchange.js';
import { type Condition, parseCondition } from './preconditions.js';

type Argument = JsonBytes | Uint8Array | number;
/** The name, and the arguments after the key. */
type Command = readonly [string, ...Argument[]];

const MARKER_BYTES = 16;
const DECIMAL = /^[+-]?(\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;
const INFINITE = /^[+-]?inf(?:inity)?$/i;
const REMOVALS = { hash: 'HDEL', set: 'SREM', zset: 'ZREM', stream: 'XDEL' } as const;

function putCommand({ type, put }: CollectionEdit): Command | undefined {
  if (put === undefined) return undefined;
  const { field = '', value, score = '', index } = put;
  if (type === 'hash') return ['HSETEX', 'KEEPTTL', 'FIELDS', 1, field, value];
  if (type === 'stream') return ['XADD', '*', field, value];
  if (type === 'set') return ['SADD', value];
  if (type === 'zset') return ['ZADD', checkScore(score), value];
  if (typeof index === 'number') return ['LSET', index, value];
  return [index === 'head' ? 'LPUSH' : 'RPUSH', value];
}

/** The commands after a ZADD would run even if it failed. */
function checkScore(score: string): string {
  const digits = DECIMAL.exec(score)?.[1];
  const value = Number(score);
  // Redis rejects a number that overflows, or that rounds to zero.
  const isInRange =
    Number.isFinite(value) && (value !== 0 || Number(digits?.replace('.', '')) === 0);
  if (INFINITE.test(score) || (digits !== undefined && isInRange)) return score;
  throw new InvalidArgumentError('put.score: must be a number, inf or -inf');
}

function removeCommands({ type, remove }: CollectionEdit): Command[] {
  if (remove === undefined) return [];
  if (type !== 'list') return [[REMOVALS[type], remove]];
  // Redis removes from a list only by value, so the element first gets a unique one.
  const marker = systemRandom.bytes(MARKER_BYTES);
  return [
    ['LSET', remove, marker],
    ['LREM', 1, marker],
  ];
}

function bytesOf(argument: Argument): Uint8Array {
  if (argument instanceof Uint8Array) return argument;
  if (typeof argument === 'object') return Buffer.from(argument.base64, 'base64');
  return textBytes(String(argument));
}

/** The conditions are those of a PUT, as far as a watched version can express them. */
function watchedOf(key: Uint8Array, headers: RequestHeaders): WatchedKey[] {
  let condition: Condition;
  try {
    condition = parseCondition('PUT', headers);
  } catch (error) {
    throw new InvalidArgumentError(messageOf(error));
  }
  if (condition.flags === FLAG_IF_PRESENT)
    throw new InvalidArgumentError('If-Match on a collection must specify a version');
  return condition.flags === 0 ? [] : [{ key, version: condition.version ?? 0n }];
}

/** Throws `InvalidArgumentError`. */
export function collectionEditRequest(
  key: Uint8Array,
  edit: CollectionEdit,
  headers: RequestHeaders,
): Request {
  const watched = watchedOf(key, headers);
  // On an existing key, PEXPIRE would also run after a change that failed.
  if (edit.ttl_ms !== undefined && watched[0]?.version !== 0n)
    throw new InvalidArgumentError('ttl_ms needs If-None-Match: *');
  const expire: Command | undefined = edit.ttl_ms ? ['PEXPIRE', edit.ttl_ms] : undefined;
  const commands = [putCommand(edit), ...removeCommands(edit), expire]
    .filter((command) => command !== undefined)
    .map(([name, ...args]) => [name, key, ...args].map(bytesOf));
  return { id: 0, opcode: OP_CALL, key, value: encodeCall({ version: 2, commands, watched }) };
}

export function collectionEditReply(response: ResponseReader): Reply {
  return callFailure(response) ?? { status: 204, headers: [], body: '' };
}
