/** The typed interface of the WebAssembly core. */
import { memoize } from '../base/memoize.js';
import type { EventWriter } from './eventQueue.js';
import { instantiate, type WasmMemory, type WasmModule } from './wasm.js';

/**
 * The core's exported functions. Offsets are unsigned, but JavaScript sees them as negative above 2
 * GiB, so callers apply `>>> 0`.
 */
export interface CoreFunctions {
  /** Initializes a zeroed memory. Returns 0, or the minimum `storeBytes` if it is too small. */
  format(
    storeBytes: number,
    lanes: number,
    inboxBytes: number,
    outboxBytes: number,
    feedBytes: number,
    segmentBytes: number,
    maxValueBytes: number,
    policy: number,
    promotion: number,
    itemsMax: number,
    itemBytes: number,
    tierLeast: number,
    tierMib: number,
    stubs: number,
    key0: number,
    key1: number,
    key2: number,
    key3: number,
    maxStoreBytes: number,
    behindAt: number,
  ): number;
  /** Binds the instance to a lane, so that it can execute requests. */
  attach(lane: number): void;
  /** Lets the instance read the arena's layout and counters without holding a lane. */
  observe(): void;
  inboxAt(): number;
  inboxBytes(): number;
  outboxAt(): number;
  outboxBytes(): number;
  execute(inboxEnd: number, nowMs: number): number;
  /** See `assembly/commands/streamedRecord.ts`. */
  setRecordLimits(maxLeadMs: number, refusedDatabases: number): void;
  outboxEnd(): number;
  getDirect(keyLength: number, nowMs: number): number;
  setDirect(keyLength: number, length: number, kind: number, ttlMs: number, nowMs: number): number;
  /** See `assembly/commands/tagCheck.ts`. */
  setHeldKeys(bits: bigint): void;
  /** Returns 0 or 1. */
  mayHaveEvicted(keyAt: number, keyLength: number): number;
  /** Returns 0 or 1. */
  listKeys(
    prefixAt: number,
    prefixLength: number,
    typeMask: number,
    cursor: number,
    wanted: number,
    nowMs: number,
    use: number,
  ): number;
  /** For these four, see `assembly/exec/backupCalls.ts`. The peeks return 0 or 1. */
  peekRecord(at: number, keyLength: number, maxTreeBytes: number, nowMs: number): number;
  peekPart(at: number, keyLength: number, snapshot: number, start: number, nowMs: number): number;
  keepTrees(): number;
  releaseTrees(snapshot: number): void;
  databaseKeys(database: number): number;
  /** Returns 0 or 1. */
  hasUnsweptClear(): number;
  /** Returns 0 or 1. */
  freeRemovedTrees(): number;
  noticeBufferAt(lane: number): number;
  /** Offset of the list of disk reads requested by the last `execute`. */
  pendingReadsAt(): number;
  pendingConnection(): number;
  pendingArrival(): number;
  pendingAt(): number;
  pendingEnd(): number;
  skipPending(): void;
  sweep(nowMs: number, lines: number): number;
  sweepDue(nowMs: number, first: number, count: number): void;
  /** Returns 0 or 1. */
  listDueHashes(at: number, end: number, nowMs: number): number;
  sweepLines(): number;
  sweptExpiry(): number;
  changeCount(): number;
  takeCheckpoint(time: number): number;
  digestsAt(): number;
  /** For these three, see `assembly/table/consistentCut.ts`. */
  beginDurableBatch(): void;
  endDurableBatch(): void;
  setApplyingBatch(isApplying: boolean): void;
  /** For these, see `recoverInArenas` in `lane.ts`. */
  decidedDatabase(lane: number): number;
  endStoring(): void;
  /** These eight return 0 or 1. */
  isHoldingUp(lane: number): number;
  recoverOwnLane(nowMs: number, keepsSegments: boolean): number;
  redoCommit(database: number): number;
  recoverLane(lane: number, nowMs: number, keepsCommit?: boolean): number;
  /** See `assembly/exec/resize.ts`. */
  segmentsAtSize(storeBytes: number): number;
  resize(storeBytes: number): void;
  isResizing(): number;
  resizeStep(nowMs: number, work: number): number;
  contiguousBytes(): number;
  needsShrink(): number;
  shrink(work: number): number;
  closeGate(): number;
  haveLanesLeft(): number;
  isGateClosed(): number;
  openGate(lane: number): void;
  /** `onlyPersistent` is 0 or 1. */
  databaseBytes(database: number, onlyPersistent: number): number;
  collectGauges(): number;
  countersAt(lane: number): number;
  /** The version a CLEAR would get now, as a signed 64-bit integer. */
  versionOfClear(retries: number): bigint;
  /** As a signed 64-bit integer. */
  highestVersion(): bigint;
  restartVersions(): number;
  splitFormat(frameBytes: number): number;
  fillCrcTables(): void;
  split(length: number, arenas: number, permissions: number): number;
  splitStop(): number;
  splitPartsAt(): number;
  /** The slot of a key stored in a splitter's memory. */
  slotOf(at: number, length: number): number;
  setFeedConsumers(on: number): void;
  setReadOnlyDatabases(mask: number): void;
  setFollowingDatabases(mask: number): void;
  setMasterLease(untilMs: number, databases: number): void;
  withhold(writtenMs: number, databases: number, endMs: number): void;
  rejectWrites(status: number): void;
  expectLocations(isExpected: number): void;
  feedHeadAt(lane: number): number;
  feedTailAt(lane: number): number;
  feedPeersTailAt(lane: number): number;
  feedAt(lane: number): number;
  feedBytes(): number;
  /** For these five, see `assembly/table/waiters.ts`. */
  waitersAt(lane: number): number;
  takeTicket(nowMs: number): number;
  publishWaiters(slot: number, count: number, ticket: number): number;
  /** For these two, see `assembly/exec/streamWaiters.ts`. */
  isStreamReady(keyLength: number, memberLength: number, nowMs: number): number;
  updateConsumers(
    slot: number,
    keyLength: number,
    memberLength: number,
    count: number,
    ticket: number,
    nowMs: number,
  ): number;
  takeSignal(fromSlot: number): number;
  openWaiters(keyLength: number, type: number): number;
  /** Returns 0 or 1. */
  updateWaiters(
    slot: number,
    keyLength: number,
    count: number,
    ticket: number,
    nowMs: number,
  ): number;
  copyVectors(to: number, from: number, length: number): void;
  /** From here on, see `assembly/redis/`. */
  attachWorkspace(): number;
  serve(at: number, end: number, mode: number, work: number, nowMs: number): number;
  packForwarded(firstId: number, idStep: number): number;
  skipArguments(at: number, end: number, count: number, bytesBefore: number, mode: number): number;
  recover(): number;
  recoverFrom(arena: number, outcome: number): number;
  begin(mode: number, nowMs: number): void;
  run(at: number, end: number, mode: number, work: number): number;
  pauseAll(): number;
  validateAll(): number;
  finishAll(hasSlack: boolean, locksAll: boolean): number;
  releaseAll(): void;
  setEditLocks(isLocked: boolean): void;
  listUsedKeys(withReads: boolean): void;
  countKeysWithWrites(): number;
  /** See `assembly/exec/calls.ts`. */
  runCalls(
    from: number,
    to: number,
    mode: number,
    work: number,
    limitsBytes: number,
    waitedMs: number,
    nowMs: number,
  ): number;
  endCalls(outcome: number): number;
}

/** The core's imports. Only Redis commands call them; `assembly/redis/` describes each. */
export interface CoreHost {
  unwind(): void;
  spill(bytes: number): boolean;
  fetch(keyAt: number, keyLength: number, version: bigint, to: number, length: number): boolean;
  judge(headerAt: number, headerBytes: number, untilMs: number, mayGuess: number): number;
  isLocal(at: number, length: number): boolean;
  mayReadCopy(slot: number): boolean;
  hasScript(row: number, at: number, length: number): boolean;
  digest(at: number, length: number): bigint;
  evaluate(slot: number, arena: number, replied: number): number;
}

/** The verdicts on a tagged entry: see `assembly/memory/taggedValue.ts`. */
export const VERDICT = { VALID: 0, INVALID: 1, PENDING: 2, NONE: 3 } as const;
export const TURN = { NOW: 0, HELD: 1, LATER: 2 } as const;

/** The imports of `assembly/commands/tagCheck.ts`. */
export interface TagHost {
  judgeRequest(
    connection: number,
    at: number,
    bit: number,
    arrivalMs: number,
    headerAt: number,
    headerBytes: number,
  ): number;
  takeTurn(connection: number, at: number, arrivalMs: number): number;
}

export interface Core {
  readonly functions: CoreFunctions;
  /** Must be set before a Redis command runs. */
  host: CoreHost | undefined;
  /** Without it, requests see an entry with tags as an item of another type. */
  tags: TagHost | undefined;
  /** Receives the keyspace events of `assembly/table/events.ts`. */
  events: EventWriter | undefined;
  /** The value of an exported constant, such as `OP_GET`. Throws if there is none. */
  constant(name: string): number;
  constantNames(): string[];
  /**
   * Appends the `LINKED` functions of each instance to this one's table, and returns the index of
   * the first. See `assembly/redis/arenas.ts`.
   */
  link(instances: readonly CoreFunctions[]): number;
}

// biome-ignore format: a table
const LINKED = [
  'receive', 'send', 'join', 'expectKey', 'prefetchExpected', 'runForwarded', 'serveForeignKey',
  'takeStep', 'serveForeignTree',
];

type EventArguments = [number, number, number, number, number, number];

interface FunctionTable {
  /** Returns the previous length. */
  grow(entries: number): number;
  set(index: number, exported: unknown): void;
}

function hasValue(global: unknown): global is { readonly value: number } {
  return typeof global === 'object' && global !== null && 'value' in global;
}

/** Reads an AssemblyScript string, which is UTF-16 and follows its size in bytes. */
export function stringIn(memory: Buffer, at: number): string {
  return memory.toString('utf16le', at, at + memory.readUInt32LE(at - 4));
}

/** Creates a core instance over `memory`. A thread needs one for each lane it holds. */
export function instantiateCore(module: WasmModule, memory: WasmMemory): Core {
  const host = (): CoreHost => core.host as CoreHost;
  const commandImports: CoreHost = {
    unwind: () => host().unwind(),
    spill: (bytes) => host().spill(bytes),
    fetch: (keyAt, keyLength, version, to, length) =>
      host().fetch(keyAt, keyLength, version, to, length),
    judge: (at, bytes, untilMs, mayGuess) => host().judge(at, bytes, untilMs, mayGuess),
    isLocal: (at, length) => host().isLocal(at, length),
    mayReadCopy: (slot) => host().mayReadCopy(slot),
    hasScript: (row, at, length) => host().hasScript(row, at, length),
    digest: (at, length) => host().digest(at, length),
    evaluate: (slot, arena, replied) => host().evaluate(slot, arena, replied),
  };
  const tagImports: TagHost = {
    judgeRequest: (...args) => core.tags?.judgeRequest(...args) ?? VERDICT.NONE,
    takeTurn: (connection, at, arrivalMs) =>
      core.tags?.takeTurn(connection, at, arrivalMs) ?? TURN.NOW,
  };
  const { buffer } = memory;
  const exported = instantiate<CoreFunctions & Record<string, unknown>>(module, memory, {
    ...commandImports,
    ...tagImports,
    addEvent: (...[nameAt, database, at, length, removedMs, isStaged]: EventArguments) => {
      const key = new Uint8Array(buffer, at >>> 0, length);
      core.events?.add({ nameAt, database, key, removedMs }, isStaged !== 0);
    },
    commitEvents: () => core.events?.commit(),
  });
  const withoutConstants = Object.entries(exported).filter(([name]) => /^[a-z]/.test(name));
  const core: Core = {
    // V8 keeps so many exports in a hash table, but gives a smaller copy fixed offsets.
    functions: Object.fromEntries(withoutConstants) as typeof exported,
    host: undefined,
    tags: undefined,
    events: undefined,
    constant: memoize((name) => {
      const global = exported[name];
      if (!hasValue(global)) throw new Error(`the core exports no constant ${name}; rebuild it`);
      return Number(global.value);
    }),
    constantNames: () => Object.keys(exported).filter((name) => hasValue(exported[name])),
    link(instances) {
      const table = exported.table as FunctionTable;
      const functions = instances.flatMap((it) => LINKED.map((name) => Reflect.get(it, name)));
      const first = table.grow(functions.length);
      for (const [n, linked] of functions.entries()) table.set(first + n, linked);
      return first;
    },
  };
  return core;
}
