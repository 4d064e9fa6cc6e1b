/** EVAL and EVAL_RO. */

import { asBuffer } from '../../base/asBuffer.js';
import { systemRandom } from '../../base/random.js';
import type { ArgumentReader } from '../../protocol/resp/command.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import type { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { parseInteger } from '../engine/arguments.js';
import type { ScriptEngine } from './scriptEngine.js';
import type { ScriptHost } from './scriptHost.js';

const FIRST_KEY = 3;
const ZERO = 0x30;

let engine: ScriptEngine | undefined;
let loading: Promise<ScriptEngine> | undefined;

/** This thread's engine. Lua is loaded at the first script. */
export function loadScriptEngine(): Promise<ScriptEngine> {
  loading ??= (async () => {
    try {
      const { ScriptEngine } = await import('./scriptEngine.js');
      engine = await ScriptEngine.load(systemRandom);
      return engine;
    } catch (thrown) {
      loading = undefined;
      throw thrown;
    }
  })();
  return loading;
}

const current = ({ bytes, at, end }: ArgumentReader): Buffer => asBuffer(bytes).subarray(at, end);

/**
 * Runs the command that `args` has been reset to. `source` replaces its first argument. Returns
 * false until `loadScriptEngine` has resolved. Appends and throws like `ScriptEngine.run`.
 */
export function evaluate(
  host: ScriptHost,
  args: ArgumentReader,
  view: DataView,
  source: Buffer | undefined,
  isReadOnly: boolean,
  output: ReplyWriter,
): boolean {
  args.next();
  args.next();
  const script = source ?? current(args);
  args.next();
  const digit = args.end - args.at === 1 ? (args.bytes[args.at] as number) - ZERO : -1;
  const keyCount = digit >= 0 && digit <= 9 ? digit : parseInteger(current(args));
  const valueCount = args.count - FIRST_KEY - keyCount;
  if (valueCount < 0)
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (keyCount < 0) throw new ReplyError("ERR Number of keys can't be negative");
  const isCached = source !== undefined;
  engine?.run(host, { script, isCached, args, view, keyCount, valueCount, isReadOnly }, output);
  return engine !== undefined;
}
