/** EVAL and EVAL_RO, and the table of all commands that a CALL may hold. */
import { systemRandom } from '../../base/random.js';
import { type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseInteger } from '../datatypes/arguments.js';
import { findKeyspaceCommand, keyspaceCommandOf } from '../datatypes/commandTable.js';
import type { Keyspace } from '../datatypes/keyspace.js';
import type { Arguments, KeyspaceCommand } from '../datatypes/redisCommand.js';
import { findKeylessCommand } from './keylessCommands.js';
import type { ScriptEngine } from './scriptEngine.js';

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

function evaluate(keyspace: Keyspace, args: Arguments, isReadOnly: boolean): Reply {
  if (engine === undefined) throw new Error('Lua has not been loaded');
  const count = parseInteger(argument(args, 2));
  if (count > args.length - FIRST_KEY)
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  if (count < 0) throw new ReplyError("ERR Number of keys can't be negative");
  const keys = args.slice(FIRST_KEY, FIRST_KEY + count);
  const values = args.slice(FIRST_KEY + count);
  return engine.run(keyspace, { script: argument(args, 1), keys, values, isReadOnly });
}

function row(name: string, category: 'read' | 'write', summary: string): KeyspaceCommand {
  return {
    name,
    arity: -FIRST_KEY,
    group: 'scripting',
    category,
    keys: { countAt: 2 },
    summary,
    load: () => (engine === undefined ? loadScriptEngine().then(() => {}) : undefined),
    run: (keyspace, args) => evaluate(keyspace, args, category === 'read'),
  };
}

export const EVAL = row('eval', 'write', 'Runs a Lua script atomically.');
export const EVAL_RO = row('eval_ro', 'read', 'Runs a Lua script that may only read.');

const BY_NAME = new Map([EVAL, EVAL_RO].map((command) => [command.name, command]));

/** `findKeyspaceCommand` with the scripting commands, and those that only a script may call. */
export function findCallCommand(name: string): KeyspaceCommand | undefined {
  return BY_NAME.get(name.toLowerCase()) ?? findKeyspaceCommand(name) ?? findKeylessCommand(name);
}

/** `keyspaceCommandOf` with the scripting commands. */
export function callCommandOf(args: Arguments): KeyspaceCommand | undefined {
  return (
    keyspaceCommandOf(args) ?? BY_NAME.get(args[0]?.toString('latin1', 0, 8).toLowerCase() ?? '')
  );
}
