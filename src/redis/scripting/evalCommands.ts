/** EVAL and EVAL_RO. */

import { asBuffer } from '../../base/asBuffer.js';
import { systemRandom } from '../../base/random.js';
import type { ArgumentReader } from '../../protocol/resp/command.js';
import { type Reply, ReplyError } from '../../protocol/resp/reply.js';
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

/**
 * Runs the command that `args` has been reset to. `source` replaces its first argument. Returns
 * undefined until `loadScriptEngine` has resolved. Throws like `ScriptEngine.run`.
 */
export function evaluate(
  host: ScriptHost,
  args: ArgumentReader,
  source: Buffer | undefined,
  isReadOnly: boolean,
): Reply | undefined {
  const current = (): Buffer => asBuffer(args.bytes).subarray(args.at, args.end);
  args.next();
  args.next();
  const script = source ?? current();
  args.next();
  const digit = args.end - args.at === 1 ? (args.bytes[args.at] as number) - ZERO : -1;
  const keyCount = digit >= 0 && digit <= 9 ? digit : parseInteger(current());
  const valueCount = args.count - FIRST_KEY - keyCount;
  if (valueCount < 0)
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (keyCount < 0) throw new ReplyError("ERR Number of keys can't be negative");
  return engine?.run(host, { script, args, keyCount, valueCount, isReadOnly });
}
