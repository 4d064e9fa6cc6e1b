/** The hash and the shebang of a script, which do not need the interpreter. */

import { createHash } from 'node:crypto';
import { COST, chargeWork } from '../../base/workBudget.js';
import { ReplyError } from '../../protocol/resp/reply.js';

export const MAX_SCRIPT_BYTES = 1024 * 1024;
export const SHA_DIGITS = 40;

/** Only `no-writes` has an effect: the others allow what is never refused, or always. */
const FLAGS = ['no-writes', 'allow-oom', 'allow-stale', 'no-cluster', 'allow-cross-slot-keys'];

export interface ScriptSource {
  /** Without the shebang, but with the same line numbers. */
  readonly code: Buffer;
  /** Undefined if there is no shebang, such as `#!lua flags=no-writes`. */
  readonly flags: readonly string[] | undefined;
}

/** The SHA-1 that an argument names. */
export const shaIn = (bytes: Buffer): string =>
  bytes.toString('latin1', 0, SHA_DIGITS + 1).toLowerCase();

export function sha1Of(bytes: Uint8Array): string {
  chargeWork(COST.command + bytes.length * COST.textByte);
  return createHash('sha1').update(bytes).digest('hex');
}

/** Throws `ReplyError`. */
export function parseScript(script: Buffer): ScriptSource {
  if (script.length > MAX_SCRIPT_BYTES)
    throw new ReplyError(`ERR the script exceeds the size limit of ${MAX_SCRIPT_BYTES} bytes`);
  if (script.toString('latin1', 0, 2) !== '#!') return { code: script, flags: undefined };
  const lineEnd = script.indexOf('\n');
  if (lineEnd < 0) throw new ReplyError('ERR Invalid script shebang');
  const [engine, ...options] = script.toString('utf8', 0, lineEnd).trim().split(/\s+/);
  if (engine !== '#!lua')
    throw new ReplyError(`ERR Unexpected engine in script shebang: ${engine}`);
  const flags = options.flatMap((option) => {
    if (!option.startsWith('flags='))
      throw new ReplyError(`ERR Unknown lua shebang option: ${option}`);
    return option === 'flags=' ? [] : option.slice('flags='.length).split(',');
  });
  const unknown = flags.find((flag) => !FLAGS.includes(flag));
  if (unknown !== undefined)
    throw new ReplyError(`ERR Unexpected flag in script shebang: ${unknown}`);
  return { code: script.subarray(lineEnd), flags };
}
