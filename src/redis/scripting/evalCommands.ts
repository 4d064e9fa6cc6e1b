/** EVAL and EVAL_RO. */
import { systemRandom } from '../../base/random.js';
import { type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseInteger } from '../engine/arguments.js';
import type { Arguments } from '../engine/redisCommand.js';
import type { ScriptEngine } from './scriptEngine.js';
import type { ScriptHost } from './scriptHost.js';

const FIRST_KEY = 3;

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

/** Returns undefined until `loadScriptEngine` has resolved. Throws like `ScriptEngine.run`. */
export function evaluate(
  host: ScriptHost,
  args: Arguments,
  isReadOnly: boolean,
): Reply | undefined {
  const count = parseInteger(argument(args, 2));
  if (count > args.length - FIRST_KEY)
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
  const keys = args.slice(FIRST_KEY, FIRST_KEY + count);
  const values = args.slice(FIRST_KEY + count);
  return engine?.run(host, { script: argument(args, 1), keys, values, isReadOnly });
}
