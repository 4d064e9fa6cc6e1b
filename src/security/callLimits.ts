/**
 * The user of a CALL, and the limits on its commands. The receiving node cannot
 * tell which commands a script will run, and the executing node does not know the client, so the
 * limits travel in the request. The permissions that a command needs for a key are not derived
 * from its arguments: the keyspace that it runs against calls `checkAccess` at each use.
 */

import { asBuffer } from '../base/asBuffer.js';
import { viewOf } from '../protocol/bytes.js';
import { commandOf } from '../protocol/commands.js';
import { RequestReader } from '../protocol/requestReader.js';
import { type ArgumentRanges, endOf, lengthOf, startOf } from '../protocol/resp/argumentRanges.js';
import { decodeLimits } from '../protocol/resp/call.js';
import type { MultiKeyCommand } from '../protocol/resp/multiKeyCommands.js';
import { isKeyPrefix, type KeyPrefix, KeyScope } from './roles.js';

export interface CallLimitsData {
  readonly user: string;
  readonly read: readonly KeyPrefix[];
  readonly write: readonly KeyPrefix[];
  /** Names of native commands. */
  readonly denied: readonly string[];
  readonly maxKeyBytes: number;
  readonly maxValueBytes: number;
  readonly maxWork: number;
}

/** A Redis command, as far as authorization needs to know it. */
export interface LimitedCommand {
  readonly name: string;
  readonly category: 'read' | 'write';
  readonly group: string;
  readonly countsAs?: readonly string[];
}

export interface Refusal {
  readonly rule: 'role' | 'denied_command' | 'size';
  /** The error reply, in the words of Redis. */
  readonly text: string;
}

/** The native commands whose denial also denies Redis commands in a call. */
export const NATIVE_COMMANDS: readonly string[] = [
  'get',
  'set',
  'delete',
  'touch',
  'incr',
  'scan',
  'publish',
];

const includes = (scope: KeyScope, key: Uint8Array, database: number): boolean =>
  scope.hasDatabase(database) || scope.includesName(database, viewOf(key), 0, key.length);

const NO_KEY_ACCESS: Refusal = { rule: 'role', text: 'NOPERM No permissions to access a key' };
const NO_CHANNEL_ACCESS: Refusal = {
  rule: 'role',
  text: 'NOPERM No permissions to access a channel',
};
const KEY_TOO_LONG: Refusal = { rule: 'size', text: 'ERR the key exceeds the size limit' };

/** As in Redis, the user of the clients that have no name. */
export const DEFAULT_USER = 'default';

/** Parsing takes longer than a command, and a node's clients have few distinct limits. */
const parsedLimits = new Map<string, CallLimits>();
const MAX_PARSED_LIMITS = 256;
const MAX_CACHED_LIMITS_BYTES = 16 * 1024;

/** Returns undefined if they are malformed. */
export function parseLimits(bytes: Uint8Array): CallLimits | undefined {
  const json = asBuffer(bytes).toString();
  const known = parsedLimits.get(json);
  if (known !== undefined) return known;
  const limits = CallLimits.parse(json);
  if (parsedLimits.size === MAX_PARSED_LIMITS) parsedLimits.clear();
  if (limits && bytes.length <= MAX_CACHED_LIMITS_BYTES) parsedLimits.set(json, limits);
  return limits;
}

/** The user whose CALL a peer has forwarded. `bytes` is one well-framed request. */
export function forwardedUserOf(bytes: Uint8Array): string {
  const request = new RequestReader(bytes);
  request.next();
  const { limits } = decodeLimits(bytes, request.valueAt);
  return (limits && parseLimits(limits)?.user) ?? DEFAULT_USER;
}

export class CallLimits {
  readonly user: string;
  readonly maxWork: number;
  readonly maxKeyBytes: number;
  readonly maxValueBytes: number;
  readonly #data: CallLimitsData;
  readonly readable: KeyScope;
  readonly #writable: KeyScope;

  constructor(data: CallLimitsData) {
    this.#data = data;
    this.user = data.user;
    this.maxWork = data.maxWork;
    this.maxKeyBytes = data.maxKeyBytes;
    this.maxValueBytes = data.maxValueBytes;
    this.readable = new KeyScope(data.read);
    this.#writable = new KeyScope(data.write);
  }

  /** Returns undefined unless `json` is a `CallLimitsData`. */
  static parse(json: string): CallLimits | undefined {
    const isNames = (names: unknown): boolean =>
      Array.isArray(names) && names.every((name) => typeof name === 'string');
    try {
      const data = JSON.parse(json) as CallLimitsData;
      const isValid =
        [[data.user], data.denied].every(isNames) &&
        [data.read, data.write].every((list) => Array.isArray(list) && list.every(isKeyPrefix)) &&
        [data.maxKeyBytes, data.maxValueBytes, data.maxWork].every(Number.isInteger);
      return isValid ? new CallLimits(data) : undefined;
    } catch {
      return undefined;
    }
  }

  toJSON(): CallLimitsData {
    return this.#data;
  }

  /**
   * Refuses a command that cannot be permitted whatever it does with its keys. A script is only
   * checked for its category: each command that it runs is checked itself.
   */
  check(command: LimitedCommand, keys: readonly Buffer[], database: number): Refusal | undefined {
    const { name, category, group, countsAs = [category === 'read' ? 'get' : 'set'] } = command;
    const scope = category === 'read' ? this.readable : this.#writable;
    if (scope.isEmpty) return this.#refuse('role', name);
    if (group === 'scripting') return undefined;
    if (countsAs.some((native) => this.#data.denied.includes(native)))
      return this.#refuse('denied_command', name);
    let hasKeyInScope = keys.length === 0;
    for (const key of keys) {
      if (includes(scope, key, database)) hasKeyInScope = true;
      else if (!includes(this.readable, key, database)) return NO_KEY_ACCESS;
      if (key.length > this.#data.maxKeyBytes) return KEY_TOO_LONG;
    }
    return hasKeyInScope ? undefined : NO_KEY_ACCESS;
  }

  /** Whether neither `check` nor `checkAccess` nor the limit on values would refuse the command. */
  permitsEachKey(
    { opcode, step }: MultiKeyCommand,
    args: ArgumentRanges,
    database: number,
  ): boolean {
    const { name = '', category } = commandOf(opcode) ?? {};
    if (this.#data.denied.includes(name)) return false;
    const scope = category === 'read' ? this.readable : this.#writable;
    for (let n = 1; n < args.count; n += step) {
      if (!scope.includesName(database, args.view, startOf(args, n), endOf(args, n))) return false;
      if (lengthOf(args, n) > this.maxKeyBytes) return false;
      if (step === 2 && lengthOf(args, n + 1) > this.maxValueBytes) return false;
    }
    return true;
  }

  checkAccess(key: Uint8Array, access: 'read' | 'write', database: number): Refusal | undefined {
    const scope = access === 'read' ? this.readable : this.#writable;
    return includes(scope, key, database) ? undefined : NO_KEY_ACCESS;
  }

  /** A channel is checked like a key of database 0. */
  checkChannel(channel: Uint8Array): Refusal | undefined {
    if (!includes(this.#writable, channel, 0)) return NO_CHANNEL_ACCESS;
    return channel.length > this.#data.maxKeyBytes ? KEY_TOO_LONG : undefined;
  }

  /** A watch reveals as much as a read. */
  checkWatch(key: Uint8Array, database: number): Refusal | undefined {
    if (this.#data.denied.includes('get')) return this.#refuse('denied_command', 'watch');
    return this.checkAccess(key, 'read', database);
  }

  #refuse(rule: Refusal['rule'], name: string): Refusal {
    const text = `NOPERM User ${this.#data.user} has no permissions to run the '${name}' command`;
    return { rule, text };
  }
}
