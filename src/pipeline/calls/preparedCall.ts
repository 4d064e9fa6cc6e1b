/** A decoded and validated CALL request, and what its attempts have learned so far. */
import { databaseOf, nameOf, storedKey } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { type DecodedCall, decodeCall } from '../../protocol/resp/call.js';
import { STATUS } from '../../protocol/status.js';
import { LEVEL_ONE } from '../../protocol/wire.js';
import { hasValidArity, type KeyspaceCommand, keysOf } from '../../redis/datatypes/redisCommand.js';
import { callCommandOf, findCallCommand } from '../../redis/scripting/evalCommands.js';
import { CallLimits } from '../../security/callLimits.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Principal } from '../../security/principal.js';
import type { ClusterView } from '../../topology/view.js';
import type { StoredItem } from './storeAccess.js';

export type CallView = Pick<
  ClusterView,
  'hasPrimaries' | 'placement' | 'previousPlacement' | 'topology' | 'partitionOf'
>;

const NOT_LOCAL = 'ERR Script attempted to access a non local key in a cluster node';
const ONE_KEY_ONLY =
  "ERR above consistency level 'one', a call can use only the key of its request";

/** Parsing takes longer than a command, and a node's clients have few distinct limits. */
const parsedLimits = new Map<string, CallLimits>();
const MAX_PARSED_LIMITS = 256;
const MAX_CACHED_LIMITS_BYTES = 16 * 1024;

function limitsOf(bytes: Buffer): CallLimits | undefined {
  const json = bytes.toString();
  const known = parsedLimits.get(json);
  if (known !== undefined) return known;
  const limits = CallLimits.parse(json);
  if (parsedLimits.size === MAX_PARSED_LIMITS) parsedLimits.clear();
  if (limits && bytes.length <= MAX_CACHED_LIMITS_BYTES) parsedLimits.set(json, limits);
  return limits;
}

export class PreparedCall {
  readonly call: DecodedCall<Buffer>;
  readonly limits: CallLimits | undefined;
  readonly deadlineMs: number;
  /** That of the request's key. The commands and watches have names in it. */
  readonly database: number;
  /** The valid commands, and the keys that they and the watches name. */
  readonly commands: KeyspaceCommand[] = [];
  readonly keys: Buffer[];
  readonly isReadOnly: boolean;
  readonly hasPeers: boolean;
  isExclusive: boolean;
  conflicts = 0;
  /** On the monotonic clock. */
  stalledSinceMs: number | undefined;
  fetched: Map<string, StoredItem> | undefined;
  /** Set if something that it waited for has failed. */
  failure: number | undefined;
  readonly #key: Buffer;
  readonly #view: CallView;
  readonly #principal: Principal;
  /** The coordinator checks versions and retries replication only for the request's key. */
  readonly #isOneKeyOnly: boolean;

  /** `bytes` is one well-framed request. Returns the status if it is refused. */
  static of(bytes: Buffer, principal: Principal, view: CallView): PreparedCall | number {
    const request = new RequestReader(bytes);
    request.next();
    const status = request.validate();
    if (status !== STATUS.OK) return status;
    const call = decodeCall(bytes, request.valueAt);
    const limits = call?.limits && limitsOf(call.limits);
    if (call === undefined || (call.limits && limits === undefined)) return STATUS.BAD_REQUEST;
    const key = bytes.subarray(request.keyAt, request.valueAt);
    if (limits && !call.watched.every((watch) => limits.mayWatch(watch.key, databaseOf(key))))
      return STATUS.FORBIDDEN;
    const prepared = new PreparedCall({ call, limits, key, request, principal, view });
    return prepared.keys.every((other) => prepared.#isLocal(other)) ? prepared : STATUS.CROSS_SLOT;
  }

  private constructor(parts: {
    readonly call: DecodedCall<Buffer>;
    readonly limits: CallLimits | undefined;
    readonly key: Buffer;
    readonly request: RequestReader;
    readonly principal: Principal;
    readonly view: CallView;
  }) {
    const { call, request, view } = parts;
    this.call = call;
    this.limits = parts.limits;
    this.deadlineMs = request.deadlineMs;
    this.database = databaseOf(parts.key);
    this.#key = nameOf(parts.key);
    this.#view = view;
    this.#principal = parts.principal;
    const keys = call.watched.map(({ key }): Buffer => key);
    for (const args of call.commands) {
      const command = callCommandOf(args);
      if (command === undefined || !hasValidArity(command, args)) continue;
      this.commands.push(command);
      for (const key of keysOf(command.keys, args)) keys.push(key);
    }
    this.keys = keys;
    this.isReadOnly = this.commands.every(({ category }) => category === 'read');
    this.isExclusive = keys.length > 1 && keys.some((key) => !key.equals(keys[0] as Buffer));
    this.hasPeers = (view.placement?.members.length ?? 0) > 1 || !!view.previousPlacement;
    this.#isOneKeyOnly = this.hasPeers && !view.hasPrimaries && request.level !== LEVEL_ONE;
  }

  /** The error reply of every command, if the call as a whole cannot run. */
  get refusal(): string | undefined {
    if (!this.#isOneKeyOnly) return undefined;
    return this.keys.every((key) => key.equals(this.#key)) ? undefined : ONE_KEY_ONLY;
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

  readonly refuseCommand = (name: string, args: readonly Buffer[]): string | undefined => {
    if (this.limits === undefined) return undefined;
    const command = findCallCommand(name);
    if (command === undefined) throw new Error(`${name} is not in the command table`);
    const refusal = this.limits.check(command, args, keysOf(command.keys, args), this.database);
    if (refusal !== undefined && this.#principal instanceof ClientPrincipal)
      this.#principal.recordRefusal(refusal.rule, name);
    return refusal?.text;
  };
}
