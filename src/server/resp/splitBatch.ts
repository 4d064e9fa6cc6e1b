/**
 * Runs a batch, which is an MSET or a transaction without WATCH, whose keys are in several slots.
 * Libraries send these to save round trips, and a plain client cannot know that it has a cluster.
 *
 *   commands ─▶ pieces, each in one slot ─▶ one CALL for each slot ─▶ the replies, in order
 *
 * A key has one slot, and the slot's CALL has its pieces in the order of the commands, so each key
 * sees its commands in order. Everything that can be refused in advance is checked before the first
 * CALL is sent.
 */

import { storedKey } from '../../base/databases.js';
import { SLOTS, slotOfName } from '../../base/slot.js';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';
import { maxUnreadBytes } from '../../pipeline/limits.js';
import { StatusError } from '../../protocol/errors.js';
import { commandsSizeOf, hitsOf, missesOf, NOT_WATCHING } from '../../protocol/resp/call.js';
import { error, OK } from '../../protocol/resp/reply.js';
import { replyEnd } from '../../protocol/resp/replyBounds.js';
import { ReplyWriter } from '../../protocol/resp/replyWriter.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  type Arguments,
  arityError,
  type KeyspaceCommand,
  keysOf,
} from '../../redis/engine/redisCommand.js';
import { TOO_LONG } from '../../redis/datatypes/strings.js';
import { ClientPrincipal } from '../../security/clientPrincipal.js';
import { authorizeEachKey, takeRate } from './authorization.js';
import type { ConnectionState } from './connectionState.js';
import { partialError, statusErrorText } from './errorReplies.js';
import { inTurn } from './inTurn.js';
import { checkKey, routingKeyOf, spansSlots } from './keyedCommands.js';
import { EncodedReplies } from './serverCommand.js';

export interface BatchCommand {
  readonly command: Pick<KeyspaceCommand, 'name' | 'category' | 'keys'>;
  readonly args: Arguments;
}

/** A command, or its arguments for one slot. */
interface Piece {
  readonly args: Buffer[];
  /** The encoded reply, once its CALL has succeeded. */
  reply: Buffer;
  /** The error, if its CALL has failed. */
  failure: string | undefined;
}

interface SlotCall {
  readonly key: Uint8Array;
  readonly pieces: Piece[];
}

/** Writes the reply of a command from those of its pieces, which are given for each key. */
type Join = (writer: ReplyWriter, pieces: readonly Piece[]) => void;

/** The CALLs that are sent together. More would crowd out the forwarded requests of others. */
const WINDOW_CALLS = 128;
const NO_REPLY = Buffer.alloc(0);
const ERROR_MARK = '-'.charCodeAt(0);

const joinOk: Join = (writer) => writer.write(OK);

const joinCounts: Join = (writer, pieces) => {
  let sum = 0;
  for (const { reply } of new Set(pieces)) sum += Number(reply.toString('latin1', 1));
  writer.write(sum);
};

const joinValues: Join = (writer, pieces) => {
  const offsets = new Map<Piece, number>();
  writer.arrayHeader(pieces.length);
  for (const piece of pieces) {
    const start = offsets.get(piece) ?? piece.reply.indexOf('\n') + 1;
    const end = replyEnd(piece.reply, start);
    writer.data(piece.reply.subarray(start, end));
    offsets.set(piece, end);
  }
};

/** The commands that treat each of their keys by itself. */
const JOINS = new Map([
  ['mset', joinOk],
  ['mget', joinValues],
  ['del', joinCounts],
  ['unlink', joinCounts],
  ['exists', joinCounts],
  ['touch', joinCounts],
]);

function failureOf({ failure, reply }: Piece): string | undefined {
  return failure ?? (reply[0] === ERROR_MARK ? reply.toString('utf8', 1).trimEnd() : undefined);
}

/** The error of an MSET that would fail as a whole on a single node. */
function msetError({ host, principal }: ConnectionState, args: Arguments): string | undefined {
  if (args.length % 2 === 0) return arityError({ name: 'mset' });
  const { maxValueBytes } = host.thread.limits;
  const own = principal instanceof ClientPrincipal ? principal.callLimits : { maxValueBytes };
  const maxBytes = Math.min(maxValueBytes, own.maxValueBytes);
  return args.some(({ length }, at) => at > 0 && at % 2 === 0 && length > maxBytes)
    ? TOO_LONG
    : undefined;
}

class SplitBatch {
  readonly #client: ConnectionState;
  /** By `#groupOf`. */
  readonly #calls = new Map<number, SlotCall>();
  /** For each command, the function that writes its reply. */
  readonly #replies: ((writer: ReplyWriter) => void)[] = [];
  readonly #responses: Promise<void>[] = [];
  /** The statuses of the CALLs that certainly did not run. */
  readonly #refusals: number[] = [];
  /** Its part of the client's `collectedBytes`. */
  #heldBytes = 0;
  #replyBytes = 0;
  readonly #lookups = { hits: 0, misses: 0 };

  constructor(client: ConnectionState) {
    this.#client = client;
  }

  /** Charges the running budget. Throws `ReplyError` or `StatusError` if it must not run. */
  plan(batch: readonly BatchCommand[], name: string): void {
    const client = this.#client;
    takeRate(client, batch.length, name);
    for (const { command, args } of batch) {
      const keys = keysOf(command.keys, args);
      chargeWork(COST.command + keys.length * COST.key);
      chargeObjects(args.length + keys.length);
      const join = JOINS.get(command.name);
      if (join === undefined) this.#addWhole(routingKeyOf(client, keys), args);
      else this.#addSplit({ command, args }, keys, join);
    }
    // No CALL is larger than the whole batch with the longest key.
    let keyBytes = 0;
    for (const { key } of this.#calls.values()) keyBytes = Math.max(keyBytes, key.length);
    const commandBytes = commandsSizeOf(batch.map(({ args }) => args));
    this.#hold(client.session.checkCallSize(keyBytes, { commandBytes, watched: NOT_WATCHING }));
  }

  #addWhole(key: Uint8Array, args: Arguments): void {
    const piece = this.#addPiece(this.#groupOf(key), key, [...args]);
    this.#replies.push((writer) => {
      if (piece.failure === undefined) writer.data(piece.reply);
      else writer.write(error(partialError(piece.failure)));
    });
  }

  #addSplit({ command, args }: BatchCommand, keys: readonly Buffer[], join: Join): void {
    const client = this.#client;
    const invalid = command.name === 'mset' ? msetError(client, args) : undefined;
    if (invalid !== undefined) {
      this.#replies.push((writer) => writer.write(error(invalid)));
      return;
    }
    authorizeEachKey(client, command, keys);
    const step = command.keys.step ?? 1;
    const byGroup = new Map<number, Piece>();
    const pieces = keys.map((key, n) => {
      checkKey(client, key);
      const group = this.#groupOf(key);
      const piece = byGroup.get(group) ?? this.#addPiece(group, key, args.slice(0, 1));
      byGroup.set(group, piece);
      piece.args.push(...args.slice(1 + n * step, 1 + (n + 1) * step));
      return piece;
    });
    this.#replies.push((writer) => {
      const failure = pieces.map(failureOf).find((text) => text !== undefined);
      if (failure === undefined) join(writer, pieces);
      else writer.write(error(partialError(failure)));
    });
  }

  /** The key's slot. Under range partitioning, keys of one slot can have different owners. */
  #groupOf(key: Uint8Array): number {
    const { host, database } = this.#client;
    const { view } = host.thread;
    chargeWork(key.length * COST.textByte);
    if (view.topology?.partitioner !== 'range') return slotOfName(key);
    return view.partitionOf(storedKey(database, key)) * SLOTS + slotOfName(key);
  }

  #addPiece(group: number, key: Uint8Array, args: Buffer[]): Piece {
    const piece = { args, reply: NO_REPLY, failure: undefined };
    const call = this.#calls.get(group);
    if (call === undefined) this.#calls.set(group, { key, pieces: [piece] });
    else call.pieces.push(piece);
    return piece;
  }

  /** Resolves when the last CALL has been submitted. A failed one does not stop the others. */
  async send(): Promise<void> {
    const client = this.#client;
    const calls = [...this.#calls.values()];
    for (let at = 0; at < calls.length; at += WINDOW_CALLS) {
      await Promise.all(this.#responses.splice(0));
      if (client.isClosed) throw new StatusError(STATUS.OUTCOME_UNKNOWN);
      // Outside the connection's input loop, so the frame has only these, and is submitted at once.
      client.session.isRateCounted = true;
      try {
        for (const call of calls.slice(at, at + WINDOW_CALLS))
          this.#responses.push(this.#add(call));
        client.submit();
      } finally {
        client.session.isRateCounted = false;
      }
    }
  }

  #add({ key, pieces }: SlotCall): Promise<void> {
    const { session, version } = this.#client;
    const call = { version, commands: pieces.map(({ args }) => args), watched: NOT_WATCHING };
    return new Promise((resolve) => {
      session.addCall(key, call, (response) => {
        const failure = this.#collect(pieces, response);
        for (const piece of pieces) piece.failure = failure;
        resolve();
      });
    });
  }

  /** Returns the error if the pieces get no replies. */
  #collect(pieces: readonly Piece[], response: ResponseReader | undefined): string | undefined {
    if (response?.status !== STATUS.OK) {
      const status = response?.status ?? STATUS.OUTCOME_UNKNOWN;
      if (status !== STATUS.OUTCOME_UNKNOWN) this.#refusals.push(status);
      return statusErrorText(status);
    }
    if (this.#replyBytes + response.size > maxUnreadBytes(this.#client.host.thread.limits))
      return 'ERR the reply exceeds the size limit';
    this.#lookups.hits += hitsOf(response);
    this.#lookups.misses += missesOf(response);
    this.#replyBytes += response.size;
    this.#hold(response.size);
    const replies = Buffer.from(response.body().buffer);
    let at = 0;
    for (const piece of pieces) {
      const end = piece === pieces.at(-1) ? replies.length : replyEnd(replies, at);
      piece.reply = replies.subarray(at, end);
      at = end;
    }
    return undefined;
  }

  /** Rejects with `StatusError` if nothing ran, so that a client may retry it as usual. */
  async replies(): Promise<EncodedReplies> {
    await Promise.all(this.#responses);
    const [refusal] = this.#refusals;
    if (refusal !== undefined && this.#refusals.length === this.#calls.size)
      throw new StatusError(refusal);
    const writer = new ReplyWriter(this.#client.version, this.#replyBytes + 16);
    for (const write of this.#replies) write(writer);
    return new EncodedReplies(writer.frame(), this.#lookups);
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

/** Whether a batch on these keys runs slot by slot. A cluster client splits its own. */
export function isSplit(client: ConnectionState, keys: readonly Uint8Array[]): boolean {
  const isAllowed = client.host.thread.limits.respCrossSlot !== 'refuse';
  if (!isAllowed || client.redirect !== undefined) return false;
  // A script may declare an empty key that it does not use.
  const used = keys.filter(({ length }) => length > 0);
  return spansSlots(client, used);
}

/**
 * Resolves to the encoded replies, back to back. Rejects with `ReplyError` or `StatusError` if
 * nothing ran. Later commands of the connection wait until all CALLs have been submitted.
 */
export function runSplit(
  client: ConnectionState,
  name: string,
  commands: readonly BatchCommand[],
): Promise<EncodedReplies> {
  const batch = new SplitBatch(client);
  const sent = inTurn(client, name, () => batch.plan(commands, name)).then(() => batch.send());
  client.holdUntil(sent.catch(() => undefined));
  return sent.then(() => batch.replies()).finally(() => batch.release());
}
