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
const READS = { hash: 'HGET', list: 'LINDEX', set: 'SISMEMBER', zset: 'ZSCORE' } as const;

/**
 * Runs the commands of an edit if its element is as expected. Watching the key would not do,
 * because the version of a busy collection changes faster than anyone can read it. The arguments
 * are one of `READS`, the element's name or index, its expected reply after a `=` or else nothing,
 * the name that it gets, and the commands without their key, each after its number of words.
 */
const IF_EXPECTED = `
local key, read, name, expected, newName = KEYS[1], unpack(ARGV, 1, 4)
local function find(element)
  local reply = redis.call(read, key, element)
  return reply ~= 0 and reply and '=' .. reply or ''
end
local found = find(name)
if read == 'ZSCORE' and tonumber(found:sub(2)) == (tonumber(expected:sub(2)) or '') then
  found = expected
end
if found ~= expected and expected ~= '' then
  return redis.error_reply('MISMATCH the element has changed since it was read')
end
if found ~= expected or (newName ~= name and find(newName) ~= '') then
  return redis.error_reply('EXISTS an element with this name exists already')
end
local expiry = -1
if read == 'HGET' and newName ~= name then
  expiry = redis.call('HPEXPIRETIME', key, 'FIELDS', 1, name)[1]
end
local at = 5
while ARGV[at] do
  redis.call(ARGV[at + 1], key, unpack(ARGV, at + 2, at + ARGV[at]))
  at = at + ARGV[at] + 1
end
if expiry > 0 then
  redis.call('HPEXPIREAT', key, string.format('%.0f', expiry), 'FIELDS', 1, newName)
end`;

/** Replaces the only element of a list that has a value. Without a new value, it removes it. */
const IF_UNIQUE = `
local key, expected, value = KEYS[1], ARGV[1], ARGV[2]
local found = redis.call('LPOS', key, expected, 'COUNT', 2)
if #found == 0 then
  return redis.error_reply('MISMATCH the element has changed since it was read')
end
if #found > 1 then return redis.error_reply('EXISTS several elements have this value') end
if value then redis.call('LSET', key, found[1], value) else redis.call('LREM', key, 1, expected) end
`;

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

/** The arguments of `IF_EXPECTED` that precede the commands. */
function expectationOf({ type, put, remove, expect }: CollectionEdit): Argument[] {
  const putName = type === 'list' ? put?.index : (put?.field ?? put?.value);
  const name = remove ?? putName;
  if (type === 'stream' || name === undefined || (type === 'list' && typeof name !== 'number'))
    throw new InvalidArgumentError('expect needs a field, a member, or an index of a list');
  if (!expect && remove !== undefined)
    throw new InvalidArgumentError('expect must not be null with remove');
  if (expect && (type === 'zset') !== (expect.score !== undefined))
    throw new InvalidArgumentError('expect.score is needed for a sorted set, and only for that');
  const reply = expect && bytesOf(type === 'set' ? 1 : (expect.score ?? expect.value));
  const expected = reply ? Buffer.concat([textBytes('='), reply]) : '';
  return [READS[type], name, expected, putName ?? name];
}

/** The script that runs `changes` if the element is as the edit expects. */
function scriptOf(key: Uint8Array, edit: CollectionEdit, changes: readonly Command[]): Argument[] {
  const { type, put, expect } = edit;
  const expectation = expectationOf(edit);
  if (!expect?.unique) {
    const commands = changes.flatMap((command) => [command.length, ...command]);
    return ['EVAL', IF_EXPECTED, 1, key, ...expectation, ...commands];
  }
  if (type !== 'list') throw new InvalidArgumentError('expect.unique is only for a list');
  return ['EVAL', IF_UNIQUE, 1, key, expect.value, ...(put ? [put.value] : [])];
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
  const changes = [putCommand(edit), ...removeCommands(edit), expire].filter(
    (command) => command !== undefined,
  );
  const calls =
    edit.expect === undefined
      ? changes.map(([name, ...args]) => [name, key, ...args])
      : [scriptOf(key, edit, changes)];
  const commands = calls.map((words) => words.map(bytesOf));
  return { id: 0, opcode: OP_CALL, key, value: encodeCall({ version: 2, commands, watched }) };
}

export function collectionEditReply(response: ResponseReader): Reply {
  return callFailure(response) ?? { status: 204, headers: [], body: '' };
}
