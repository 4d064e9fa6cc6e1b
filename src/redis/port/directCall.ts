/**
 * Runs a script or a transaction at once on the connection's thread, where a CALL would run here
 * unchanged. It makes one attempt: whatever has to wait, or to be repeated, has had no effect and
 * becomes a CALL.
 */
import { isInMask } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { StatusError } from '../../protocol/errors.js';
import type { WatchedKey } from '../../protocol/resp/call.js';
import type { RespVersion } from '../../protocol/resp/reply.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { STATUS } from '../../protocol/status.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { Attempt } from '../calls/attempt.js';
import { Call, type Commands, type Script } from '../calls/preparedCall.js';
import { sendMessages } from '../calls/scriptMessages.js';
import type { ConnectionState } from './connectionState.js';
import { type CallParts, spansSlots } from './keyedCommands.js';
import { hasKey, type KeyedCommand, NO_SLOT } from './parsedCommand.js';

const KEEP_BYTES = 64 * 1024;
const NO_BYTES = new Uint8Array(0);

/** The replies of the latest direct call of this thread. */
export const directReplies = new ReplyWriter(2);

export class DirectCall extends Call implements Commands {
  bytes: Uint8Array = NO_BYTES;
  view: DataView | undefined;
  commandAt = 0;
  commandEnd = 0;
  script: Script | undefined;
  readonly isMalformed = false;
  readonly mayBlock = false;
  readonly version: RespVersion;
  readonly watched: readonly WatchedKey[];
  readonly #commands: readonly KeyedCommand[];
  #slot = NO_SLOT;
  #next = 0;

  private constructor({ database, host, access }: ConnectionState, parts: CallParts) {
    super();
    this.version = parts.version;
    this.database = database;
    this.isSharded = host.hasPeers && !isInMask(host.thread.view.unsharded, database);
    this.limits = access.limits;
    this.watched = parts.watched;
    this.#commands = parts.commands;
  }

  /**
   * Returns the call if it has succeeded. Its replies are then in `directReplies`, for EXEC as an
   * array. Throws `StatusError` if only some writes were stored, so that it must not be repeated.
   */
  static run(client: ConnectionState, parts: CallParts, isExec: boolean): DirectCall | undefined {
    const { host, access, session } = client;
    const key = parts.routed.find(hasKey);
    if (!access.mayCall(key) || spansSlots(client, parts.routed)) return undefined;
    // The same limit as for a CALL, so that a transaction does not depend on the way that it takes.
    session.checkCallSize(key ? key.keyEnd - key.keyAt : 0, parts);
    const call = new DirectCall(client, parts);
    call.#slot = key?.slot ?? NO_SLOT;
    directReplies.clear(KEEP_BYTES);
    if (isExec) directReplies.arrayHeader(parts.commands.length);
    const attempt = new Attempt(host.attemptDeps, call, access.nowMs);
    const result = attempt.run(directReplies);
    access.onCalled(attempt.usedWork);
    if (result === STATUS.OUTCOME_UNKNOWN) throw new StatusError(result);
    if (result !== STATUS.OK) return undefined;
    const { publisher } = host.attemptDeps;
    if (publisher !== undefined) sendMessages(publisher, attempt.messages);
    const { principal } = session;
    for (const { rule, name } of attempt.refusals) {
      if (rule === 'work') host.thread.pipeline.recordOverBudget(principal, name);
      else if (principal instanceof ClientPrincipal) principal.recordRefusal(rule, name);
    }
    return call;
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
    this.view = parsed.view;
    this.commandAt = parsed.at;
    this.commandEnd = parsed.end;
    this.script = parsed.command.group === 'scripting' ? parsed : undefined;
    return true;
  }

  isLocal(bytes: Uint8Array, at: number, end: number): boolean {
    return slotOfName(bytes, at, end) === this.#slot;
  }
}
