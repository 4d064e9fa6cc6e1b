/**
 * The flags and key positions that COMMAND reports. They are those of Redis 8.8, because cluster
 * clients and proxies route by them; they decide nothing in Orlop. A test compares them with Redis.
 */
import type { CommandInfo, KeySpec } from '../../engine/redisCommand.js';

const words = (text: string): string[] => text.split(/\s+/);

/** The names of the server commands by their flags. `parent|*` stands for the other subcommands. */
const SERVER_FLAGS: Readonly<Record<string, string>> = {
  'loading stale':
    'info command command|* cluster|* client|help pubsub|help script|help object|help ' +
    'xgroup|help xinfo|help',
  'loading stale fast': 'readonly readwrite echo select time',
  'noscript loading stale': 'client|* acl|whoami',
  'noscript loading stale fast no_auth allow_busy': 'auth hello quit reset',
  'noscript loading stale fast allow_busy': 'multi discard watch unwatch',
  'noscript loading stale fast': 'role',
  'noscript loading stale skip_slowlog': 'exec',
  'admin loading stale': 'slowlog|*',
  'admin noscript loading stale': 'client|list client|kill client|unblock config|* monitor',
  'pubsub loading stale': 'pubsub|*',
  'pubsub loading stale fast': 'publish spublish',
  'pubsub noscript loading stale': 'unsubscribe punsubscribe sunsubscribe',
  'denyoom pubsub noscript loading stale': 'subscribe psubscribe ssubscribe',
  'noscript stale skip_monitor no_mandatory_keys movablekeys': 'eval evalsha',
  'readonly noscript stale skip_monitor no_mandatory_keys movablekeys': 'eval_ro evalsha_ro',
  'noscript stale': 'script|load',
  'noscript allow_busy': 'script|kill',
  noscript: 'script|*',
  readonly: 'keys scan randomkey',
  'readonly fast': 'dbsize',
  write: 'flushall flushdb',
  'write denyoom movablekeys': 'sort',
  'readonly movablekeys': 'sort_ro',
  blocking: 'wait',
  fast: 'ping',
};

const BY_NAME = new Map(
  Object.entries(SERVER_FLAGS).flatMap(([flags, names]) =>
    words(names).map((name) => [name, words(flags)] as const),
  ),
);

/** The commands on keys that Redis does not flag as `fast`. */
const SLOW = new Set(
  words(`del copy rename memory|usage set setex psetex mset msetnx msetex getrange setrange substr
    setbit bitcount hgetall hkeys hvals lindex linsert lmove lpos lrem lset ltrim rpoplpush
    smembers bitpos bitop bitfield pfcount pfmerge object|encoding blpop brpop blmove brpoplpush
    xread xreadgroup xtrim xpending`),
);
const SLOW_FAMILIES = /range|rand|scan|mpop|inter|union|diff|^xgroup|^xinfo/;

export function flagsOf(
  command: CommandInfo & { keys?: KeySpec; grows?: boolean; blocks?: boolean },
): string[] {
  const { name, category, keys, grows, blocks } = command;
  const listed = BY_NAME.get(name) ?? BY_NAME.get(name.replace(/\|.*/, '|*'));
  if (listed !== undefined || keys === undefined) return listed ?? [];
  const flags = [category === 'read' ? 'readonly' : 'write'];
  if (grows) flags.push('denyoom');
  if (blocks) flags.push('blocking');
  if (!SLOW.has(name) && !SLOW_FAMILIES.test(name)) flags.push('fast');
  if (!('first' in keys)) flags.push('movablekeys');
  return flags;
}

const ONE_KEY: KeySpec = { first: 1, last: 1, step: 1 };
const ALL_KEYS: KeySpec = { first: 1, last: -1, step: 1 };

export const KEYS_OF_SERVER_COMMANDS = new Map([['watch', ALL_KEYS]]);

/** Clients route these like keys, but COMMAND GETKEYS does not list them. */
export const SHARDED_CHANNELS = new Map([
  ['spublish', ONE_KEY],
  ['ssubscribe', ALL_KEYS],
  ['sunsubscribe', ALL_KEYS],
]);
