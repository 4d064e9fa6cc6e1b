/** EVAL and EVAL_RO, and the table of all commands that a CALL may hold. */

import { systemRandom } from '../../base/random.js';
import type { CallReader } from '../../protocol/resp/call.js';
import { type Reply, ReplyError } from '../../protocol/resp/reply.js';
import { argument, parseInteger } from '../datatypes/arguments.js';
import {
  CALLABLE_COMMANDS,
  findKeyspaceCommand,
  keyspaceCommandOf,
} from '../datatypes/commandTable.js';
import type { Keyspace } from '../datatypes/keyspace.js';
import { NameTable } from '../datatypes/nameTable.js';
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
const BY_BYTES = new NameTable([...CALLABLE_COMMANDS, EVAL, EVAL_RO]);

/** `findKeyspaceCommand` with the scripting commands, and those that only a script may call. */
export function findCallCommand(name: string): KeyspaceCommand | undefined {
  return BY_NAME.get(name) ?? findKeyspaceCommand(name) ?? findKeylessCommand(name);
}

/** `keyspaceCommandOf` with the scripting commands. */
export function callCommandOf(args: Arguments): KeyspaceCommand | undefined {
  const name = argument(args, 0);
  return BY_BYTES.find(name, 0, name.length) ?? keyspaceCommandOf(args);
}

/** `callCommandOf` for the current command of a reader. */
export function callCommandIn(reader: CallReader<Buffer>): KeyspaceCommand | undefined {
  const { bytes, bounds, count } = reader;
  const command = BY_BYTES.find(bytes, bounds[0] as number, bounds[1] as number);
  if (command !== undefined || count === 1) return command;
  return keyspaceCommandOf([0, 2].map((at) => bytes.subarray(bounds[at], bounds[at + 1])));
}
