/**
 * A validated CALL request, and what its attempts have learned so far. It keeps only the request's
 * bytes: the arguments of a command get their views when that command runs.
 */
import { bufferAt, equalsRange } from '../../base/byteRanges.js';
import { databaseOf, prefixLength, storedKey } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { OverBudgetError, WorkBudget, type WorkLimits } from '../../base/workBudget.js';
import { isLevelOne } from '../../protocol/consistencyLevel.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { CallReader, decodeLimits, type Lookups } from '../../protocol/resp/call.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_WITH_META } from '../../protocol/wire.js';
import {
  fitsArity,
  type KeyspaceCommand,
  keyPositionsIn,
} from '../../redis/datatypes/redisCommand.js';
import { RESTORE_COLLECTION_COMMAND } from '../../redis/datatypes/restoreCollection.js';
import { callCommandIn } from '../../redis/scripting/evalCommands.js';
import { type CallLimits, DEFAULT_USER, parseLimits } from '../../security/callLimits.js';
import type { ClusterView } from '../../topology/view.js';
import type { KeyspaceCall } from './bufferedKeyspace.js';
import { CallGuard } from './callGuard.js';
import type { SubscriberCounts } from './scriptMessages.js';
import type { FetchedItem } from './storeAccess.js';

export type CallView = Pick<
  ClusterView,
  'hasPrimaries' | 'placement' | 'previousPlacement' | 'topology' | 'partitionOf'
>;

const NOT_LOCAL = 'ERR Script attempted to access a non local key in a cluster node';

/** A frame of well-framed CALL requests. */
export class CallFrame {
  readonly bytes: Buffer;
  readonly request: RequestReader;
  /** These two are kept because their getters are slow. */
  readonly #memory: ArrayBufferLike;
  readonly #offset: number;

  constructor(bytes: Uint8Array) {
    this.#memory = bytes.buffer;
    this.#offset = bytes.byteOffset;
    this.bytes = this.viewOf(0, bytes.length);
    this.request = new RequestReader(bytes);
  }

  viewOf(at: number, end: number): Buffer {
    return bufferAt(this.#memory, this.#offset + at, end - at);
  }
}

export class PreparedCall implements KeyspaceCall, Lookups {
  readonly id: number;
  readonly deadlineMs: number;
  /** Whether the response lists the writes. */
  readonly listsWrites: boolean;
  /** That of the request's key. The commands and watches have names in it. */
  readonly database: number;
  readonly hasPeers: boolean;
  /** Its response will be held until other owners have its writes. */
  readonly awaitsReplicas: boolean;
  user = DEFAULT_USER;
  limits: CallLimits | undefined;
  guard: CallGuard | undefined;
  commandCount = 0;
  /** The commands that have to be loaded before they run. */
  readonly loadable: KeyspaceCommand[] = [];
  isReadOnly = true;
  isExclusive = false;
  /** It only reads, and names all its keys, so it can check their versions instead of excluding. */
  isSnapshot = false;
  /** Set if it has one command and watches nothing. */
  onlyCommand: CallReader<Buffer> | undefined;
  isOverBudget = false;
  conflicts = 0;
  /** Those of the latest attempt, so that a repeated call does not count them twice. */
  hits = 0;
  misses = 0;
  /** On the monotonic clock: since when it has waited, and for another thread's section. */
  stalledSinceMs: number | undefined;
  takenSinceMs: number | undefined;
  fetched: Map<string, FetchedItem> | undefined;
  /** Set once the channels of a script's messages have been looked up. */
  subscribers: SubscriberCounts | undefined;
  /** The status of a call that is refused, or for which something that it waited for has failed. */
  failure: number | undefined;
  readonly #frame: CallFrame;
  readonly #valueAt: number;
  readonly #end: number;
  readonly #key: Buffer;
  readonly #view: CallView;
  readonly #work: WorkLimits;
  #hasRestore = false;

  /** For the current request of `frame`. */
  constructor(frame: CallFrame, view: CallView, work: WorkLimits) {
    const { bytes, request } = frame;
    const { keyAt, valueAt } = request;
    this.id = request.id;
    this.deadlineMs = request.deadlineMs;
    this.listsWrites = (request.flags & FLAG_WITH_META) !== 0;
    this.database = databaseOf(bytes, keyAt, valueAt);
    this.hasPeers = (view.placement?.members.length ?? 0) > 1 || !!view.previousPlacement;
    this.#frame = frame;
    this.#valueAt = valueAt;
    this.#end = request.end;
    this.#key = frame.viewOf(keyAt + prefixLength(bytes, keyAt, valueAt), valueAt);
    this.#view = view;
    this.#work = work;
    this.awaitsReplicas = this.hasPeers && !isLevelOne(request.level);
    const status = request.validate();
    this.failure = status === STATUS.OK ? (this.#readLimits() ?? this.#validateInBudget()) : status;
  }

  /** Like the next two, returns the status of an invalid call. */
  #readLimits(): number | undefined {
    const frame = this.#frame;
    const prefix = decodeLimits(frame.bytes, this.#valueAt, this.#end);
    if (prefix === undefined) return undefined;
    const limits = parseLimits(frame.bytes, prefix.limitsAt, prefix.limitsEnd);
    if (limits === undefined) return STATUS.BAD_REQUEST;
    const origin = (): Buffer => frame.viewOf(prefix.originAt, prefix.end);
    this.user = limits.user;
    this.limits = limits;
    this.guard = new CallGuard(limits, origin, this.database);
    return undefined;
  }

  #validateInBudget(): number | undefined {
    try {
      return new WorkBudget(this.#work, this.limits?.maxWork).run(() => this.#validate());
    } catch (thrown) {
      if (!(thrown instanceof OverBudgetError)) throw thrown;
      this.isOverBudget = true;
      return STATUS.TOO_LARGE;
    }
  }

  #validate(): number | undefined {
    const reader = this.read();
    let first: Buffer | undefined;
    let isLocal = true;
    let hasScript = false;
    const onKey = (bytes: Buffer, at: number, end: number): void => {
      // Without peers, the only question is whether there is a second key.
      if (this.isExclusive && !this.hasPeers) return;
      if (first !== undefined && equalsRange(first, bytes, at, end)) return;
      const isOwn = equalsRange(this.#key, bytes, at, end);
      this.isExclusive = first !== undefined;
      first ??= isOwn ? this.#key : bytes.subarray(at, end);
      isLocal &&= isOwn || this.#isLocal(bytes, at, end);
    };
    for (const { key } of reader.watched) onKey(key, 0, key.length);
    for (; reader.next(); this.commandCount++) {
      const command = validCommandIn(reader);
      if (command === undefined) continue;
      this.isReadOnly &&= command.category === 'read';
      hasScript ||= command.group === 'scripting';
      this.#hasRestore ||= command === RESTORE_COLLECTION_COMMAND;
      if (command.load && !this.loadable.includes(command)) this.loadable.push(command);
      visitKeys(command, reader, onKey);
    }
    if (reader.isMalformed) return STATUS.BAD_REQUEST;
    this.isSnapshot = this.isExclusive && this.isReadOnly && !hasScript;
    if (this.isSnapshot) this.isExclusive = false;
    if (this.commandCount === 1 && reader.watched.length === 0) this.onlyCommand = reader;
    return isLocal ? undefined : STATUS.CROSS_SLOT;
  }

  /** A reader before the first command. It charges the running budget. */
  read(): CallReader<Buffer> {
    return new CallReader(this.#frame.bytes, this.#valueAt, this.#end);
  }

  /** Views on the arguments of the reader's current command. */
  argumentsOf({ bounds, count }: CallReader<Buffer>): Buffer[] {
    const args = new Array<Buffer>(count);
    for (let n = 0; n < count; n++)
      args[n] = this.#frame.viewOf(bounds[2 * n] as number, bounds[2 * n + 1] as number);
    return args;
  }

  /** The keys that the valid commands and the watches name. */
  namedKeys(): Buffer[] {
    const reader = this.read();
    const keys: Buffer[] = reader.watched.map(({ key }) => key);
    while (reader.next()) {
      const command = validCommandIn(reader);
      if (command)
        visitKeys(command, reader, (_, at, end) => keys.push(this.#frame.viewOf(at, end)));
    }
    return keys;
  }

  /** Each attempt has a whole budget, so that conflicts cannot fail a sound call. */
  newBudget(): WorkBudget {
    // A restore has no role, and must accept every collection that a backup can have.
    const isRestore = this.#hasRestore && this.commandCount === 1 && this.limits === undefined;
    const work = isRestore ? { ...this.#work, maxWork: Infinity } : this.#work;
    return new WorkBudget(work, this.limits?.maxWork);
  }

  /** Under range partitioning, keys of one slot can have different owners. */
  #isLocal(bytes: Buffer, at: number, end: number): boolean {
    if (!this.hasPeers) return true;
    const view = this.#view;
    if (slotOfName(bytes, at, end) !== slotOfName(this.#key)) return false;
    if (view.topology?.partitioner !== 'range') return true;
    const partitionOf = (name: Buffer) => view.partitionOf(storedKey(this.database, name));
    return partitionOf(bytes.subarray(at, end)) === partitionOf(this.#key);
  }

  refuseKey(key: Buffer): string | undefined {
    if (!this.hasPeers || equalsRange(this.#key, key, 0, key.length)) return undefined;
    return this.#isLocal(key, 0, key.length) ? undefined : NOT_LOCAL;
  }
}

function validCommandIn(reader: CallReader<Buffer>): KeyspaceCommand | undefined {
  const command = callCommandIn(reader);
  return command !== undefined && fitsArity(command, reader.count) ? command : undefined;
}

/** Leaves out empty keys, which cannot be used. */
function visitKeys(
  command: KeyspaceCommand,
  reader: CallReader<Buffer>,
  visit: (bytes: Buffer, at: number, end: number) => void,
): void {
  const { bytes, bounds } = reader;
  for (const n of keyPositionsIn(command.keys, reader)) {
    const at = bounds[2 * n] as number;
    const end = bounds[2 * n + 1] as number;
    if (end > at) visit(bytes, at, end);
  }
}
