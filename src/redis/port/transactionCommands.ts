/**
 * MULTI, EXEC and WATCH. The queued commands on keys travel as one CALL, or as one for each slot
 * (`splitBatch.ts`). Queued server commands run afterwards, on this thread, and their replies are
 * put in their places.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { OBJECT_BYTES, OverBudgetError } from '../../base/workBudget.js';
import { StatusError } from '../../protocol/errors.js';
import { NOT_WATCHING, NOTHING_STORED } from '../../protocol/resp/call.js';
import {
  error,
  NULL_ARRAY,
  OK,
  type Reply,
  ReplyError,
  status,
} from '../../protocol/resp/reply.js';
import { replyEnd } from '../../protocol/resp/replyBounds.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_NO_VALUE, OP_GET } from '../../protocol/wire.js';
import type { Arguments } from '../engine/redisCommand.js';
import { authorize, runAuthorized } from './authorization.js';
import { rowsOf } from './commandRows.js';
import {
  type ConnectionCommand,
  type ConnectionState,
  type QueuedCommand,
  Transaction,
} from './connectionState.js';
import { DirectCall, directReplies } from './directCall.js';
import { queuedErrorOf, statusErrorText } from './errorReplies.js';
import {
  type CallParts,
  checkKey,
  partsOf,
  routedKey,
  routingKeyOf,
  runCall,
  withHeader,
} from './keyedCommands.js';
import type { KeyedCommand } from './parsedCommand.js';
import { writeOutcome } from './replyQueue.js';
import { COMMAND_TOO_LARGE } from './respSession.js';
import { hasScript, prepareScript } from './scriptCommands.js';
import { EncodedReplies, type Outcome, type ServerCommand } from './serverCommand.js';
import { isSplit, runSplit } from './splitBatch.js';

const QUEUED = status('QUEUED');
const LF = 0x0a;
/** WATCH reads this many keys at a time, because a read takes ten times the memory of its key. */
const WATCH_BATCH_KEYS = 1024;
/** A script can return a longer error with the same ending, which must not be repeated. */
const MAX_ABORT_BYTES = 128;
/** Server commands that would see or delete the writes of commands that were queued after them. */
const USES_KEYSPACE = /^(flushall|flushdb|dbsize|keys|scan|randomkey)$/;

export function execAbortError(reason: string): ReplyError {
  return new ReplyError(
    `EXECABORT Transaction discarded because of: ${reason.replace(/^ERR /, '')}`,
  );
}

const sizeOf = (args: Arguments): number => args.reduce((sum, { length }) => sum + length, 0);

/** Accounts for `count` arguments that are kept. An encoded command may be split later. */
function charge(client: ConnectionState, count: number, argumentBytes: number): void {
  const bytes = argumentBytes + (1 + count) * OBJECT_BYTES;
  const { transaction, session, host } = client;
  // The budget limits the memory of the objects.
  if (transaction.argumentBytes + argumentBytes > host.thread.limits.maxPipelinedBytes)
    throw new ReplyError(COMMAND_TOO_LARGE);
  const { pipeline } = host.thread;
  transaction.budget ??= pipeline.budgetFor(client.principal);
  try {
    transaction.budget.chargeObjects(1 + count);
  } catch (thrown) {
    if (!(thrown instanceof OverBudgetError)) throw thrown;
    if (!transaction.hasErrors) pipeline.recordOverBudget(client.principal, 'exec');
    throw new ReplyError(`ERR ${thrown.message}`);
  }
  transaction.argumentBytes += argumentBytes;
  transaction.memoryBytes += bytes;
  session.memory?.onBuffered(bytes);
}

/**
 * Adds a command, whose `count` arguments take `bytes`, to the transaction. Throws `ReplyError`.
 */
export function queueCommand(
  client: ConnectionState,
  entry: QueuedCommand,
  count: number,
  bytes: number,
): Reply {
  const { transaction } = client;
  const { command } = entry;
  if ('keys' in command && transaction.keyspaceCommand !== undefined) {
    const name = transaction.keyspaceCommand;
    throw new ReplyError(`ERR '${name}' must follow all commands on keys in a transaction`);
  }
  charge(client, count, bytes);
  if (!('keys' in command) && USES_KEYSPACE.test(command.name))
    transaction.keyspaceCommand = command.name;
  const { principal } = client.session;
  const isSame = transaction.queued?.length === 0 || transaction.principal === principal;
  transaction.principal = isSame ? principal : null;
  transaction.queued?.push(entry);
  client.replies.recorder.onQueued();
  return QUEUED;
}

/**
 * Resolves to the reply of EXEC for these commands, or to undefined if a watched key has changed.
 */
async function call(
  client: ConnectionState,
  keyed: readonly KeyedCommand[],
  transaction: Transaction,
): Promise<EncodedReplies | undefined> {
  const watched = watchedKeys(client, transaction);
  const header = `*${keyed.length}\r\n`;
  if (keyed.length + watched.length === 0) return new EncodedReplies(Buffer.from(header));
  try {
    if (watched.length > 0 || !isSplit(client, 'exec', keyed))
      return await runCall(client, partsOf(client, keyed, watched), header);
    const { bytes, lookups } = await runSplit(client, 'exec', keyed);
    return new EncodedReplies(withHeader(header, bytes), lookups);
  } catch (thrown) {
    throw abortIfForbidden(thrown);
  }
}

function abortIfForbidden(thrown: unknown): unknown {
  const isForbidden = thrown instanceof StatusError && thrown.status === STATUS.FORBIDDEN;
  return isForbidden ? execAbortError(statusErrorText(STATUS.FORBIDDEN)) : thrown;
}

const isKeyed = (entry: QueuedCommand): entry is KeyedCommand => 'keys' in entry.command;

/** Whether it can be put in a CALL at once. */
const isReady = (client: ConnectionState, entry: QueuedCommand): boolean =>
  isKeyed(entry) && (entry.command.group !== 'scripting' || hasScript(client, entry));

/** Returns a command that replies with the error if the script is unknown or invalid. */
async function prepared(client: ConnectionState, script: KeyedCommand): Promise<QueuedCommand> {
  try {
    await prepareScript(client, script);
    return script;
  } catch (thrown) {
    const { name, arity, group, category, summary } = script.command;
    const run = (): Reply => queuedErrorOf(thrown);
    return { command: { name, arity, group, category, summary, run }, args: [] };
  }
}

async function runQueued(client: ConnectionState, entry: QueuedCommand): Promise<Outcome> {
  // Redis queues it and refuses it here, although it allows SUBSCRIBE and PSUBSCRIBE.
  if (entry.command.name === 'ssubscribe')
    return error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
  try {
    return await runAuthorized(client, entry.command as ServerCommand, entry.args);
  } catch (thrown) {
    return queuedErrorOf(thrown);
  }
}

/** The role may have changed since the commands were queued. */
function authorizeAll(client: ConnectionState, queued: readonly QueuedCommand[]): void {
  try {
    for (const { command, args } of queued) authorize(client, command, args);
  } catch (thrown) {
    throw thrown instanceof ReplyError ? execAbortError(thrown.message) : thrown;
  }
}

/** The reply of each command of a CALL that ended at a limit. Server commands then get it too. */
function abortReplyIn(replies: Buffer): Buffer | undefined {
  if (replies.toString('latin1', 0, 1) !== '-') return undefined;
  const first = replies.subarray(0, replyEnd(replies, 0));
  const isAbort = first.length <= MAX_ABORT_BYTES && first.includes(`${NOTHING_STORED}\r\n`);
  return isAbort ? first : undefined;
}

/** If all commands are ready, it has its place among the requests before this returns. */
function exec(client: ConnectionState): Outcome | Promise<Outcome> {
  const { transaction } = client;
  const { queued } = transaction;
  if (queued === undefined) throw new ReplyError('ERR EXEC without MULTI');
  client.transaction = new Transaction();
  client.replies.recorder.onExec();
  if (transaction.hasErrors)
    throw new ReplyError('EXECABORT Transaction discarded because of previous errors.');
  if (transaction.principal !== client.principal) authorizeAll(client, queued);
  if (transaction.hasChanged) return NULL_ARRAY;
  const isWhole = queued.length > 0 && queued.every((it) => isReady(client, it));
  const watched = watchedKeys(client, transaction);
  const parts = isWhole && partsOf(client, queued as KeyedCommand[], watched);
  const direct = parts && DirectCall.run(client, parts, true);
  if (direct) return new EncodedReplies(directReplies.frame(), direct);
  return execInCall(client, transaction, queued);
}

async function execInCall(
  client: ConnectionState,
  transaction: Transaction,
  queued: QueuedCommand[],
): Promise<Outcome> {
  client.tracking?.onExec(queued);
  for (const [at, entry] of queued.entries())
    if (isKeyed(entry) && !isReady(client, entry)) queued[at] = await prepared(client, entry);
  const keyed = queued.filter(isKeyed);
  const result = await call(client, keyed, transaction);
  if (result === undefined) return NULL_ARRAY;
  return keyed.length === queued.length ? result : withServerCommands(client, queued, result);
}

/** Runs the queued server commands, and puts their replies among those of the others. */
async function withServerCommands(
  client: ConnectionState,
  queued: readonly QueuedCommand[],
  result: EncodedReplies,
): Promise<EncodedReplies> {
  const replies = asBuffer(result.bytes.subarray(result.bytes.indexOf(LF) + 1));
  const writer = new ReplyWriter(client.version, replies.length + 16);
  writer.arrayHeader(queued.length);
  const maxBytes = replies.length + client.host.thread.limits.maxFrameBytes;
  const abort = abortReplyIn(replies);
  let at = 0;
  for (const entry of queued) {
    const start = at;
    if ('keys' in entry.command) {
      at = replyEnd(replies, start);
      writer.data(replies.subarray(start, at));
    } else if (abort !== undefined) writer.data(abort);
    else if (writer.at > maxBytes) writer.write(error(COMMAND_TOO_LARGE));
    else writeOutcome(writer, await runQueued(client, entry));
  }
  return new EncodedReplies(writer.frame(), result.lookups);
}

async function addWatches(client: ConnectionState, named: Buffer[]): Promise<void> {
  const { transaction } = client;
  transaction.watched ??= new Map();
  const { watched } = transaction;
  for (const key of named) checkKey(client, key, 0, key.length);
  routingKeyOf(
    client,
    named.map((key) => routedKey(client, key)),
  );
  const keys = named.filter((key) => !watched.has(key.toString('latin1')));
  if (keys.length > 0) charge(client, keys.length, sizeOf(keys));
  for (let from = 0; from < keys.length; from += WATCH_BATCH_KEYS) {
    const batch = keys.slice(from, from + WATCH_BATCH_KEYS);
    const responses = await Promise.all(
      batch.map((key) => client.request({ opcode: OP_GET, flags: FLAG_NO_VALUE, key })),
    );
    const failed = responses.find((response) => response.status >= FIRST_ERROR);
    if (failed !== undefined) throw new StatusError(failed.status);
    for (const [at, key] of batch.entries()) {
      const version = responses[at]?.version() ?? 0n;
      watched.set(key.toString('latin1'), version);
      if (version === 0n) transaction.hasAbsentKeys = true;
    }
  }
}

function watchedKeys(client: ConnectionState, { watched }: Transaction): CallParts['watched'] {
  if (watched === undefined) return NOT_WATCHING;
  return Array.from(watched, ([name, version]) => {
    const key = Buffer.from(name, 'latin1');
    return Object.assign(routedKey(client, key), { key, version });
  });
}

async function watch(client: ConnectionState, args: Arguments): Promise<Reply> {
  const { transaction } = client;
  if (transaction.queued !== undefined)
    throw new ReplyError('ERR WATCH inside MULTI is not allowed');
  try {
    await addWatches(client, args.slice(1));
  } catch (thrown) {
    // Clients pipeline MULTI behind WATCH, and the transaction must not run unguarded. A redirected
    // client continues on another node, and its next transaction here is a different one.
    const isRedirected = thrown instanceof ReplyError && thrown.message.startsWith('MOVED ');
    if (!isRedirected) transaction.hasErrors = true;
    throw thrown;
  }
  return OK;
}

function unwatch(client: ConnectionState): Reply {
  client.transaction = new Transaction();
  return OK;
}

const row = rowsOf('transactions', {
  inTransaction: 'immediate',
  isAuthorizedByPipeline: true,
  isPipelined: () => true,
});

export const TRANSACTION_COMMANDS: readonly ConnectionCommand[] = [
  row('multi', 1, 'Starts a transaction.', ({ transaction }) => {
    if (transaction.queued !== undefined) throw new ReplyError('ERR MULTI calls can not be nested');
    transaction.queued = [];
    return OK;
  }),
  row('exec', 1, 'Runs the queued commands, unless a watched key has changed.', exec, {
    isPipelined: (client) => client.transaction.queued?.every((it) => isReady(client, it)) ?? true,
  }),
  row('discard', 1, 'Discards a transaction.', (client) => {
    if (client.transaction.queued === undefined) throw new ReplyError('ERR DISCARD without MULTI');
    client.transaction = new Transaction();
    client.replies.recorder.onDiscarded();
    return OK;
  }),
  row('watch', -2, 'Makes the next transaction conditional on keys staying unchanged.', watch, {
    category: 'read',
    countsAs: ['get'],
    isPipelined: () => false,
  }),
  row('unwatch', 1, 'Forgets the watched keys.', unwatch, { inTransaction: 'queued' }),
];
