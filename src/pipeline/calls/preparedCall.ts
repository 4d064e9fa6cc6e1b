/** A decoded and validated CALL request, and what its attempts have learned so far. */
import { databaseOf, nameOf, storedKey } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { OverBudgetError, WorkBudget, type WorkLimits } from '../../base/workBudget.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { type DecodedCall, decodeCall, decodeLimits } from '../../protocol/resp/call.js';
import { STATUS } from '../../protocol/status.js';
import { LEVEL_ONE } from '../../protocol/wire.js';
import type { Access } from '../../redis/datatypes/keyspace.js';
import { hasValidArity, type KeyspaceCommand, keysOf } from '../../redis/datatypes/redisCommand.js';
import { RESTORE_COLLECTION_COMMAND } from '../../redis/datatypes/restoreCollection.js';
import { callCommandOf } from '../../redis/scripting/evalCommands.js';
import { type CallLimits, DEFAULT_USER, parseLimits } from '../../security/callLimits.js';
import type { ClusterView } from '../../topology/view.js';
import { CallGuard } from './callGuard.js';
import type { SubscriberCounts } from './scriptMessages.js';
import type { StoredItem } from './storeAccess.js';

export type CallView = Pick<
  ClusterView,
  'hasPrimaries' | 'placement' | 'previousPlacement' | 'topology' | 'partitionOf'
>;

export const hasPeersIn = (view: CallView): boolean =>
  (view.placement?.members.length ?? 0) > 1 || !!view.previousPlacement;

const NOT_LOCAL = 'ERR Script attempted to access a non local key in a cluster node';
const ONE_KEY_ONLY =
  "ERR above consistency level 'one', a call can use only the key of its request";

/** While a call with more arguments waits, it keeps only its bytes: objects would add up. */
const MAX_KEPT_OBJECTS = 256;

interface Decoded extends DecodedCall<Buffer> {
  /** The keys that the valid commands and the watches name. An empty one cannot be used. */
  readonly keys: readonly Buffer[];
}

/** The parts of a call that are known before its commands are decoded. */
export interface CallHeader {
  readonly bytes: Buffer;
  readonly request: RequestReader;
  readonly limits: CallLimits | undefined;
  readonly origin: Buffer | undefined;
}

/** `bytes` is one well-framed request. Returns the status if it is invalid. */
export function headerOf(bytes: Buffer): CallHeader | number {
  const request = new RequestReader(bytes);
  request.next();
  const status = request.validate();
  if (status !== STATUS.OK) return status;
  const prefix = decodeLimits(bytes, request.valueAt);
  const limits = prefix.limits && parseLimits(prefix.limits);
  if (prefix.limits && limits === undefined) return STATUS.BAD_REQUEST;
  return { bytes, request, limits, origin: prefix.origin };
}

export class PreparedCall {
  readonly user: string;
  readonly limits: CallLimits | undefined;
  readonly guard: CallGuard | undefined;
  readonly deadlineMs: number;
  /** That of the request's key. The commands and watches have names in it. */
  readonly database: number;
  /** The valid commands. */
  readonly commands = new Set<KeyspaceCommand>();
  readonly hasPeers: boolean;
  isReadOnly = true;
  isExclusive = false;
  /** It reads several keys, and names them all: it checks their versions instead of excluding. */
  isSnapshot = false;
  isOverBudget = false;
  conflicts = 0;
  /** On the monotonic clock: since when it has waited, and for another thread's section. */
  stalledSinceMs: number | undefined;
  takenSinceMs: number | undefined;
  fetched: Map<string, StoredItem> | undefined;
  /** Set once the channels of a script's messages have been looked up. */
  subscribers: SubscriberCounts | undefined;
  /** The status of a call that is refused, or for which something that it waited for has failed. */
  failure: number | undefined;
  readonly #header: CallHeader;
  readonly #key: Buffer;
  readonly #view: CallView;
  readonly #work: WorkLimits;
  /** Holds the charges for decoding, with which each attempt starts. */
  readonly #decoding: WorkBudget;
  /** The coordinator checks versions and retries replication only for the request's key. */
  readonly #isOneKeyOnly: boolean;
  #decoded: Decoded | undefined;

  constructor(header: CallHeader, view: CallView, work: WorkLimits) {
    const { bytes, request, limits, origin } = header;
    const key = bytes.subarray(request.keyAt, request.valueAt);
    this.database = databaseOf(key);
    this.user = limits?.user ?? DEFAULT_USER;
    this.limits = limits;
    this.guard = limits && new CallGuard(limits, origin, this.database);
    this.deadlineMs = request.deadlineMs;
    this.#header = header;
    this.#key = nameOf(key);
    this.#view = view;
    this.#work = work;
    this.#decoding = new WorkBudget(work, limits?.maxWork);
    this.hasPeers = hasPeersIn(view);
    this.#isOneKeyOnly = this.hasPeers && !view.hasPrimaries && request.level !== LEVEL_ONE;
    try {
      this.failure = this.#decoding.run(() => this.#validate());
    } catch (thrown) {
      if (!(thrown instanceof OverBudgetError)) throw thrown;
      this.isOverBudget = true;
      this.failure = STATUS.TOO_LARGE;
    }
  }

  #validate(): number | undefined {
    this.#decoded = this.#decode();
    if (this.#decoded === undefined) return STATUS.BAD_REQUEST;
    const { keys } = this.#decoded;
    const hasSeveral = keys.length > 1 && keys.some((key) => !key.equals(keys[0] as Buffer));
    this.isSnapshot =
      hasSeveral &&
      this.isReadOnly &&
      [...this.commands].every(({ group }) => group !== 'scripting');
    this.isExclusive = hasSeveral && !this.isSnapshot;
    return keys.every((key) => this.#isLocal(key)) ? undefined : STATUS.CROSS_SLOT;
  }

  #decode(): Decoded | undefined {
    const call = decodeCall(this.#header.bytes, this.#header.request.valueAt);
    if (call === undefined) return undefined;
    const { version, commands, watched } = call;
    const keys = watched.map(({ key }): Buffer => key);
    for (const args of commands) {
      const command = callCommandOf(args);
      if (command === undefined || !hasValidArity(command, args)) continue;
      this.commands.add(command);
      this.isReadOnly &&= command.category === 'read';
      for (const key of keysOf(command.keys, args)) if (key.length > 0) keys.push(key);
    }
    return { version, commands, watched, keys };
  }

  /** Only for a call without a `failure`. */
  get call(): Decoded {
    this.#decoded ??= this.#decode();
    return this.#decoded as Decoded;
  }

  /** Call it when the call has to wait. */
  release(): void {
    if (this.#decoding.objects > MAX_KEPT_OBJECTS) this.#decoded = undefined;
    this.guard?.endAttempt();
  }

  /** Each attempt has a whole budget, so that conflicts cannot fail a sound call. */
  newBudget(): WorkBudget {
    const work = this.#isRestore ? { ...this.#work, maxWork: Infinity } : this.#work;
    const budget = new WorkBudget(work, this.limits?.maxWork);
    budget.used = this.#decoding.used;
    budget.objects = this.#decoding.objects;
    return budget;
  }

  /** A restore has no role, and must accept every collection that a backup can have. */
  get #isRestore(): boolean {
    if (this.limits !== undefined || !this.commands.has(RESTORE_COLLECTION_COMMAND)) return false;
    return this.call.commands.length === 1;
  }

  /** The error reply of every command, if the call as a whole cannot run. */
  get refusal(): string | undefined {
    if (!this.#isOneKeyOnly) return undefined;
    return this.call.keys.every((key) => key.equals(this.#key)) ? undefined : ONE_KEY_ONLY;
  }

  /** Under range partitioning, keys of one slot can have different owners. */
  #isLocal(key: Buffer): boolean {
    if (!this.hasPeers) return true;
    const view = this.#view;
    if (slotOfName(key) !== slotOfName(this.#key)) return false;
    if (view.topology?.partitioner !== 'range') return true;
    const partitionOf = (name: Buffer) => view.partitionOf(storedKey(this.database, name));
    return partitionOf(key) === partitionOf(this.#key);
  }

  readonly refuseKey = (key: Buffer): string | undefined => {
    if (!this.#isLocal(key)) return NOT_LOCAL;
    return this.#isOneKeyOnly && !key.equals(this.#key) ? ONE_KEY_ONLY : undefined;
  };

  readonly refuseCommand = (name: string, args: readonly Buffer[]): string | undefined =>
    this.guard?.refuseCommand(name, args);

  readonly refuseChannel = (channel: Buffer): string | undefined =>
    this.guard?.refuseChannel(channel);

  readonly refuseAccess = (key: Buffer, access: Access): string | undefined =>
    this.guard?.refuseAccess(key, access);
}
