/**
 * Copies a command on keys from the parser's bytes into a CALL, or into the open transaction,
 * without an object for each argument. It takes only commands that are certain to be sent whole and
 * at once. One that is refused, redirected, split or tracked, or that has to wait for its script,
 * is left to `dispatch`, which alone words the errors.
 */
import { pooledCopy } from '../../base/byteRanges.js';
import { slotOfName } from '../../base/slot.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import {
  endOf,
  isKey,
  lengthOf,
  slotOfArgument,
  startOf,
} from '../../protocol/resp/argumentRanges.js';
import {
  decodeCommand,
  encodedSizeOf,
  hitsOf,
  missesOf,
  NOT_WATCHING,
  writeCommand,
} from '../../protocol/resp/call.js';
import { error, NULL_ARRAY } from '../../protocol/resp/reply.js';
import { copyRange } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  type Arguments,
  fitsArity,
  type KeyspaceCommand,
  keyPositionsIn,
} from '../../redis/engine/redisCommand.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { type Principal, UNAUTHENTICATED } from '../../security/principal.js';
import type { CommandParser } from './commandParser.js';
import { type ConnectionState, type QueuedCommand, Transaction } from './connectionState.js';
import { statusErrorText } from './errorReplies.js';
import { NO_KEY } from './keyedCommands.js';
import type { RewrittenCommand } from './serverCommand.js';
import { execAbortError, queueEncoded } from './transactionCommands.js';

type KeyedCommand = KeyspaceCommand | RewrittenCommand;

const NOT_REWRITTEN = [] as const;
const KEEP_BYTES = 4096;

const scratch = new FrameWriter(KEEP_BYTES);

/** A queued command in the encoding of a CALL. */
class EncodedCommand implements QueuedCommand {
  readonly command: KeyspaceCommand;
  readonly bytes: Buffer;
  /** The login that it was authorized for. */
  readonly principal: Principal;
  /** The bounds of its first key. */
  readonly keyAt: number;
  readonly keyEnd: number;
  /** Whether its other keys are in the same slot. */
  readonly isInOneSlot: boolean;
  #args: Arguments | undefined;

  constructor(
    command: KeyspaceCommand,
    principal: Principal,
    parser: CommandParser,
    keys: readonly number[],
  ) {
    const first = keys[0] as number;
    this.command = command;
    this.principal = principal;
    writeCommand(scratch, parser, NOT_REWRITTEN);
    this.bytes = pooledCopy(scratch.bytes, 0, scratch.at);
    scratch.clear(KEEP_BYTES);
    this.keyEnd = encodedSizeOf(parser, NOT_REWRITTEN, first + 1);
    this.keyAt = this.keyEnd - lengthOf(parser, first);
    this.isInOneSlot = areInOneSlot(parser, keys);
  }

  /** For a transaction that cannot be sent in place. */
  get args(): Arguments {
    this.#args ??= decodeCommand(this.bytes);
    return this.#args;
  }
}

/** `keys` are positions among the arguments, here and below. */
function areInOneSlot(parser: CommandParser, keys: readonly number[]): boolean {
  if (keys.length < 2) return true;
  const slot = slotOfArgument(parser, keys[0] as number);
  return keys.every((n) => slotOfArgument(parser, n) === slot);
}

function areKeysUsable(
  { database }: ConnectionState,
  principal: Principal,
  command: KeyedCommand,
  parser: CommandParser,
  keys: readonly number[],
): boolean {
  const limits = principal instanceof ClientPrincipal ? principal.callLimits : undefined;
  if (limits?.checkCommand(command) !== undefined) return false;
  for (const n of keys) {
    if (!isKey(parser, n)) return false;
    const at = startOf(parser, n);
    if (limits?.permitsKey(command, parser.view, at, endOf(parser, n), database) === false)
      return false;
  }
  return true;
}

function isDirect(client: ConnectionState): boolean {
  return client.tracking === undefined && client.subscriptionCount === 0;
}

/** Starts or queues the parser's command, or returns false. Throws like `queueCommand`. */
export function startInPlace(
  client: ConnectionState,
  command: KeyedCommand,
  parser: CommandParser,
): boolean {
  const { principal } = client;
  if (principal === UNAUTHENTICATED || !isDirect(client)) return false;
  if (!fitsArity(command, parser.count)) return false;
  const keys = keyPositionsIn(command.keys, parser);
  if (!areKeysUsable(client, principal, command, parser, keys)) return false;
  if (client.transaction.queued === undefined) return send(client, command, parser, keys);
  if ('rewrite' in command || keys.length === 0) return false;
  const entry = new EncodedCommand(command, principal, parser, keys);
  const reply = queueEncoded(client, entry, parser.count, entry.bytes.length);
  client.complete(client.replies.reserve(), reply);
  return true;
}

function send(
  client: ConnectionState,
  command: KeyedCommand,
  parser: CommandParser,
  keys: readonly number[],
): boolean {
  if (keys.length > 1 && client.host.hasPeers && !areInOneSlot(parser, keys)) return false;
  const first = keys[0];
  const key = first === undefined ? NO_KEY : parser.bytes;
  const at = first === undefined ? 0 : startOf(parser, first);
  const end = first === undefined ? key.length : endOf(parser, first);
  if (first !== undefined && client.redirect?.(key, at, end) !== undefined) return false;
  const leading = 'rewrite' in command ? command.rewriteInPlace(client, parser) : NOT_REWRITTEN;
  if (leading === undefined) return false;
  const { session, version } = client;
  const commandBytes = encodedSizeOf(parser, leading);
  const head = { version, watched: NOT_WATCHING, commandBytes };
  if (!session.fitsCall(end - at, head)) return false;
  writeCommand(session.beginCall(key, at, end, head), parser, leading);
  client.submit();
  return true;
}

/** The queued commands, if all are encoded, and authorized for the current login. */
function encodedCommandsOf(client: ConnectionState): readonly EncodedCommand[] | undefined {
  const { principal, transaction } = client;
  const { queued, hasErrors } = transaction;
  if (queued === undefined || queued.length === 0 || hasErrors) return undefined;
  const isEncoded = (entry: QueuedCommand): entry is EncodedCommand =>
    entry instanceof EncodedCommand && entry.principal === principal;
  return queued.every(isEncoded) ? queued : undefined;
}

function staysInOneSlot({ watched }: Transaction, commands: readonly EncodedCommand[]): boolean {
  const slotOf = ({ bytes, keyAt, keyEnd }: EncodedCommand) => slotOfName(bytes, keyAt, keyEnd);
  const slot = slotOf(commands[0] as EncodedCommand);
  for (const { key } of watched.values()) if (slotOfName(key) !== slot) return false;
  return commands.every((entry) => entry.isInOneSlot && slotOf(entry) === slot);
}

/** Runs a well-formed EXEC, or returns false. */
export function execInPlace(client: ConnectionState): boolean {
  const { session, transaction, version } = client;
  const commands = isDirect(client) ? encodedCommandsOf(client) : undefined;
  if (commands === undefined) return false;
  if (client.host.hasPeers && !staysInOneSlot(transaction, commands)) return false;
  const { bytes: key, keyAt, keyEnd } = commands[0] as EncodedCommand;
  if (client.redirect?.(key, keyAt, keyEnd) !== undefined) return false;
  let commandBytes = 0;
  for (const { bytes } of commands) commandBytes += bytes.length;
  const watched = transaction.watched.size === 0 ? NOT_WATCHING : [...transaction.watched.values()];
  const head = { version, watched, commandBytes };
  if (!session.fitsCall(keyEnd - keyAt, head)) return false;
  client.transaction = new Transaction();
  const onResponse = execReplier(client, client.replies.reserve(), commands.length);
  client.replies.recorder.onExec();
  const frame = session.beginCall(key, keyAt, keyEnd, head, onResponse);
  for (const { bytes } of commands) frame.data(bytes);
  client.submit();
  return true;
}

/** The callback does not keep the commands alive. */
function execReplier({ replies }: ConnectionState, sequence: number, count: number) {
  return (response: ResponseReader | undefined): void => {
    if (response === undefined) return;
    const { status, view, bodyAt, bodyEnd } = response;
    const writer = replies.begin(sequence);
    if (status === STATUS.OK) {
      writer.arrayHeader(count);
      copyRange(view, bodyAt, bodyEnd, writer);
    } else if (status === STATUS.VERSION_MISMATCH) writer.write(NULL_ARRAY);
    else {
      const text = statusErrorText(status);
      writer.write(error(status === STATUS.FORBIDDEN ? execAbortError(text).message : text));
    }
    replies.commit(sequence, writer, hitsOf(response), missesOf(response));
  };
}
