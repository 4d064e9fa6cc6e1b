/** The privileges of a set of roles, under the firewall's denied commands and size limits. */

import { databaseOf, isDatabase, prefixLength, storedKey } from '../base/databases.js';
import { MAX_MAX_WORK } from '../base/workBudget.js';
import { viewOf } from '../protocol/bytes.js';
import {
  type Category,
  COMMANDS,
  type Command,
  commandOf,
  isCall,
  PERMISSION,
  requiredPermissions,
} from '../protocol/commands.js';
import { isPart } from '../protocol/parts.js';
import { RequestReader } from '../protocol/requestReader.js';
import { hasLimits } from '../protocol/resp/call.js';
import {
  FIELD_BYTES,
  FLAG_EXACT,
  FLAG_PATTERN,
  FLAG_PEEK,
  FLAG_RETURN_OLD,
  fieldsIn,
  OP_CALL,
  OP_CLEAR,
  OP_COMPARE,
  OP_GET,
  OP_INCR,
  OP_LEASE,
  OP_LOCK,
  OP_PUBLISH,
  OP_SCAN,
  OP_SUBSCRIBE,
  OP_TXN,
  OP_WATCH,
  REQUEST_ENCODING_AT,
  REQUEST_FLAGS_AT,
  REQUEST_HEADER_BYTES,
  REQUEST_KEY_LENGTH_AT,
  REQUEST_NAMESPACE_AT,
  REQUEST_OPCODE_AT,
  SIZE_AT,
} from '../protocol/wire.js';
import type { Rule } from './audit.js';
import { CallLimits, NATIVE_COMMANDS } from './callLimits.js';
import type { FirewallRules } from './firewallFile.js';
import { type KeyScope, type Roles, scopeOf } from './roles.js';
import { temporaryViewOf } from './temporaryView.js';

/** A command or an HTTP route. Without a category, any authenticated client may use it. */
export interface Operation {
  readonly name: string;
  readonly category: Category | undefined;
}

/** Requests with these flags need more than their command does. */
const SPECIAL_FLAGS = FLAG_PEEK | FLAG_RETURN_OLD;
/** Commands that are also denied with any of the commands whose work they can do. */
const DENIED_WITH: Readonly<Record<string, readonly string[]>> = {
  change_config: ['config'],
  lease: ['get', 'set'],
  fill: ['set'],
  read_call: ['call'],
  lock: ['get', 'set'],
  unlock: ['delete'],
};
/** Above every size on the wire, and still a small integer for V8. */
const NO_LIMIT = 2 ** 30;

export class Privileges {
  /** The mask of `PERMISSION` bits, which the core checks again. */
  readonly permissions: number;
  readonly readable: KeyScope;
  readonly roles: readonly string[];
  /** The budget of one request, if it is below the node's. */
  readonly maxWork: number;
  /** The rule that refuses all CALLs, if any. */
  readonly callRule: Rule | undefined;
  /** Neither kind of call is refused whatever its commands. */
  readonly permitsCalls: boolean;
  readonly #scopes: Readonly<Record<Category, KeyScope>>;
  readonly #readableAndWritable: KeyScope;
  readonly #deniedCommands: readonly string[];
  /** By opcode, the keys for the commands on one key that are not denied. */
  readonly #keyScopes = new Array<KeyScope | undefined>(256).fill(undefined);
  readonly #maxKeyBytes: number;
  readonly #maxValueBytes: number;

  constructor(names: readonly string[], defined: Roles, firewall: FirewallRules) {
    const scope = (category: Category): KeyScope => scopeOf(names, defined, category);
    const read = scope('read');
    const write = scope('write');
    this.#scopes = { read, write, admin: scope('admin'), monitor: scope('monitor') };
    this.readable = read;
    this.roles = names;
    this.#readableAndWritable = read.intersect(write);
    this.#deniedCommands = firewall['denied-commands'];
    this.callRule = this.checkOperation({
      name: 'call',
      category: read.isEmpty ? 'write' : 'read',
    });
    this.permitsCalls = this.callRule === undefined && !this.#deniedCommands.includes('read_call');
    const lowest = (limit: 'max-key' | 'max-value' | 'max-work'): number =>
      Math.min(NO_LIMIT, ...names.map((name) => firewall.roles.get(name)?.[limit] ?? NO_LIMIT));
    this.#maxKeyBytes = lowest('max-key');
    this.#maxValueBytes = lowest('max-value');
    this.maxWork = lowest('max-work');
    const allowed = COMMANDS.filter((command) => this.checkOperation(command) === undefined);
    // A merge chooses the version of its item, so no client may send one.
    this.permissions =
      allowed.reduce((mask, { permission }) => mask | permission, 0) & ~PERMISSION.merge;
    for (const command of allowed) {
      // An administrative command must reach the audit log, which the fast path skips. A call
      // counts as its commands in rate limits, and has to be given limits.
      if (command.routed && command.category !== 'admin' && !isCall(command.opcode))
        this.#keyScopes[command.opcode] = this.#scopeFor(command, 0);
    }
  }

  callLimits(user: string, hasRateLimit = false): CallLimits {
    const isLimited =
      hasRateLimit ||
      !this.#readableAndWritable.hasAllKeys ||
      Math.min(this.#maxKeyBytes, this.#maxValueBytes) < NO_LIMIT;
    return new CallLimits({
      user,
      read: this.#scopes.read.prefixes,
      write: this.#scopes.write.prefixes,
      denied: NATIVE_COMMANDS.filter((name) => this.#deniedCommands.includes(name)),
      maxKeyBytes: this.#maxKeyBytes,
      maxValueBytes: this.#maxValueBytes,
      maxWork: isLimited ? Math.min(this.maxWork, MAX_MAX_WORK) : this.maxWork,
    });
  }

  /** A write that returns the stored value is a read too. */
  #scopeFor({ opcode, category = 'admin' }: Command, flags: number): KeyScope {
    const returnsValue =
      opcode === OP_INCR ||
      opcode === OP_LEASE ||
      opcode === OP_LOCK ||
      (flags & FLAG_RETURN_OLD) !== 0;
    return category === 'write' && returnsValue
      ? this.#readableAndWritable
      : this.#scopes[category];
  }

  /** The rule that refuses an operation whatever its key, if any. */
  checkOperation({ name, category }: Operation): Rule | undefined {
    if (category === undefined) return undefined;
    const mayClearSome = name === 'clear' && this.#scopes.write.wholeDatabases !== 0;
    if (this.#scopes[category].isEmpty && !mayClearSome) return 'role';
    const denied = this.#deniedCommands;
    const isDenied =
      denied.includes(name) || DENIED_WITH[name]?.some((other) => denied.includes(other));
    return isDenied ? 'denied_command' : undefined;
  }

  /** `checkOperation` for a Redis command, which does the work of the native commands `names`. */
  checkCommand(category: Category | undefined, names: readonly string[]): Rule | undefined {
    if (category === undefined) return undefined;
    if (this.#scopes[category].isEmpty) return 'role';
    return names.some((name) => this.#deniedCommands.includes(name)) ? 'denied_command' : undefined;
  }

  /** The rule that refuses the reader's current request, if any. */
  checkRequest(frame: Uint8Array, request: RequestReader): Rule | undefined {
    const { opcode, flags, keyAt, valueAt, end } = request;
    // A comparison reveals as much as a read.
    const command = commandOf(opcode === OP_COMPARE ? OP_GET : opcode);
    if (command === undefined) return 'role';
    if (isCall(opcode)) {
      // Only a node may add limits, because they name the user for the audit log.
      if (valueAt < end && hasLimits(frame, valueAt)) return 'role';
      return opcode === OP_CALL ? this.callRule : this.checkOperation(command);
    }
    const rule = this.checkOperation(command);
    if (rule !== undefined) return rule;
    if ((requiredPermissions(opcode, flags) & ~this.permissions) !== 0) return 'role';
    if (opcode === OP_CLEAR) return this.#mayClear(request.encoding) ? undefined : 'role';
    // Filtering the keys is not enough: the cursor reveals whether any key matched the prefix.
    if (opcode === OP_SCAN) {
      const prefix = frame.subarray(keyAt, valueAt);
      const stored = request.namespace === 0 ? prefix : storedKey(0, prefix);
      return this.readable.hasKeysUnder(stored) ? undefined : 'role';
    }
    if (opcode === OP_WATCH) {
      const mayRead =
        flags & FLAG_EXACT
          ? this.readable.includes(viewOf(frame), keyAt, valueAt)
          : this.readable.hasKeysUnder(frame.subarray(keyAt, valueAt));
      return mayRead ? undefined : 'role';
    }
    if (opcode === OP_TXN) return this.#checkSteps(frame.subarray(valueAt, end));
    // A channel is checked like a key. For a pattern, the channel of each message is.
    const namesChannel =
      opcode === OP_PUBLISH || (opcode === OP_SUBSCRIBE && (flags & FLAG_PATTERN) === 0);
    if (!command.routed && !namesChannel && command.handler !== 'strong') return undefined;
    const isInDatabase = !namesChannel && request.namespace === 0;
    const database = isInDatabase ? databaseOf(frame, keyAt, valueAt) : 0;
    const nameAt = isInDatabase ? keyAt + prefixLength(frame, keyAt, valueAt) : keyAt;
    const scope = this.#scopeFor(command, flags);
    const message = opcode === OP_PUBLISH ? frame.subarray(valueAt, end) : undefined;
    const isInScope = namesChannel
      ? scope.includesChannel(frame.subarray(keyAt, valueAt), message)
      : scope.includesName(database, viewOf(frame), nameAt, valueAt);
    if (!isInScope) return 'role';
    const isTooLarge =
      valueAt - nameAt > this.#maxKeyBytes ||
      (command.value && end - valueAt > this.#maxValueBytes) ||
      // Parts could add up to any size.
      (this.#maxValueBytes < NO_LIMIT && isPart(request.encoding));
    return isTooLarge ? 'size' : undefined;
  }

  /** Without `admin`, a role may clear a database of which it may write all keys. */
  #mayClear(clearTarget: number): boolean {
    if (!this.#scopes.admin.isEmpty) return true;
    return isDatabase(clearTarget - 1) && this.mayWriteDatabase(clearTarget - 1);
  }

  mayWriteDatabase(database: number): boolean {
    return this.#scopes.write.hasDatabase(database);
  }

  /** The rule that would refuse a write of at least `valueBytes`, before its value has arrived. */
  checkWrite(key: Uint8Array, valueBytes: number): Rule | undefined {
    if (!this.#scopes.write.includes(viewOf(key), 0, key.length)) return 'role';
    const nameBytes = key.length - prefixLength(key);
    return nameBytes > this.#maxKeyBytes || valueBytes > this.#maxValueBytes ? 'size' : undefined;
  }

  /** Every step of a transaction must be permitted, whichever branch would run. */
  #checkSteps(body: Uint8Array): Rule | undefined {
    for (const step = new RequestReader(body); step.next(); ) {
      const isNested = step.opcode === OP_TXN || isCall(step.opcode);
      const rule = isNested ? 'role' : this.checkRequest(body, step);
      if (rule !== undefined) return rule;
    }
    return undefined;
  }

  /**
   * The fast path. Returns the number of requests if all are ordinary,
   * permitted commands on one key, and otherwise -1: then each needs `checkRequest`.
   */
  countPermitted(frame: Uint8Array): number {
    const scopes = this.#keyScopes;
    const maxKeyBytes = this.#maxKeyBytes;
    const maxValueBytes = this.#maxValueBytes;
    const { length } = frame;
    const view = temporaryViewOf(frame);
    let count = 0;
    let at = 0;
    for (; at + REQUEST_HEADER_BYTES <= length; count++) {
      const scope = scopes[view.getUint8(at + REQUEST_OPCODE_AT)];
      const flags = view.getUint16(at + REQUEST_FLAGS_AT, true);
      if (scope === undefined || (flags & SPECIAL_FLAGS) !== 0) return -1;
      const keyBytes = view.getUint16(at + REQUEST_KEY_LENGTH_AT, true);
      const keyAt = at + REQUEST_HEADER_BYTES + (flags === 0 ? 0 : FIELD_BYTES * fieldsIn(flags));
      const keyEnd = keyAt + keyBytes;
      // Signed, to stay an integer. A size of 2 GiB or more is negative, and is rejected below.
      const size = view.getInt32(at + SIZE_AT, true);
      at += size;
      if (keyEnd > at || at > length) return -1;
      if (keyBytes > maxKeyBytes || at - keyEnd > maxValueBytes) return -1;
      if (maxValueBytes < NO_LIMIT && isPart(view.getUint8(at - size + REQUEST_ENCODING_AT)))
        return -1;
      // A strong key has no database prefix.
      const isIncluded =
        view.getUint16(at - size + REQUEST_NAMESPACE_AT, true) === 0
          ? scope.includes(view, keyAt, keyEnd)
          : scope.includesName(0, view, keyAt, keyEnd);
      if (!isIncluded) return -1;
    }
    return at === length ? count : -1;
  }
}
