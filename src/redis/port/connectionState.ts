/** The state that handshake and transaction commands need beyond `RespClient`. */
import type { WorkBudget } from '../../base/workBudget.js';
import type { CallLimits } from '../../security/callLimits.js';
import type { Principal } from '../../security/principal.js';
import type { AttemptDeps } from '../calls/attempt.js';
import type { Arguments, KeyspaceCommand } from '../engine/redisCommand.js';
import type { Routed } from './parsedCommand.js';
import type { ReadBatch } from './readBatch.js';
import type { CommandSeries } from './recordedCommand.js';
import type { ReplyQueue } from './replyQueue.js';
import type { RespLogin } from './respLogin.js';
import type { RespSession } from './respSession.js';
import type { Outcome, RespClient, RespHost, ServerCommand } from './serverCommand.js';

export interface ConnectionHost extends RespHost {
  readonly attemptDeps: AttemptDeps;
  readonly commandSeries: CommandSeries;
  readonly reads: ReadBatch;
}

/** A command on keys is a `KeyedCommand`. */
export interface QueuedCommand {
  readonly command: KeyspaceCommand | ServerCommand;
  readonly args: Arguments;
}

/** EXEC and DISCARD replace it. */
export class Transaction {
  /** Undefined before MULTI. */
  queued: QueuedCommand[] | undefined;
  /** The version of each watched key, which is a Latin-1 string because a buffer takes far more. */
  watched: Map<string, bigint> | undefined;
  /** Some watched key was absent, and no command has found it since: see `absentWatches.ts`. */
  hasAbsentKeys = false;
  /** A command has found such a key. */
  hasChanged = false;
  /** A command was refused while it was being queued, or a WATCH failed. */
  hasErrors = false;
  /** A queued server command that uses the keyspace, which no command on keys may follow. */
  keyspaceCommand: string | undefined;
  /** The size of the queued commands and watched keys, and that with the objects for them. */
  argumentBytes = 0;
  memoryBytes = 0;
  /** The login for which all queued commands were authorized; null if it has changed. */
  principal: Principal | null | undefined;
  /** Pays for the queued arguments, which EXEC checks and encodes outside a turn. */
  budget: WorkBudget | undefined;
}

/** The hooks of CLIENT TRACKING. */
export interface Tracking {
  /** For CLIENT LIST. */
  readonly flags: string;
  readonly options: { readonly redirect: number };
  readonly memoryBytes: number;
  /** Called when a command arrives, with the name of its parent if it is a subcommand. */
  onCommand(name: string): void;
  /** Called before the CALLs of a transaction are added to the session. */
  onExec(commands: readonly QueuedCommand[]): void;
  /** Sends the pending invalidations now. The replies to started commands must be reserved. */
  send(): void;
  /** Tells the client to drop its whole cache. */
  flush(): void;
}

/** The blocking command that holds up a connection. */
export interface Blocking {
  /** The command has tried its keys, and waits for them. */
  readonly isBlocked: boolean;
  readonly memoryBytes: number;
  /** Takes its next step, if one is due. Only in a pass over the connection's input. */
  advance(): void;
  /** Ends the wait: with an error, or as its timeout would. */
  release(fails: boolean): void;
  /** Gives up its places, without a reply. */
  end(): void;
}

/** The commands of an HTTP request do not wait, like those of a transaction. */
export const mayBlock = ({ refusedCommands }: ConnectionState): boolean =>
  refusedCommands === undefined;

export interface ConnectionState extends RespClient {
  readonly session: RespSession;
  readonly login: RespLogin;
  readonly replies: ReplyQueue;
  readonly host: ConnectionHost;
  readonly access: {
    readonly limits: CallLimits | undefined;
    readonly nowMs: number;
    /** Whether a read of several slots may be sent as parts to their masters. */
    readonly mayReadParts: boolean;
    /** Whether a call that is routed by this key may run at once. */
    mayCall(key: Routed | undefined): boolean;
    /** Follows such a call, with the work that it has done. */
    onCalled(units: number): void;
  };
  transaction: Transaction;
  tracking: Tracking | undefined;
  /** No later command starts while it is set. */
  blocking: Blocking | undefined;
  /** The client has ended its side, or the node is closing the connection. */
  readonly isLeaving: boolean;
  /** Increases whenever all input so far has been started, so a pipeline is within one batch. */
  readonly batch: number;
  /** Parts of replies that are being collected. */
  collectedBytes: number;
  /** Set if the connection lasts for one HTTP request: the commands that it cannot serve. */
  readonly refusedCommands: ReadonlySet<string> | undefined;
  libraryName: string;
  libraryVersion: string;
  /** The connection's line in CLIENT LIST. */
  readonly info: string;
  /** Submits the requests that were added to the session, unless that will happen anyway. */
  submit(): void;
  /** Calls `start` once all earlier commands have their replies. Later commands wait until then. */
  afterEarlierCommands(start: () => void): void;
  /** Later commands wait until `work` has resolved. It must not reject. */
  holdUntil(work: Promise<void>): void;
  /** Makes a pass over the input before any further I/O, but not during the call. */
  resume(): void;
  /** Resumes a blocked command at this time of the monotonic clock, or earlier. */
  resumeBy(deadlineMs: number): void;
  /** Sends a reserved reply. */
  complete(sequence: number, outcome: Outcome): void;
  /** Replies were added outside a pass over the input, and without `complete`. */
  onProgress(): void;
  reset(): void;
  /** Starts no more commands, and closes after the replies to those that have started. */
  close(): void;
  destroy(): void;
}

export interface ConnectionCommand extends ServerCommand {
  /** If true, it neither waits for earlier commands nor holds up later ones. */
  isPipelined?(client: ConnectionState): boolean;
  run(client: ConnectionState, args: Arguments): Outcome | Promise<Outcome>;
}
