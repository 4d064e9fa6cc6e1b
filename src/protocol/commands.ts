/**
 * The command table: everything that code outside the core has to know about a client's command.
 * Validation, authorization, routing, durability and the client all read it, so a new command is
 * classified in one place. Commands between nodes (such as FENCE) are not listed.
 */
import {
  FLAG_BEST_EFFORT,
  FLAG_CURSOR,
  FLAG_DELTA,
  FLAG_EDIT_RECORD,
  FLAG_EVICT,
  FLAG_EXACT,
  FLAG_EXPIRY,
  FLAG_FINGERPRINT,
  FLAG_IF_ABSENT,
  FLAG_IF_PRESENT,
  FLAG_INITIAL,
  FLAG_INSPECT,
  FLAG_KEEP_TTL,
  FLAG_LIMIT,
  FLAG_NO_VALUE,
  FLAG_OFFER,
  FLAG_PATTERN,
  FLAG_PEEK,
  FLAG_RETURN_OLD,
  FLAG_SHARDED,
  FLAG_SLOTS,
  FLAG_TOMBSTONE,
  FLAG_TTL,
  FLAG_USAGE,
  FLAG_VERSION,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_LEASES,
  FLAG_WITH_META,
  OP_CALL,
  OP_CHANGES,
  OP_CHANNELS,
  OP_CLEAR,
  OP_DELETE,
  OP_FILL,
  OP_GET,
  OP_HELLO,
  OP_IDENTIFY,
  OP_INCR,
  OP_JOIN_SIBLINGS,
  OP_LEASE,
  OP_LOCK,
  OP_MERGE,
  OP_PING,
  OP_PUBLISH,
  OP_PURGE,
  OP_PUT_SIBLING,
  OP_READ_CALL,
  OP_SCAN,
  OP_SESSION,
  OP_SET,
  OP_SLOT_TABLE,
  OP_SUBSCRIBE,
  OP_SYNC_CHANGES,
  OP_SYNC_EVICTIONS,
  OP_TOPOLOGY,
  OP_TOUCH,
  OP_TXN,
  OP_UNLOCK,
  OP_UNSUBSCRIBE,
  OP_UNWATCH,
  OP_WATCH,
  OP_WATCH_TOPOLOGY,
} from './wire.js';

/** Permission bits. The core uses the same mask, and a test keeps the two equal. */
export const PERMISSION = {
  get: 1 << 0,
  set: 1 << 1,
  delete: 1 << 2,
  touch: 1 << 3,
  incr: 1 << 4,
  merge: 1 << 5,
  scan: 1 << 6,
  clear: 1 << 7,
  ping: 1 << 8,
} as const;

/** The permissions of roles: reading keys, writing keys, administration, metrics and status. */
export const CATEGORIES = ['read', 'write', 'admin', 'monitor'] as const;
export type Category = (typeof CATEGORIES)[number];

export interface Command {
  readonly opcode: number;
  /** Lower case, as in documents, metrics and messages. */
  readonly name: string;
  /** The part of a node that executes it. */
  readonly handler: 'handshake' | 'core' | 'service' | 'calls' | 'siblings' | 'strong';
  /** Its effect on stored data. A write with a condition flag is a read-modify-write too. */
  readonly access: 'none' | 'read' | 'write' | 'read-modify-write';
  /** Its class in the metrics. That follows `access`, unless it stores nothing for its client. */
  readonly countsAs: 'read' | 'write' | 'none';
  /** Whether the coordinator sends it to the owners of its key. */
  readonly routed: boolean;
  /** The permission that a role needs; undefined if any authenticated client may send it. */
  readonly category: Category | undefined;
  /** The `PERMISSION` bit that it needs, or 0. */
  readonly permission: number;
  /** The flags that it accepts; any other makes it a bad request. */
  readonly flags: number;
  readonly key: 'required' | 'optional' | 'none';
  /** Whether bytes may follow the key. */
  readonly value: boolean;
}

const READ_FLAGS = FLAG_VERSION | FLAG_WITH_META | FLAG_WITH_EXPIRY | FLAG_PEEK | FLAG_INSPECT;
const EXPIRY_FLAGS = FLAG_TTL | FLAG_EXPIRY;
const CONDITION_FLAGS = FLAG_VERSION | FLAG_IF_ABSENT | FLAG_IF_PRESENT | FLAG_KEEP_TTL;

type Traits = Partial<Omit<Command, 'opcode' | 'name'>>;

const COUNTS_AS = {
  none: 'none',
  read: 'read',
  write: 'write',
  'read-modify-write': 'write',
} as const;

function command(opcode: number, name: string, traits: Traits): Command {
  return {
    opcode,
    name,
    handler: traits.handler ?? 'core',
    access: traits.access ?? 'none',
    countsAs: traits.countsAs ?? COUNTS_AS[traits.access ?? 'none'],
    routed: traits.routed ?? false,
    category: traits.category,
    permission: traits.permission ?? 0,
    flags: traits.flags ?? 0,
    key: traits.key ?? (traits.routed ? 'required' : 'none'),
    value: traits.value ?? false,
  };
}

const ROUTED_READ: Traits = { access: 'read', routed: true, category: 'read' };
const ROUTED_WRITE: Traits = { access: 'write', routed: true, category: 'write' };
const ROUTED_UPDATE: Traits = { ...ROUTED_WRITE, access: 'read-modify-write' };
const STRONG_UPDATE: Traits = {
  handler: 'strong',
  access: 'read-modify-write',
  category: 'write',
  key: 'required',
  value: true,
};

export const COMMANDS: readonly Command[] = [
  command(OP_HELLO, 'hello', { handler: 'handshake', key: 'required', value: true }),
  command(OP_PING, 'ping', { permission: PERMISSION.ping, value: true }),
  command(OP_IDENTIFY, 'identify', { handler: 'handshake' }),
  command(OP_GET, 'get', {
    ...ROUTED_READ,
    permission: PERMISSION.get,
    flags: READ_FLAGS | FLAG_NO_VALUE | FLAG_CURSOR | FLAG_USAGE | FLAG_OFFER | FLAG_FINGERPRINT,
  }),
  command(OP_SET, 'set', {
    ...ROUTED_WRITE,
    permission: PERMISSION.set,
    flags: EXPIRY_FLAGS | CONDITION_FLAGS | FLAG_RETURN_OLD | FLAG_WITH_META,
    value: true,
  }),
  command(OP_DELETE, 'delete', {
    ...ROUTED_WRITE,
    permission: PERMISSION.delete,
    flags: FLAG_VERSION | FLAG_IF_PRESENT | FLAG_RETURN_OLD | FLAG_WITH_META,
  }),
  command(OP_TOUCH, 'touch', {
    ...ROUTED_UPDATE,
    permission: PERMISSION.touch,
    flags: EXPIRY_FLAGS | FLAG_VERSION | FLAG_RETURN_OLD | FLAG_WITH_META,
  }),
  command(OP_INCR, 'incr', {
    ...ROUTED_UPDATE,
    permission: PERMISSION.incr,
    flags: EXPIRY_FLAGS | FLAG_DELTA | FLAG_INITIAL | FLAG_IF_PRESENT | FLAG_WITH_META,
  }),
  command(OP_MERGE, 'merge', {
    access: 'write',
    category: 'admin',
    permission: PERMISSION.merge,
    flags: FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE | FLAG_CURSOR | FLAG_EDIT_RECORD,
    key: 'required',
    value: true,
  }),
  command(OP_SCAN, 'scan', {
    access: 'read',
    category: 'read',
    permission: PERMISSION.scan,
    flags:
      FLAG_CURSOR | FLAG_LIMIT | FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY | FLAG_WITH_LEASES,
    key: 'optional',
    value: true,
  }),
  command(OP_CLEAR, 'clear', {
    access: 'write',
    category: 'admin',
    permission: PERMISSION.clear,
    flags: FLAG_VERSION,
  }),
  command(OP_CALL, 'call', {
    handler: 'calls',
    access: 'read-modify-write',
    routed: true,
    // Either category admits it; each command is then authorized (`security/callLimits.ts`).
    category: 'write',
    flags: FLAG_WITH_META,
    value: true,
  }),
  command(OP_PUT_SIBLING, 'put_sibling', {
    handler: 'siblings',
    // It depends on the stored item, but its results on several owners can be joined.
    ...ROUTED_WRITE,
    permission: PERMISSION.set,
    flags: EXPIRY_FLAGS | FLAG_NO_VALUE,
    value: true,
  }),
  command(OP_JOIN_SIBLINGS, 'join_siblings', {
    handler: 'siblings',
    access: 'write',
    routed: true,
    category: 'admin',
    permission: PERMISSION.set,
    flags: EXPIRY_FLAGS,
    value: true,
  }),
  command(OP_LEASE, 'lease', {
    ...ROUTED_UPDATE,
    countsAs: 'none',
    permission: PERMISSION.set,
    flags: FLAG_TTL | FLAG_VERSION | FLAG_IF_PRESENT,
  }),
  command(OP_FILL, 'fill', {
    ...ROUTED_UPDATE,
    permission: PERMISSION.set,
    flags: EXPIRY_FLAGS | FLAG_VERSION | FLAG_NO_VALUE,
    value: true,
  }),
  command(OP_PURGE, 'purge', {
    access: 'write',
    category: 'admin',
    permission: PERMISSION.merge,
    flags: FLAG_VERSION | FLAG_IF_ABSENT | FLAG_EVICT,
    key: 'required',
  }),
  command(OP_READ_CALL, 'read_call', {
    handler: 'calls',
    ...ROUTED_READ,
    flags: FLAG_WITH_META,
    value: true,
  }),
  command(OP_SLOT_TABLE, 'slot_table', { handler: 'service', flags: FLAG_VERSION }),
  command(OP_TOPOLOGY, 'topology', { handler: 'service', flags: FLAG_VERSION }),
  command(OP_WATCH_TOPOLOGY, 'watch_topology', { handler: 'service', flags: FLAG_VERSION }),
  command(OP_SESSION, 'session', { handler: 'service', flags: FLAG_BEST_EFFORT, value: true }),
  command(OP_PUBLISH, 'publish', {
    handler: 'service',
    category: 'write',
    flags: FLAG_SHARDED,
    key: 'optional',
    value: true,
  }),
  command(OP_SUBSCRIBE, 'subscribe', {
    handler: 'service',
    category: 'read',
    flags: FLAG_PATTERN | FLAG_SHARDED,
    key: 'optional',
  }),
  command(OP_UNSUBSCRIBE, 'unsubscribe', {
    handler: 'service',
    flags: FLAG_PATTERN | FLAG_SHARDED,
    key: 'optional',
  }),
  command(OP_WATCH, 'watch', {
    handler: 'service',
    category: 'read',
    flags: FLAG_EXACT,
    key: 'optional',
  }),
  command(OP_UNWATCH, 'unwatch', { handler: 'service', flags: FLAG_EXACT, key: 'optional' }),
  command(OP_CHANGES, 'changes', {
    handler: 'service',
    category: 'read',
    flags: FLAG_VERSION | FLAG_CURSOR,
  }),
  command(OP_SYNC_CHANGES, 'sync_changes', { handler: 'service' }),
  command(OP_SYNC_EVICTIONS, 'sync_evictions', { handler: 'service', category: 'read' }),
  command(OP_TXN, 'txn', STRONG_UPDATE),
  command(OP_LOCK, 'lock', {
    ...STRONG_UPDATE,
    permission: PERMISSION.set,
    flags: FLAG_TTL | FLAG_LIMIT | FLAG_CURSOR | FLAG_IF_PRESENT | FLAG_WITH_META,
  }),
  command(OP_UNLOCK, 'unlock', {
    ...STRONG_UPDATE,
    permission: PERMISSION.delete,
    flags: FLAG_CURSOR,
  }),
];

const BY_OPCODE = Array.from({ length: 256 }, (_, opcode) =>
  COMMANDS.find((candidate) => candidate.opcode === opcode),
);

export function commandOf(opcode: number): Command | undefined {
  return BY_OPCODE[opcode];
}

/** The `PERMISSION` bits that a request needs. */
export function requiredPermissions(opcode: number, flags: number): number {
  const permission = BY_OPCODE[opcode]?.permission ?? 0;
  // Peeks and versioned clears belong to replication, like merges.
  const isInternal = flags & FLAG_PEEK || (opcode === OP_CLEAR && flags & FLAG_VERSION);
  return isInternal && permission !== 0 ? permission | PERMISSION.merge : permission;
}

/** Whether the core executes it on one key, and so in the arena of that key. */
export function isKeyed(opcode: number): boolean {
  const found = BY_OPCODE[opcode];
  return found?.handler === 'core' && found.key === 'required';
}

/** Whether its value has Redis commands: see `resp/call.ts`. */
export function isCall(opcode: number): boolean {
  return opcode === OP_CALL || opcode === OP_READ_CALL;
}

/** Whether it is one node's share of a Redis command on several slots: see `resp/call.ts`. */
export function isCallPart(opcode: number, flags: number): boolean {
  return (flags & FLAG_SLOTS) !== 0 && isCall(opcode);
}

/** Whether it is a pub/sub request, which no request of another kind may precede in its frame. */
export function isPubSub(opcode: number): boolean {
  return opcode >= OP_PUBLISH && opcode <= OP_CHANNELS;
}

/** Whether it is a request of the change stream. The rule of `isPubSub` applies to these too. */
export function isWatch(opcode: number): boolean {
  return opcode >= OP_WATCH && opcode <= OP_SYNC_CHANGES;
}

export function isRouted(opcode: number): boolean {
  return BY_OPCODE[opcode]?.routed === true;
}

export function isRead(opcode: number): boolean {
  return BY_OPCODE[opcode]?.access === 'read';
}

export function isWrite(opcode: number): boolean {
  const access = BY_OPCODE[opcode]?.access;
  return access === 'write' || access === 'read-modify-write';
}

/** Whether it is a write to one key that gets its version from the executing node's clock. */
export function isRoutedWrite(opcode: number): boolean {
  return isRouted(opcode) && !isRead(opcode);
}

/** Whether the outcome depends on the stored item, so that a single owner has to execute it. */
export function isReadModifyWrite(opcode: number, flags: number): boolean {
  if (BY_OPCODE[opcode]?.access === 'read-modify-write') return true;
  return (flags & CONDITION_FLAGS) !== 0 && isRoutedWrite(opcode);
}

/** Whether its key, or its prefix of keys, belongs to a database if it is sent to the cache. */
export function usesDatabase(opcode: number): boolean {
  if (isRouted(opcode) || opcode === OP_MERGE || opcode === OP_PURGE) return true;
  return opcode === OP_SCAN || opcode === OP_WATCH || opcode === OP_UNWATCH;
}
