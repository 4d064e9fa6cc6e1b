/** The interface between a script and the node that runs it. */
import type { FrameWriter } from '../../protocol/frameWriter.js';
import type { RespVersion } from '../../protocol/resp/reply.js';

/** Ends the whole call, so that none of its writes is stored. The message is the error reply. */
export class CallAborted extends Error {
  override readonly name = 'CallAborted';
}

export interface KeyPage {
  /** 0 after the last page. */
  readonly cursor: number;
  readonly keys: readonly Buffer[];
}

/**
 * Writes are visible to later commands, and stored when the whole call has run. A call may run
 * again after a conflict, so a script must have no other effects. Any method may throw
 * `ReplyError`.
 */
export interface ScriptHost {
  /** Takes each command of a script, in RESP. Absent while the monitor has no viewers. */
  readonly monitored?: { add(command: Uint8Array): void } | undefined;
  /** Each user's scripts run in a Lua state of their own. */
  readonly user: string;
  /** The database that all its keys are in. */
  readonly database: number;
  /** Unix milliseconds; constant during a call. */
  readonly nowMs: number;
  /**
   * Runs a RESP command in the core. Its reply is at the start of the returned view, until the next
   * call. Returns undefined if the core cannot run it.
   */
  call(command: FrameWriter, version: RespVersion, isReadOnly: boolean): DataView | undefined;
  /** For a command that the core does not have, and that counts as this native one. */
  authorize(name: string, category: 'read' | 'write', native: string): void;
  /** About `limit` of the readable keys that start with `prefix`. A key may be listed again. */
  scan(cursor: number, prefix: Buffer, limit: number): KeyPage;
  /** The readable keys, with the script's own writes. Undefined if only a scan can tell. */
  countKeys(): number | undefined;
  /** The message is sent once the writes are stored. Returns the channel's subscribers. */
  publish(channel: Buffer, payload: Buffer, isSharded: boolean): number;
}

export const UNKNOWN_COMMAND = 'ERR Unknown Redis command called from script';
export const WRONG_ARITY = 'ERR Wrong number of args calling Redis command from script';
export const READ_ONLY_SCRIPT = 'ERR Write commands are not allowed from read-only scripts.';
export const NO_SCRIPT = 'NOSCRIPT No matching script. Please use EVAL.';
