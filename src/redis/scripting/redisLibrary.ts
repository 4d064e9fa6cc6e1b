/** The `redis` table of scripts. */
import { pooledCopy } from '../../base/byteRanges.js';
import { COST, chargeWork, withTemporaryObjects } from '../../base/workBudget.js';
import { decodeCommand } from '../../protocol/resp/command.js';
import { error, type Reply, ReplyError, type RespVersion } from '../../protocol/resp/reply.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { isInternalName } from '../engine/commandTable.js';
import { REDIS_VERSION } from '../engine/redisCommand.js';
import { pushReply, pushTagged } from './conversions.js';
import { runKeyless } from './keylessCommands.js';
import { checkMemory, type LuaVm, NUMBER, NUMBER_CHARGE, STRING } from './luaVm.js';
import { type ScriptHost, UNKNOWN_COMMAND } from './scriptHost.js';
import { sha1Of } from './scriptSource.js';

/** The state of one run of a script. */
export interface Run {
  readonly host: ScriptHost;
  readonly isReadOnly: boolean;
  version: RespVersion;
}

const LOG_LEVELS = ['LOG_DEBUG', 'LOG_VERBOSE', 'LOG_NOTICE', 'LOG_WARNING'];
const REPLICATION = { REPL_NONE: 0, REPL_AOF: 1, REPL_REPLICA: 2, REPL_SLAVE: 2, REPL_ALL: 3 };
const NUMBERS = {
  ...Object.fromEntries(LOG_LEVELS.map((name, level) => [name, level])),
  ...REPLICATION,
  REDIS_VERSION_NUM: REDIS_VERSION.split('.').reduce((sum, part) => 256 * sum + Number(part), 0),
};
const ERROR = '-'.charCodeAt(0);
const KEEP_BYTES = 64 * 1024;

/** Shared by a thread's scripts, because a command cannot call a script. */
const command = new ReplyWriter(2);

/** Throws `ReplyError`. */
function encodeArguments(vm: LuaVm): void {
  const { top } = vm;
  if (top === 0)
    throw new ReplyError('ERR Please specify at least one argument for this redis lib call');
  command.clear(KEEP_BYTES);
  command.arrayHeader(top);
  for (let index = 1; index <= top; index++) {
    const slot = vm.slot(index);
    const type = vm.typeOf(slot);
    if (type === STRING) {
      const at = vm.stringOf(slot);
      const length = vm.chargeString(at);
      if (index === 1 && isInternalName(vm.heap, at, at + length))
        throw new ReplyError(UNKNOWN_COMMAND);
      // The arguments can all be the same large string.
      checkMemory(command.at + length);
      command.bulkRange(vm.view, at, at + length);
    } else if (type === NUMBER) {
      vm.charge(NUMBER_CHARGE);
      // Lua itself would keep only 14 digits. Adding zero turns -0 into 0.
      command.bulkNumber(vm.numberOf(slot) + 0);
    } else throw new ReplyError('ERR Lua redis lib command arguments must be strings or integers');
  }
}

/** The reply takes the place of the command. */
function encodeOwnReply(reply: Reply, version: RespVersion): DataView {
  command.clear(KEEP_BYTES);
  command.version = version;
  command.write(reply);
  return command.view;
}

function callKeyless({ host, version, isReadOnly }: Run): DataView {
  return withTemporaryObjects(() => {
    chargeWork(COST.command);
    const args = decodeCommand(pooledCopy(command.bytes, 0, command.at)) ?? [];
    return encodeOwnReply(runKeyless(host, args, isReadOnly), version);
  });
}

/** Returns a view that starts with the reply. */
function callCommand(vm: LuaVm, run: Run): DataView {
  try {
    encodeArguments(vm);
    run.host.monitored?.add(command.frame());
    return run.host.call(command, run.version, run.isReadOnly) ?? callKeyless(run);
  } catch (thrown) {
    if (!(thrown instanceof ReplyError)) throw thrown;
    chargeWork(4 * COST.command);
    return encodeOwnReply(error(thrown.message), run.version);
  }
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

/** Only checks its argument: repair would spread a write that some copies lacked. */
function setReplication(vm: LuaVm): number {
  if (vm.top !== 1) raiseReply(vm, 'ERR redis.set_repl() requires one argument.');
  if (Object.values(REPLICATION).includes(Math.trunc(vm.numberAt(1)))) return 0;
  const flags = 'REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE';
  return raiseReply(vm, `ERR Invalid replication flags. Use ${flags}.`);
}

export function openRedisLibrary(vm: LuaVm, currentRun: () => Run): void {
  const call = (raisesErrors: boolean) => (): number => {
    const reply = callCommand(vm, currentRun());
    pushReply(vm, reply, 0);
    return reply.getUint8(0) === ERROR && raisesErrors ? vm.raiseTop() : 1;
  };
  vm.setFunctions({
    call: call(true),
    pcall: call(false),
    error_reply: () => pushReplyTable(vm, 'err'),
    status_reply: () => pushReplyTable(vm, 'ok'),
    log: () => log(vm),
    set_repl: () => setReplication(vm),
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
    // A script calls this to replicate its effects instead of its source, which Orlop always does.
    replicate_commands: () => {
      vm.pushBoolean(true);
      return 1;
    },
  });
  for (const [name, value] of Object.entries(NUMBERS)) {
    vm.pushNumber(value);
    vm.setField(name);
  }
  vm.pushString(REDIS_VERSION);
  vm.setField('REDIS_VERSION');
}
