/** The `redis` table of scripts. */
import { latin1Bytes } from '../../base/byteRanges.js';
import {
  error,
  OK,
  type Reply,
  ReplyError,
  type RespVersion,
  status,
} from '../../protocol/resp/reply.js';
import { formatDouble } from '../../protocol/resp/replyWriter.js';
import { commandNameOf, keyspaceCommandOf, runCommand } from '../datatypes/commandTable.js';
import { parseDatabase } from '../datatypes/keys.js';
import type { Keyspace } from '../datatypes/keyspace.js';
import { type Arguments, hasValidArity } from '../datatypes/redisCommand.js';
import { ConversionSize, pushReply, pushTagged } from './conversions.js';
import { findKeylessCommand } from './keylessCommands.js';
import { type LuaVm, NUMBER, STRING } from './luaVm.js';
import { sha1Of } from './scriptSource.js';

/** The state of one run of a script. */
export interface Run {
  readonly keyspace: Keyspace;
  readonly isReadOnly: boolean;
  version: RespVersion;
}

const LOG_LEVELS = ['LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING'];
const WRONG_ARITY = error('ERR Wrong number of args calling Redis command from script');
/** Commands of the port whose effects could not be repeated or undone with the script's writes. */
const NOT_ALLOWED = new Set(
  `acl auth client cluster command config dbsize discard eval eval_ro evalsha evalsha_ro exec
   flushall flushdb hello info multi psubscribe pubsub punsubscribe quit randomkey reset script
   slowlog ssubscribe subscribe sunsubscribe unsubscribe unwatch wait watch`.split(/\s+/),
);

/** A call is routed, authorized and charged to a quota within one database. */
function select({ database = 0 }: Keyspace, index: Buffer): Reply {
  try {
    if (parseDatabase(index) === database) return OK;
    return error('ERR a script cannot change its database; send SELECT before the script');
  } catch (thrown) {
    if (thrown instanceof ReplyError) return error(thrown.message);
    throw thrown;
  }
}

function runKeyless(keyspace: Keyspace, args: Arguments): Reply {
  const { nowMs } = keyspace;
  const name = args[0]?.toString('latin1', 0, 32).toLowerCase() ?? '';
  const [, first] = args;
  switch (name) {
    case 'time':
      return first ? WRONG_ARITY : [`${Math.floor(nowMs / 1000)}`, `${(nowMs % 1000) * 1000}`];
    case 'ping':
      return args.length > 2 ? WRONG_ARITY : (first ?? status('PONG'));
    case 'echo':
      return args.length === 2 ? (first as Buffer) : WRONG_ARITY;
    case 'select':
      return args.length === 2 ? select(keyspace, first as Buffer) : WRONG_ARITY;
    default:
      // MEMORY is a known command even without its subcommand.
      if (name === 'memory' && first === undefined) return WRONG_ARITY;
      if (NOT_ALLOWED.has(name)) return error('ERR This Redis command is not allowed from script');
      return error('ERR Unknown Redis command called from script');
  }
}

function callCommand(vm: LuaVm, { keyspace, isReadOnly }: Run): Reply {
  const { top } = vm;
  if (top === 0) return error('ERR Please specify at least one argument for this redis lib call');
  const size = new ConversionSize();
  const args: Buffer[] = [];
  for (let index = 1; index <= top; index++) {
    const type = vm.typeAt(index);
    if (type !== STRING && type !== NUMBER)
      return error('ERR Lua redis lib command arguments must be strings or integers');
    // Lua itself would keep only 14 digits. Adding zero turns -0 into 0.
    const bytes =
      type === STRING ? vm.bytesAt(index) : latin1Bytes(formatDouble(vm.numberAt(index) + 0));
    size.add(bytes.length);
    args.push(bytes);
  }
  const command = keyspaceCommandOf(args) ?? findKeylessCommand(commandNameOf(args[0]));
  if (command === undefined) return runKeyless(keyspace, args);
  if (!hasValidArity(command, args)) return WRONG_ARITY;
  if (isReadOnly && command.category === 'write')
    return error('ERR Write commands are not allowed from read-only scripts.');
  return runCommand(keyspace, args, command);
}

function raiseReply(vm: LuaVm, text: string): never {
  pushTagged(vm, 'err', text);
  return vm.raiseTop();
}

function pushReplyTable(vm: LuaVm, field: 'ok' | 'err'): number {
  if (vm.top !== 1 || vm.typeAt(1) !== STRING)
    pushTagged(vm, 'err', 'ERR wrong number or type of arguments');
  else if (field === 'ok') pushTagged(vm, field, vm.bytesAt(1));
  else {
    // The first of several words is the error's code.
    const text = vm.textAt(1).replace(/^-/, '');
    pushTagged(vm, field, Buffer.from(text.includes(' ') ? text : `ERR ${text}`, 'latin1'));
  }
  return 1;
}

/** Only checks its arguments: the node's log must hold no values, and a script can run twice. */
function log(vm: LuaVm): number {
  if (vm.top < 2) raiseReply(vm, 'ERR redis.log() requires two arguments or more.');
  if (!vm.c.lua_isnumber(vm.state, 1))
    raiseReply(vm, 'ERR First argument must be a number (log level).');
  if (!(Math.trunc(vm.numberAt(1)) in LOG_LEVELS)) raiseReply(vm, 'ERR Invalid log level.');
  return 0;
}

export function openRedisLibrary(vm: LuaVm, currentRun: () => Run): void {
  const call = (raisesErrors: boolean) => (): number => {
    const run = currentRun();
    const reply = callCommand(vm, run);
    pushReply(vm, reply, run.version);
    const isError = typeof reply === 'object' && reply && 'type' in reply && reply.type === 'error';
    return isError && raisesErrors ? vm.raiseTop() : 1;
  };
  vm.setFunctions({
    call: call(true),
    pcall: call(false),
    error_reply: () => pushReplyTable(vm, 'err'),
    status_reply: () => pushReplyTable(vm, 'ok'),
    log: () => log(vm),
    sha1hex: () => {
      if (vm.top !== 1) raiseReply(vm, 'ERR wrong number of arguments');
      vm.pushString(sha1Of(vm.bytesAt(1)));
      return 1;
    },
    setresp: () => {
      if (vm.top !== 1) raiseReply(vm, 'ERR redis.setresp() requires one argument.');
      const version = vm.numberAt(1);
      if (version !== 2 && version !== 3) raiseReply(vm, 'ERR RESP version must be 2 or 3.');
      currentRun().version = version;
      return 0;
    },
    // It asks for a script's effects to be replicated instead of its source, as they always are.
    replicate_commands: () => {
      vm.pushBoolean(true);
      return 1;
    },
  });
  for (const [level, name] of LOG_LEVELS.entries()) {
    vm.pushNumber(level);
    vm.setField(name);
  }
}
