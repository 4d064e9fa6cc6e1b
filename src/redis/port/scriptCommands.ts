/**
 * EVAL, EVALSHA and SCRIPT. The client's node caches a script before it sends a CALL, so that the
 * node which runs an EVALSHA can fetch the source from it.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { OK, type Reply, ReplyError, status } from '../../protocol/resp/reply.js';
import { userOf } from '../../security/clientPrincipal.js';
import { argument, keyword } from '../engine/arguments.js';
import type { Arguments } from '../engine/redisCommand.js';
import { loadScriptEngine } from '../scripting/evalCommands.js';
import { CallAborted, NO_SCRIPT } from '../scripting/scriptHost.js';
import { sha1Of, shaIn } from '../scripting/scriptSource.js';
import { rowsOf } from './commandRows.js';
import { inTurn } from './inTurn.js';
import type { KeyedCommand } from './parsedCommand.js';
import type { RespClient, ServerCommand } from './serverCommand.js';

const HELP = [
  'SCRIPT <subcommand> [<arg> ...]. Subcommands are:',
  'EXISTS <sha1> [<sha1> ...]',
  'FLUSH [ASYNC|SYNC]',
  'KILL',
  'LOAD <script>',
  'HELP',
].map(status);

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
  await client.host.scripts.add(action, { user, sha, source: script.toString('latin1') });
  return sha;
}

/** Whether this thread has a copy of the script, so that it is ready for a CALL. */
export function hasScript({ host }: RespClient, script: KeyedCommand): boolean {
  const { command, bytes, view } = script;
  const reader = script.read();
  reader.next();
  return (
    host.scripts.copies.find(command.takesSha, bytes, reader.at, reader.end, view) !== undefined
  );
}

/** Fetches or caches the script of a copied command. Rejects with `ReplyError`. */
export async function prepareScript(client: RespClient, script: KeyedCommand): Promise<void> {
  const reader = script.read();
  reader.next();
  const text = asBuffer(script.bytes.subarray(reader.at, reader.end));
  if (!script.command.takesSha) return void (await add(client, 'remember', text));
  const source = await client.host.scripts.fetch(userOf(client.principal), shaIn(text));
  if (source === undefined) throw new ReplyError(NO_SCRIPT);
}

async function exists(client: RespClient, args: Arguments): Promise<Reply> {
  return (await client.host.scripts.exist(args.slice(2).map(shaIn))).map(Number);
}

async function flush(client: RespClient, args: Arguments): Promise<Reply> {
  if (args.length > 3 || (args.length === 3 && !['SYNC', 'ASYNC'].includes(keyword(args[2]))))
    throw new ReplyError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  await client.host.scripts.flush();
  return OK;
}

const load: ServerCommand['run'] = (client, args) => add(client, 'load', argument(args, 2));

/** Redis kills only a script that has run for five seconds, which none does here. */
function kill(): never {
  throw new ReplyError('NOTBUSY No scripts in execution right now.');
}

const row = rowsOf('scripting', { countsAs: [] });
const ADMIN = { category: 'admin' } as const;

export const SCRIPT_COMMANDS: readonly ServerCommand[] = [
  row('script|load', 3, 'Adds a script to the cache of every node.', load),
  row('script|exists', -3, "Tells which scripts are in the node's cache.", exists),
  row('script|flush', -2, 'Empties the script cache of every node.', flush, ADMIN),
  row('script|kill', 2, 'Always NOTBUSY: a script ends at its limit of time or work.', kill, ADMIN),
  row('script|help', 2, 'Lists the subcommands.', () => HELP),
];
