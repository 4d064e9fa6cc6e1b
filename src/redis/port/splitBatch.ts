/**
 * Runs a batch whose keys are in several slots: an MGET, MSET, DEL or EXISTS, or a transaction
 * that has only reads, or only blind writes and expiries. Libraries send these to save round trips,
 * and a plain client cannot know that it has a cluster. Any other transaction may rely on its
 * isolation, so it is split only with `--resp-cross-slot split`. The core splits most single
 * commands by node instead (`forwardedCommands.ts`).
 *
 *   commands ─▶ pieces, each in one slot ─▶ one CALL for each slot ─▶ the replies, in order
 *
 * A key has one slot, and the slot's CALL has its pieces in the order of the commands, so each key
 * sees its commands in order. Everything that can be refused in advance is checked before the first
 * CALL is sent.
 *
 * A read that is too large for the core has a *part* for many keys of a peer in place of their
 * slots' CALLs, which would cost several times as much for each key.
 */
import { isInMask, storedKey } from '../../base/databases.js';
import { ignore } from '../../base/ignore.js';
import { SLOTS, slotOfName } from '../../base/slot.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { maxUnreadBytes } from '../../pipeline/sessions/limits.js';
import { StatusError } from '../../protocol/errors.js';
import type { FrameWriter } from '../../protocol/frameWriter.js';
import { hitsOf, missesOf, NOT_WATCHING, writeSlots } from '../../protocol/resp/call.js';
import { ARRAY, digitsOf, writeHeader } from '../../protocol/resp/command.js';
import { error, OK, ReplyError } from '../../protocol/resp/reply.js';
import { integerAt, replyEnd } from '../../protocol/resp/replyBounds.js';
import { copyRange, ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import type { Member } from '../../topology/topology.js';
import { arityError, isBlind } from '../engine/redisCommand.js';
import { authorizeKey, takeRate } from './authorization.js';
import type { ConnectionState } from './connectionState.js';
import { mayHaveRun, statusErrorText } from './errorReplies.js';
import { inTurn } from './inTurn.js';
import { checkKey, routingKeyOf, spansSlots } from './keyedCommands.js';
import type { KeyedCommand, Routed } from './parsedCommand.js';
import { EncodedReplies } from './serverCommand.js';

/** A command, or its arguments for one slot. */
interface Piece {
  readonly source: KeyedCommand;
  /** The start and the end of each encoded argument, or pair of them; empty for a whole command. */
  readonly ranges: number[];
  count: number;
  /** Once its CALL has succeeded: the part of its reply that has not been used. */
  replyAt: number;
  replyEnd: number;
  /** The error, if its CALL has failed. */
  failure: string | undefined;
}

interface SlotCall {
  readonly key: Pick<Routed, 'bytes' | 'keyAt' | 'keyEnd'>;
  readonly pieces: Piece[];
  /** For a part: the slot of each key. */
  slots?: number[];
}

/** The CALLs that are sent together. More would crowd out the forwarded requests of others. */
const WINDOW_CALLS = 128;
/** Each key may bring a large value, so a window has few parts, of limited size. */
const WINDOW_PARTS = 4;
const PART_KEYS = 1024;
const PART_KEY_BYTES = 32 * 1024;
/** The core splits smaller commands by node, without waiting for earlier ones. */
const MIN_BY_NODE_BYTES = 48 * 1024;
const ERROR_MARK = '-'.charCodeAt(0);
const LF = 0x0a;
const LENGTH_BYTES = 4;
export const REPLY_TOO_LARGE = 'ERR the reply exceeds the size limit';
const TOO_LONG = 'ERR string exceeds maximum allowed size (proto-max-bulk-len)';

/** The commands that treat each of their keys by itself, and how their replies are joined. */
export const JOINS = new Map<string, 'ok' | 'values' | 'sum'>([
  ['mset', 'ok'],
  ['mget', 'values'],
  ...['del', 'unlink', 'exists', 'touch'].map((name) => [name, 'sum'] as const),
]);

/** The errors that clients retry promise that nothing was done, but other slots may have run. */
export function partialErrorText(name: string, failure: string): string {
  const start =
    name === 'del' || name === 'unlink'
      ? 'ERR not all keys were deleted: '
      : 'ERR the batch may have run in part; a slot failed with: ';
  return failure.startsWith(start) ? failure : start + failure;
}

function sizeOf({ source, ranges, count }: Piece): number {
  let size = ranges.length === 0 ? source.size : LENGTH_BYTES + digitsOf(count) + 3;
  for (let n = 0; n < ranges.length; n += 2)
    size += (ranges[n + 1] as number) - (ranges[n] as number);
  return size;
}

function writePiece(frame: FrameWriter, piece: Piece): void {
  const { source, ranges, count } = piece;
  if (ranges.length === 0) source.writeTo(frame);
  else {
    frame.u32(sizeOf(piece) - LENGTH_BYTES);
    writeHeader(frame, ARRAY, count);
  }
  for (let n = 0; n < ranges.length; n += 2)
    source.appendTo(frame, ranges[n] as number, ranges[n + 1] as number);
}

/** The error of an MSET that would fail as a whole on a single node. */
function msetError({ host, principal }: ConnectionState, mset: KeyedCommand): string | undefined {
  if (mset.count % 2 === 0) return arityError(mset.command);
  const { maxValueBytes } = host.thread.limits;
  const own = principal instanceof ClientPrincipal ? principal.callLimits : { maxValueBytes };
  for (const reader = mset.read(); reader.next() && reader.next(); )
    if (reader.end - reader.at > Math.min(maxValueBytes, own.maxValueBytes)) return TOO_LONG;
  return undefined;
}

class SplitBatch {
  readonly #client: ConnectionState;
  readonly #name: string;
  /** By `#groupOf`. */
  readonly #calls = new Map<number, SlotCall>();
  /** For each command: its piece, or that of each of its keys, or else its error. */
  readonly #commands: (Piece[] | string)[] = [];
  readonly #replies = new ReplyWriter(2);
  readonly #lookups = { hits: 0, misses: 0 };
  #isReadOnly = true;
  /** The first error of a CALL, and the number of those that certainly did not run. */
  #failure: Error | undefined;
  #refusals = 0;
  #hasErrorReply = false;
  /** This command's part of the client's `collectedBytes`. */
  #heldBytes = 0;

  /** The last part of each peer. Undefined if all keys go by slot. */
  readonly #parts: Map<Member, { group: number; slots: number[]; keyBytes: number }> | undefined;

  constructor(client: ConnectionState, name: string, isByNode = false) {
    this.#client = client;
    this.#name = name;
    this.#parts = isByNode ? new Map() : undefined;
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined || this.#hasErrorReply;
  }

  /** Charges the running budget. Throws `ReplyError` or `StatusError` if it must not run. */
  plan(batch: readonly KeyedCommand[]): SlotCall[] {
    const client = this.#client;
    takeRate(client, batch.length, this.#name);
    let commandBytes = 0;
    for (const source of batch) {
      const { command } = source;
      chargeWork(COST.command);
      commandBytes += source.size;
      this.#isReadOnly &&= command.category === 'read';
      if (JOINS.has(command.name)) {
        const invalid = command.name === 'mset' ? msetError(client, source) : undefined;
        this.#commands.push(invalid ?? this.#divide(source));
      } else {
        const key = routingKeyOf(client, [source]);
        const group = this.#groupOf(key.bytes, key.keyAt, key.keyEnd);
        this.#commands.push([this.#addPiece(group, key, source, [])]);
      }
    }
    // No CALL is larger than the whole batch with the longest key.
    const calls = [...this.#calls.values()];
    const keyBytes = calls.reduce((most, { key }) => Math.max(most, key.keyEnd - key.keyAt), 0);
    this.#hold(client.session.checkCallSize(keyBytes, { commandBytes, watched: NOT_WATCHING }));
    return calls;
  }

  #divide(source: KeyedCommand): Piece[] {
    const { bytes, command } = source;
    const pieces: Piece[] = [];
    const reader = source.read();
    const nameAt = source.at + digitsOf(source.count) + 3;
    const nameEnd = reader.end + 2;
    for (let at = nameEnd; reader.next(); at = reader.end + 2) {
      const { at: keyAt, end: keyEnd } = reader;
      chargeWork(COST.key);
      chargeObjects(2);
      authorizeKey(this.#client, command, bytes, keyAt, keyEnd);
      checkKey(this.#client, bytes, keyAt, keyEnd);
      const part = this.#addToPart(bytes, keyAt, keyEnd);
      const group = part?.group ?? this.#groupOf(bytes, keyAt, keyEnd);
      const last = this.#calls.get(group)?.pieces.at(-1);
      const piece =
        last?.source === source
          ? last
          : this.#addPiece(group, { bytes, keyAt, keyEnd }, source, [nameAt, nameEnd]);
      if (part?.slots.length === 1) (this.#calls.get(group) as SlotCall).slots = part.slots;
      piece.count += command.name === 'mset' && reader.next() ? 2 : 1;
      piece.ranges.push(at, reader.end + 2);
      pieces.push(piece);
    }
    return pieces;
  }

  /** Undefined unless the key's master is a peer. That peer checks the slots again. */
  #addToPart(bytes: Uint8Array, at: number, end: number) {
    if (this.#parts === undefined) return undefined;
    const { host, session, database } = this.#client;
    const key = storedKey(database, bytes.subarray(at, end));
    const peer = host.thread.pipeline.router.directAccessTo(session, key);
    if (typeof peer === 'number') return undefined;
    let part = this.#parts.get(peer);
    if (part === undefined || part.slots.length === PART_KEYS || part.keyBytes > PART_KEY_BYTES) {
      part = { group: -1 - this.#calls.size, slots: [], keyBytes: 0 };
      this.#parts.set(peer, part);
    }
    chargeWork((end - at) * COST.textByte);
    part.slots.push(slotOfName(bytes, at, end));
    part.keyBytes += end - at;
    return part;
  }

  /** The key's slot. Under range partitioning, keys of one slot can have different owners. */
  #groupOf(bytes: Uint8Array, at: number, end: number): number {
    const { host, database } = this.#client;
    const { view } = host.thread;
    const slot = slotOfName(bytes, at, end);
    chargeWork((end - at) * COST.textByte);
    if (view.topology?.partitioner !== 'range') return slot;
    return view.partitionOf(storedKey(database, bytes.subarray(at, end))) * SLOTS + slot;
  }

  #addPiece(group: number, key: SlotCall['key'], source: KeyedCommand, ranges: number[]): Piece {
    const piece = { source, ranges, count: 1, replyAt: 0, replyEnd: 0, failure: undefined };
    const call = this.#calls.get(group);
    if (call === undefined) this.#calls.set(group, { key, pieces: [piece] });
    else call.pieces.push(piece);
    return piece;
  }

  /** Resolves when all have responded. A failed one does not stop the others. */
  send(calls: readonly SlotCall[]): Promise<void> {
    const { session, version, principal, isClosed } = this.#client;
    if (isClosed) throw new StatusError(STATUS.OUTCOME_UNKNOWN);
    // `plan` has counted the whole batch.
    const isRateCounted = principal instanceof ClientPrincipal && principal.hasRateLimit;
    return new Promise((resolve) => {
      let pending = calls.length;
      for (const { key, pieces, slots } of calls) {
        const commandBytes = pieces.reduce((sum, piece) => sum + sizeOf(piece), 0);
        const head = { version, watched: NOT_WATCHING, commandBytes, isRateCounted, slots };
        const frame = session.beginCall(
          key,
          head,
          this.#isReadOnly && this.#name !== 'exec',
          (response) => {
            this.#collect(pieces, response);
            if (--pending === 0) resolve();
          },
        );
        for (const piece of pieces) writePiece(frame, piece);
        if (slots !== undefined) writeSlots(frame, slots);
      }
      this.#client.submit();
      if (calls.length === 0) resolve();
    });
  }

  #collect(pieces: readonly Piece[], response: ResponseReader | undefined): void {
    const replies = this.#replies;
    const status = response?.status ?? STATUS.OUTCOME_UNKNOWN;
    const maxBytes = maxUnreadBytes(this.#client.host.thread.limits);
    if (response === undefined || status !== STATUS.OK || replies.at + response.size > maxBytes) {
      const isRun = status === STATUS.OK;
      const failure = isRun ? REPLY_TOO_LARGE : statusErrorText(status);
      this.#failure ??= isRun ? new ReplyError(failure) : new StatusError(status);
      if (!isRun && !mayHaveRun(status)) this.#refusals++;
      for (const piece of pieces) piece.failure = failure;
      return;
    }
    this.#lookups.hits += hitsOf(response);
    this.#lookups.misses += missesOf(response);
    this.#hold(response.size);
    let { at } = replies;
    copyRange(response.view, response.bodyAt, response.bodyEnd, replies);
    for (const piece of pieces) {
      piece.replyAt = at;
      at = piece === pieces.at(-1) ? replies.at : replyEnd(replies.bytes, at);
      piece.replyEnd = at;
      if (piece.ranges.length > 0 && replies.bytes[piece.replyAt] === ERROR_MARK)
        piece.failure = Buffer.from(replies.bytes.subarray(piece.replyAt + 1, at - 2)).toString();
      this.#hasErrorReply ||= piece.failure !== undefined;
    }
  }

  /** Throws if the batch has changed nothing, so that a client may retry it as usual. */
  join(): EncodedReplies {
    const hasChangedNothing = this.#isReadOnly || this.#refusals === this.#calls.size;
    if (this.#failure !== undefined && hasChangedNothing) throw this.#failure;
    const writer = new ReplyWriter(this.#client.version, this.#replies.at + 16);
    for (const pieces of this.#commands) {
      if (typeof pieces === 'string') writer.write(error(pieces));
      else this.#joinCommand(writer, pieces);
    }
    return new EncodedReplies(writer.frame(), this.#lookups);
  }

  #joinCommand(writer: ReplyWriter, pieces: readonly Piece[]): void {
    const { bytes, view } = this.#replies;
    const first = pieces[0] as Piece;
    const join = JOINS.get(first.source.command.name);
    const failure = pieces.find((piece) => piece.failure !== undefined)?.failure;
    if (failure !== undefined)
      writer.write(error(this.#isReadOnly ? failure : partialErrorText(this.#name, failure)));
    else if (join === undefined) copyRange(view, first.replyAt, first.replyEnd, writer);
    else if (join === 'ok') writer.write(OK);
    else if (join === 'sum') {
      let sum = 0;
      for (const piece of pieces) {
        if (piece.replyAt < piece.replyEnd) sum += integerAt(bytes, piece.replyAt);
        piece.replyAt = piece.replyEnd;
      }
      writer.integer(sum);
    } else {
      writer.arrayHeader(pieces.length);
      for (const piece of pieces) {
        const isFirst = bytes[piece.replyAt] === ARRAY;
        const at = isFirst ? bytes.indexOf(LF, piece.replyAt) + 1 : piece.replyAt;
        piece.replyAt = replyEnd(bytes, at);
        copyRange(view, at, piece.replyAt, writer);
      }
    }
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes;
    this.#client.collectedBytes += bytes;
    this.#client.session.memory?.onBuffered(bytes);
  }

  release(): void {
    this.#client.collectedBytes -= this.#heldBytes;
  }
}

const EXPIRIES = new Set(['expire', 'pexpire', 'expireat', 'pexpireat', 'persist']);

/** Whether a command is one of those with which Django, Rails and Laravel store a batch. */
function isBatchWrite(source: KeyedCommand): boolean {
  const { command } = source;
  if (!command.mayBeBlind) return EXPIRIES.has(command.name);
  // MSET and DEL have no options, so their many arguments need not be decoded.
  return JOINS.has(command.name) || isBlind(command, source.args);
}

/** Whether the command `name`, which is one of `commands` or `exec`, runs slot by slot. */
export function isSplit(
  client: ConnectionState,
  name: string,
  commands: readonly KeyedCommand[],
): boolean {
  if (!spansSlots(client, commands)) return false;
  if (name !== 'exec' && name !== 'mset') return JOINS.has(name);
  // These lose their atomicity. A cluster client splits its own.
  const { limits, view } = client.host.thread;
  const policy = limits.respCrossSlot;
  if (policy === 'refuse' || client.redirect !== undefined) return false;
  if (policy === 'split' || commands.every(({ command }) => command.category === 'read'))
    return true;
  // A durable database tears no transaction, whereas the slots of a batch fail one by one.
  if (name === 'exec' && isInMask(view.durable, client.database)) return false;
  return commands.every(isBatchWrite);
}

/**
 * Resolves to the encoded replies, back to back. Rejects with `ReplyError` or `StatusError` if
 * nothing was changed. Later commands of the connection wait until all CALLs have been submitted.
 */
export async function runSplit(
  client: ConnectionState,
  name: string,
  commands: readonly KeyedCommand[],
): Promise<EncodedReplies> {
  const batch = new SplitBatch(client, name);
  const sendInWindows = async (): Promise<{ readonly responses: Promise<void> }> => {
    const calls = await inTurn(client, name, () => batch.plan(commands));
    while (calls.length > WINDOW_CALLS) await batch.send(calls.splice(0, WINDOW_CALLS));
    return { responses: batch.send(calls) };
  };
  try {
    if (commands.reduce((sum, { count }) => sum + count, 0) <= WINDOW_CALLS)
      await batch.send(batch.plan(commands));
    else {
      const sent = sendInWindows();
      client.holdUntil(sent.then(ignore, ignore));
      await (await sent).responses;
    }
    return batch.join();
  } finally {
    batch.release();
  }
}

/** Whether a command that `isSplit` is for `readByNode`. */
export function isReadByNode({ access, host }: ConnectionState, source: KeyedCommand): boolean {
  if (source.command.category !== 'read' || source.size < MIN_BY_NODE_BYTES) return false;
  return access.mayReadParts && host.thread.view.topology?.partitioner === 'hash';
}

/**
 * Like `runSplit`. The pipeline cannot order a part, so no other command of the connection may be
 * in flight. Nor can it send one elsewhere, so after any failure the read is repeated slot by slot.
 */
export async function readByNode(
  client: ConnectionState,
  source: KeyedCommand,
): Promise<EncodedReplies> {
  const { name } = source.command;
  const batch = new SplitBatch(client, name, true);
  try {
    const calls = await inTurn(client, name, () => batch.plan([source]));
    const sendInWindows = async (rest: SlotCall[], size: number): Promise<void> => {
      while (rest.length > 0 && !batch.hasFailed) await batch.send(rest.splice(0, size));
    };
    const parts = calls.filter(({ slots }) => slots !== undefined);
    const own = calls.filter(({ slots }) => slots === undefined);
    await Promise.all([sendInWindows(parts, WINDOW_PARTS), sendInWindows(own, WINDOW_CALLS)]);
    if (!batch.hasFailed) return batch.join();
  } finally {
    batch.release();
  }
  return runSplit(client, name, [source]);
}
