/**
 * Runs a script, a transaction or a command on several arenas at once on the connection's thread,
 * where a CALL would run here unchanged. It makes one attempt: whatever has to wait, or to be
 * repeated, has had no effect and becomes a CALL.
 */
import { slotOfName } from '../../base/slot.js';
import { Attempt } from '../../pipeline/calls/attempt.js';
import { Call, type Commands, type Script } from '../../pipeline/calls/preparedCall.js';
import { StatusError } from '../../protocol/errors.js';
import type { WatchedKey } from '../../protocol/resp/call.js';
import type { RespVersion } from '../../protocol/resp/reply.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { STATUS } from '../../protocol/status.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { ConnectionState } from './connectionState.js';
import { spansSlots } from './keyedCommands.js';
import { type KeyedCommand, NO_SLOT, type Routed } from './parsedCommand.js';

const KEEP_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);

/** The replies of the latest direct call of this thread. */
export const directReplies = new ReplyWriter(2);

export class DirectCall extends Call implements Commands {
  bytes: Uint8Array = NO_BYTES;
  commandAt = 0;
  commandEnd = 0;
  script: Script | undefined;
  readonly isMalformed = false;
  readonly version: RespVersion;
  readonly watched: readonly WatchedKey[];
  readonly #commands: readonly KeyedCommand[];
  #slot = NO_SLOT;
  #next = 0;

  private constructor(
    { version, database, host, access }: ConnectionState,
    commands: readonly KeyedCommand[],
    watched: readonly WatchedKey[],
  ) {
    super();
    this.version = version;
    this.database = database;
    this.hasPeers = host.hasPeers;
    this.limits = access.limits;
    this.watched = watched;
    this.#commands = commands;
  }

  /**
   * Returns the call if it has succeeded. Its replies then end `directReplies`. Throws
   * `StatusError` if only some of its writes were stored, so that it must not be repeated.
   */
  static run(
    client: ConnectionState,
    commands: readonly KeyedCommand[],
    watched: readonly (WatchedKey & Routed)[],
  ): DirectCall | undefined {
    const { host, access, session } = client;
    const parts = watched.length === 0 ? commands : [...commands, ...watched];
    const key = parts.find(({ slot }) => slot !== NO_SLOT);
    if (!access.mayCall(key) || spansSlots(client, parts)) return undefined;
    // The same limit as for a CALL, so that a transaction does not depend on the way that it takes.
    const commandBytes = commands.reduce((sum, { size }) => sum + size, 0);
    session.checkCallSize(key ? key.keyEnd - key.keyAt : 0, { watched, commandBytes });
    const call = new DirectCall(client, commands, watched);
    call.#slot = key?.slot ?? NO_SLOT;
    const attempt = new Attempt(host.attemptDeps, call, access.nowMs);
    const result = attempt.run(directReplies);
    access.onCalled(attempt.usedWork);
    if (result === STATUS.OUTCOME_UNKNOWN) throw new StatusError(result);
    if (result !== STATUS.OK) return undefined;
    const { principal } = session;
    for (const { rule, name } of attempt.refusals) {
      if (rule === 'work') host.thread.pipeline.recordOverBudget(principal, name);
      else if (principal instanceof ClientPrincipal) principal.recordRefusal(rule, name);
    }
    return call;
  }

  /** Must precede `run`. */
  static clearReplies(): void {
    directReplies.clear(KEEP_BYTES);
  }

  read(): Commands {
    this.#next = 0;
    return this;
  }

  get isAtEnd(): boolean {
    return this.#next === this.#commands.length;
  }

  next(): boolean {
    const parsed = this.#commands[this.#next];
    if (parsed === undefined) return false;
    this.#next++;
    this.bytes = parsed.bytes;
    this.commandAt = parsed.at;
    this.commandEnd = parsed.end;
    this.script = parsed.command.group === 'scripting' ? parsed : undefined;
    return true;
  }

  isLocal(bytes: Uint8Array, at: number, end: number): boolean {
    return slotOfName(bytes, at, end) === this.#slot;
  }
}
