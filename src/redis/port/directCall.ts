/**
 * Runs a script or a transaction at once on the connection's thread, where a CALL would run here
 * unchanged. It makes one attempt: whatever has to wait or to be repeated, or takes long, has had
 * no effect and becomes a CALL.
 */
import { isInMask } from '../../base/databases.js';
import { slotOfName } from '../../base/slot.js';
import { StatusError } from '../../protocol/errors.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { CallReader, writeCallHead } from '../../protocol/resp/call.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { STATUS } from '../../protocol/status.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { Attempt, type Result } from '../calls/attempt.js';
import { Call } from '../calls/preparedCall.js';
import { OUTCOME, W, type Workspace } from '../engine/workspace.js';
import type { ScriptCopies } from '../scripting/threadScripts.js';
import type { ConnectionState } from './connectionState.js';
import { type CallParts, spansSlots } from './keyedCommands.js';
import { hasKey, NO_SLOT } from './parsedCommand.js';
import { ANY_SLOT } from './writeSet.js';

const KEEP_BYTES = 64 * 1024;
/** A larger transaction would most likely have to be repeated as a CALL. */
const MAX_COMMAND_BYTES = 16 * KEEP_BYTES;
const DIRECT = { isDirect: true };
const { DONE, FAILED } = OUTCOME;
const ERROR = '-'.charCodeAt(0);

/** The replies of the latest direct call of this thread. */
export const directReplies = new ReplyWriter(2);

/** The value of a CALL with the commands of the latest one. */
const value = new FrameWriter();

/** A command is shown after its direct call, so a script would follow its own commands. */
const isMonitored = ({ host }: ConnectionState) => host.attemptDeps.monitor?.hasViewers() === true;

export class DirectCall extends Call {
  readonly #client: ConnectionState;
  readonly #attempt: Attempt;
  #scripts: ScriptCopies | undefined;
  #slot = NO_SLOT;

  constructor(client: ConnectionState) {
    super();
    const { database, host, access } = client;
    this.database = database;
    this.isSharded = host.hasPeers && !isInMask(host.thread.view.unsharded, database);
    this.limits = access.limits;
    this.#client = client;
    this.#attempt = new Attempt(host.attemptDeps, this, access.nowMs, DIRECT);
  }

  /**
   * Returns the call if it has succeeded. Its replies are then in `directReplies`, for EXEC as an
   * array. Throws `StatusError` if only some writes were stored, so that it must not be repeated.
   */
  static run(client: ConnectionState, parts: CallParts, isExec: boolean): DirectCall | undefined {
    if (isMonitored(client) || parts.commandBytes > MAX_COMMAND_BYTES) return undefined;
    const key = parts.routed.find(hasKey);
    if (!client.access.mayCall(key) || spansSlots(client, parts.routed)) return undefined;
    // The same limit as for a CALL, so that a transaction does not depend on the way that it takes.
    client.session.checkCallSize(key ? key.keyEnd - key.keyAt : 0, parts, parts.commands.length);
    const call = new DirectCall(client);
    call.#slot = key?.slot ?? NO_SLOT;
    directReplies.clear(KEEP_BYTES);
    value.clear(KEEP_BYTES);
    writeCallHead(value, parts);
    for (const command of parts.commands) command.writeTo(value);
    if (isExec) directReplies.arrayHeader(parts.commands.length);
    const result = call.#finish(call.#attempt.run(directReplies));
    if (result === STATUS.OUTCOME_UNKNOWN) throw new StatusError(result);
    return result === STATUS.OK ? call : undefined;
  }

  /** See `ServeHost`. It may be called again as long as it returns DONE. */
  serve(workspace: Workspace, slot: number, replyAt: number): number {
    const { host, access, version } = this.#client;
    const attempt = this.#attempt;
    const script = workspace.script(true);
    const { command, bytes, view, count } = script;
    this.#scripts ??= host.scripts.copies;
    script.source = this.#scripts.find(command.takesSha, bytes, script.at(1), script.end(1), view);
    // Only a CALL finds out whether a large script exceeds the size limit.
    const size = script.end(count - 1) - script.at(0);
    const isSmall = 4 * size < host.thread.limits.maxFrameBytes;
    const mayRun = script.source !== undefined && isSmall && !isMonitored(this.#client);
    this.#slot = slot;
    directReplies.clear(KEEP_BYTES);
    directReplies.version = version;
    const result = mayRun && this.#finish(attempt.runServed(script, access.nowMs, directReplies));
    if (result !== STATUS.OK) directReplies.clear();
    workspace.setResult(directReplies, replyAt, attempt.usedWork, this);
    if (result === STATUS.OK) return directReplies.bytes[0] === ERROR ? FAILED : DONE;
    if (result !== STATUS.OUTCOME_UNKNOWN) return OUTCOME.NOT_NOW;
    workspace.setWord(W.STATUS, result);
    return OUTCOME.STATUS;
  }

  #finish(result: Result): Result {
    const { usedWork, refusals } = this.#attempt;
    const { host, session, access } = this.#client;
    access.onCalled(usedWork);
    session.writes.addSlot(host.hasPeers ? this.#slot : ANY_SLOT);
    if (result !== STATUS.OK || refusals.length === 0) return result;
    const { principal } = session;
    for (const { rule, name } of refusals.splice(0)) {
      if (rule === 'work') host.thread.pipeline.recordOverBudget(principal, name);
      else if (principal instanceof ClientPrincipal) principal.recordRefusal(rule, name);
    }
    return result;
  }

  read(): CallReader<Uint8Array> {
    return new CallReader(value.bytes, 0, value.at);
  }

  isLocal(bytes: Uint8Array, at: number, end: number): boolean {
    return slotOfName(bytes, at, end) === this.#slot;
  }
}
