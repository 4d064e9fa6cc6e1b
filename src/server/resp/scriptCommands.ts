/**
 * EVAL, EVALSHA and SCRIPT. The cache is that of the client's node: EVALSHA travels as EVAL, so the
 * node that runs the script need not know it.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { BytesMemo } from '../../base/bytesMemo.js';
import type { CommandBytes } from '../../protocol/resp/call.js';
import { OK, type Reply, ReplyError, status } from '../../protocol/resp/reply.js';
import { argument, keyword } from '../../redis/engine/arguments.js';
import { CallAborted } from '../../redis/datatypes/keyspace.js';
import type { Arguments, KeyspaceCommand } from '../../redis/engine/redisCommand.js';
import { EVAL, EVAL_RO, loadScriptEngine } from '../../redis/scripting/evalCommands.js';
import { type ScriptRequest, ThreadScripts } from '../../redis/scripting/scriptCache.js';
import { sha1Of } from '../../redis/scripting/scriptSource.js';
import { userOf } from '../../security/clientPrincipal.js';
import { inTurn } from './inTurn.js';
import type { RespClient, RespHost, RewrittenCommand, ServerCommand } from './serverCommand.js';

const NO_SCRIPT = 'NOSCRIPT No matching script. Please use EVAL.';
const SHA_DIGITS = 40;
const MAX_MEMOIZED_SOURCE_BYTES = 16 * 1024;
const HELP = [
  'SCRIPT <subcommand> [<arg> ...]. Subcommands are:',
  'EXISTS <sha1> [<sha1> ...]',
  'FLUSH [ASYNC|SYNC]',
  'KILL',
  'LOAD <script>',
  'HELP',
].map(status);

const scriptsByHost = new WeakMap<RespHost, ThreadScripts>();

function scriptsOf({ host }: RespClient): ThreadScripts {
  let scripts = scriptsByHost.get(host);
  if (scripts === undefined) {
    const ask = (request: ScriptRequest) => host.thread.handleAdmin('scripts', request);
    scripts = new ThreadScripts({ ask, flushes: host.thread.sharedState });
    scriptsByHost.set(host, scripts);
  }
  return scripts;
}

/** Reads a SHA-1 from, or computes it for, `bytes[at, end)`. */
type ShaOf = (bytes: Uint8Array, at: number, end: number) => string;

function memoized(maxBytes: number, compute: (argument: Buffer) => string): ShaOf {
  const memo = new BytesMemo<string>(maxBytes);
  return (bytes, at, end) =>
    memo.get(bytes, at, end) ??
    memo.set(bytes, at, end, compute(asBuffer(bytes.subarray(at, end))));
}

const shaIn = (bytes: Buffer): string => bytes.toString('latin1', 0, SHA_DIGITS + 1).toLowerCase();
const shaOfDigits = memoized(SHA_DIGITS, shaIn);
const shaOfSource = memoized(MAX_MEMOIZED_SOURCE_BYTES, sha1Of);

/** This thread's copy of the script that the first argument names. */
function copyOf(
  client: RespClient,
  { bytes, bounds }: CommandBytes,
  shaOf: ShaOf,
): Buffer | undefined {
  return scriptsOf(client).peek(shaOf(bytes, bounds[2] as number, bounds[3] as number));
}

/** Only a script that compiles is cached. Resolves to its SHA-1. */
async function add(
  client: RespClient,
  action: 'load' | 'remember',
  script: Buffer,
): Promise<string> {
  const engine = await loadScriptEngine();
  const user = userOf(client.principal);
  try {
    await inTurn(client, 'script|load', () => engine.check(user, script));
  } catch (thrown) {
    throw thrown instanceof CallAborted ? new ReplyError(thrown.message) : thrown;
  }
  const sha = sha1Of(script);
  await scriptsOf(client).add(action, { user, sha, source: script.toString('latin1') });
  return sha;
}

function evalCommands({ run: _run, load: _load, ...info }: KeyspaceCommand): RewrittenCommand[] {
  const name = Buffer.from(info.name);
  const withSource = (args: Arguments, source: Buffer | string | undefined): Arguments => {
    if (source === undefined) throw new ReplyError(NO_SCRIPT);
    return [
      name,
      typeof source === 'string' ? Buffer.from(source, 'latin1') : source,
      ...args.slice(2),
    ];
  };
  const bySource: RewrittenCommand = {
    ...info,
    rewrite(client, args) {
      const script = argument(args, 1);
      if (scriptsOf(client).peek(shaOfSource(script, 0, script.length)) !== undefined) return args;
      return add(client, 'remember', script).then(() => args);
    },
    rewriteInPlace: (client, command) => copyOf(client, command, shaOfSource) && [],
  };
  const bySha: RewrittenCommand = {
    ...info,
    name: info.name.replace('eval', 'evalsha'),
    summary: `Like ${info.name.toUpperCase()}, with the SHA-1 of a cached script.`,
    rewrite(client, args) {
      const scripts = scriptsOf(client);
      const sha = shaIn(argument(args, 1));
      const copy = scripts.peek(sha);
      if (copy !== undefined) return withSource(args, copy);
      return scripts
        .fetch(userOf(client.principal), sha)
        .then((source) => withSource(args, source));
    },
    rewriteInPlace(client, command) {
      const source = copyOf(client, command, shaOfDigits);
      return source && [name, source];
    },
  };
  return [bySource, bySha];
}

async function exists(client: RespClient, args: Arguments): Promise<Reply> {
  return (await scriptsOf(client).exist(args.slice(2).map(shaIn))).map(Number);
}

async function flush(client: RespClient, args: Arguments): Promise<Reply> {
  if (args.length > 3 || (args.length === 3 && !['SYNC', 'ASYNC'].includes(keyword(args[2]))))
    throw new ReplyError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  await scriptsOf(client).flush();
  return OK;
}

const load: ServerCommand['run'] = (client, args) => add(client, 'load', argument(args, 2));

/** Redis kills only a script that has run for five seconds, which none does here. */
function kill(): never {
  throw new ReplyError('NOTBUSY No scripts in execution right now.');
}

function subcommand(
  name: string,
  arity: number,
  category: ServerCommand['category'],
  run: ServerCommand['run'],
  summary: string,
): ServerCommand {
  return {
    name: `script|${name}`,
    arity,
    group: 'scripting',
    category,
    countsAs: [],
    summary,
    run,
  };
}

export const SCRIPT_COMMANDS: readonly (ServerCommand | RewrittenCommand)[] = [
  ...evalCommands(EVAL),
  ...evalCommands(EVAL_RO),
  subcommand('load', 3, undefined, load, "Adds a script to the node's cache."),
  subcommand('exists', -3, undefined, exists, "Tells which scripts are in the node's cache."),
  subcommand('flush', -2, 'admin', flush, "Empties the node's script cache."),
  subcommand('kill', 2, 'admin', kill, 'Always NOTBUSY: the budget of work ends a script first.'),
  subcommand('help', 2, undefined, () => HELP, 'Lists the subcommands.'),
];
