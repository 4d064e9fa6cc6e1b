/**
 * The user of a CALL, and the limits on its commands. The receiving node cannot
 * tell which commands a script will run, and the executing node does not know the client, so the
 * limits travel in the request. The permissions that a command needs for a key are not derived
 * from its arguments: the core checks them at each use (`assembly/redis/limits.ts`).
 */

import { asBuffer } from '../base/asBuffer.js';
import { BytesMemo } from '../base/bytesMemo.js';
import { MAX_MAX_WORK } from '../base/workBudget.js';
import { u32At } from '../protocol/bytes.js';
import { valueOffsetOf } from '../protocol/requestReader.js';
import { decodeLimits } from '../protocol/resp/call.js';
import { isKeyPrefix, type KeyPrefix, KeyScope } from './roles.js';
import { temporaryViewOf } from './temporaryView.js';

export interface CallLimitsData {
  readonly user: string;
  readonly read: readonly KeyPrefix[];
  readonly write: readonly KeyPrefix[];
  /** Names of native commands. */
  readonly denied: readonly string[];
  readonly maxKeyBytes: number;
  readonly maxValueBytes: number;
  /** Above `MAX_MAX_WORK` if neither the user's roles nor the firewall limit the user. */
  readonly maxWork: number;
}

/** A Redis command, as far as authorization needs to know it. */
export interface LimitedCommand {
  readonly name: string;
  readonly category: 'read' | 'write';
  readonly group?: string;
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
  scope.hasDatabase(database) || scope.includesName(database, temporaryViewOf(key), 0, key.length);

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
const recentLimits = new BytesMemo<CallLimits | undefined>(MAX_CACHED_LIMITS_BYTES);

/** Parses `bytes[at, end)`. Returns undefined if they are malformed. */
export function parseLimits(bytes: Uint8Array, at: number, end: number): CallLimits | undefined {
  const recent = recentLimits.get(bytes, at, end);
  return recent ?? recentLimits.set(bytes, at, end, parseOnce(bytes.subarray(at, end)));
}

function parseOnce(bytes: Uint8Array): CallLimits | undefined {
  const json = asBuffer(bytes).toString();
  const known = parsedLimits.get(json);
  if (known !== undefined) return known;
  const limits = CallLimits.parse(json);
  if (parsedLimits.size === MAX_PARSED_LIMITS) parsedLimits.clear();
  if (limits && bytes.length <= MAX_CACHED_LIMITS_BYTES) parsedLimits.set(json, limits);
  return limits;
}

/** The user whose CALL a peer has forwarded. The request at `at` must be well framed. */
export function forwardedUserOf(frame: Uint8Array, at: number): string {
  const prefix = decodeLimits(frame, valueOffsetOf(frame, at), at + u32At(frame, at));
  return (prefix && parseLimits(frame, prefix.limitsAt, prefix.limitsEnd)?.user) ?? DEFAULT_USER;
}

/** Whether `max-work` ends the user's scripts and transactions, instead of the time limit. */
export const isLimited = (limits: CallLimits | undefined): boolean =>
  limits !== undefined && limits.maxWork <= MAX_MAX_WORK;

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
    const refusal = this.checkCommand(command);
    if (refusal !== undefined || command.group === 'scripting') return refusal;
    const scope = this.#scopeOf(command.category);
    let hasKeyInScope = keys.length === 0;
    for (const key of keys) {
      if (includes(scope, key, database)) hasKeyInScope = true;
      else if (!includes(this.readable, key, database)) return NO_KEY_ACCESS;
      if (key.length > this.#data.maxKeyBytes) return KEY_TOO_LONG;
    }
    return hasKeyInScope ? undefined : NO_KEY_ACCESS;
  }

  /** The part of `check` that does not depend on the keys. */
  checkCommand({ name, category, group, countsAs }: LimitedCommand): Refusal | undefined {
    if (this.#scopeOf(category).isEmpty) return this.refusal('category', name);
    const { denied } = this.#data;
    if (group === 'scripting' || denied.length === 0) return undefined;
    const natives = countsAs ?? [category === 'read' ? 'get' : 'set'];
    const isDenied = natives.some((native) => denied.includes(native));
    return isDenied ? this.refusal('denied_command', name) : undefined;
  }

  checkAccess(key: Uint8Array, access: 'read' | 'write', database: number): Refusal | undefined {
    return includes(this.#scopeOf(access), key, database) ? undefined : NO_KEY_ACCESS;
  }

  #scopeOf(access: 'read' | 'write'): KeyScope {
    return access === 'read' ? this.readable : this.#writable;
  }

  checkChannel(channel: Uint8Array, message: Uint8Array): Refusal | undefined {
    if (!this.#writable.includesChannel(channel, message)) return NO_CHANNEL_ACCESS;
    return channel.length > this.#data.maxKeyBytes ? KEY_TOO_LONG : undefined;
  }

  /** `name` is that of the command. */
  refusal(reason: 'category' | 'denied_command' | 'key' | 'key_size', name: string): Refusal {
    if (reason === 'key' || reason === 'key_size')
      return reason === 'key' ? NO_KEY_ACCESS : KEY_TOO_LONG;
    const text = `NOPERM User ${this.#data.user} has no permissions to run the '${name}' command`;
    return { rule: reason === 'category' ? 'role' : reason, text };
  }
}
