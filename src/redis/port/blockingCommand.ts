/**
 * A blocking command that the core could not finish at once. It holds up its connection, tries its
 * keys, and then waits for a turn at any of them (docs/internals/concurrency.md#waiters).
 *
 *   try the keys ─▶ wait ─▶ turn ─▶ pop ─▶ reply
 *                    ▲───────────────┘ nothing there
 *
 * Every pop is an ordinary command of the connection, and only one is in progress at a time. So
 * roles, levels and routing apply as usual, and a pop is repeated only if it has had no effect.
 * The reply is reserved last, so that pushed messages do not wait behind it.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { storedKey } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import type { Timer } from '../../base/timers.js';
import { COUNTER, increment } from '../../pipeline/sharedState.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { writeCommand } from '../../protocol/resp/command.js';
import { error, NULL_ARRAY, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { TYPE_LIST, TYPE_SORTED_SET } from '../../protocol/wire.js';
import { poolUserOf } from '../../security/clientPrincipal.js';
import { ClientWaiter, type WaitOwner } from '../../services/blocking/clientWaiters.js';
import { WAITER_BYTES } from '../../services/blocking/peerWaiters.js';
import type { Blocking, ConnectionState } from './connectionState.js';
import { DirectCall, directReplies } from './directCall.js';
import { errorReplyOf, hasNotRun, statusErrorText } from './errorReplies.js';
import { partsOf, routedKey, routingKeyOf, sendCall, spansSlots } from './keyedCommands.js';
import { type KeyedCommand, ParsedCommand } from './parsedCommand.js';
import { EncodedReplies, type Outcome } from './serverCommand.js';

/** Bounds the work of starting to wait, which needs no fair turn. */
export const MAX_BLOCKING_ARGUMENTS = 1024;
/** Redis refuses a longer number. */
const MAX_NUMBER_BYTES = 5119;
/** If turns keep bringing nothing, the nodes disagree on the key's master, or it is unavailable. */
const RETRY_MS = 20;
const UNBLOCKED = 'UNBLOCKED client unblocked via CLIENT UNBLOCK';
const TOO_MANY_WAITERS = 'OOM too many commands are blocked';
const HEXADECIMAL = /^\+?0x([\da-f]*)(?:\.([\da-f]*))?(?:p(.+))?$/i;
const ONE = Buffer.from('1');
const RESP3_NULL = '_'.charCodeAt(0);
const MINUS = '-'.charCodeAt(0);

/** Infinity for no timeout. Only meaningful for a text that the core accepts. */
function timeoutMsOf(text: string): number {
  // `Number` lacks the fraction and the exponent of C's hexadecimal syntax.
  const [, whole, fraction = '', exponent = 0] = HEXADECIMAL.exec(text) ?? [];
  const seconds =
    whole === undefined
      ? Number(text)
      : Number(`0x${whole}${fraction}`) * 2 ** (Number(exponent) - 4 * fraction.length);
  return seconds > 0 ? Math.ceil(1000 * seconds) : Number.POSITIVE_INFINITY;
}

/** The keys that a command pops from, and its timeout. Only meaningful if the core accepts it. */
function operandsOf(parsed: KeyedCommand, isMove: boolean): { keys: Buffer[]; timeout: string } {
  const bytes = asBuffer(parsed.bytes);
  const reader = parsed.read();
  const nextText = (): string => {
    reader.next();
    return bytes.toString('latin1', reader.at, Math.min(reader.end, reader.at + MAX_NUMBER_BYTES));
  };
  const leading = 'countAt' in parsed.command.keys ? nextText() : undefined;
  const count = leading === undefined ? parsed.count - 2 : Number(nextText());
  const keys: Buffer[] = [];
  for (let n = 0; n < count && reader.next(); n++)
    if (n === 0 || !isMove) keys.push(bytes.subarray(reader.at, reader.end));
  return { keys, timeout: leading ?? nextText() };
}

export class BlockingCommand implements Blocking, WaitOwner {
  readonly type: number;
  readonly ticket: number;
  readonly user: string | null;
  readonly memoryBytes: number;
  readonly #client: ConnectionState;
  readonly #parsed: KeyedCommand;
  /** The keys that it pops from. */
  readonly #keys: readonly Buffer[];
  /** On the monotonic clock. */
  readonly #deadlineMs: number;
  /** The tries before the wait: one for each key if they are in several slots. */
  readonly #tries: number;
  #tried = 0;
  /** For each key, once it is blocked. */
  #waits: ClientWaiter[] | undefined;
  #isPopping = false;
  #emptyTurns = 0;
  /** Ends the wait, unless a pop in progress succeeds. */
  #release: Reply | undefined;
  #retryTimer: Timer | undefined;

  /** Throws `ReplyError`. */
  static start(client: ConnectionState, parsed: KeyedCommand): void {
    if (parsed.count > MAX_BLOCKING_ARGUMENTS)
      throw new ReplyError(
        `ERR a command with over ${MAX_BLOCKING_ARGUMENTS} arguments cannot wait`,
      );
    const command = new BlockingCommand(client, parsed.copy());
    if (parsed.isBlocked) command.#tried = command.#tries;
    invariant(client.blocking === undefined, 'a client has at most one blocking command');
    client.blocking = command;
    client.session.memory?.onBuffered(command.memoryBytes);
    command.advance();
  }

  private constructor(client: ConnectionState, parsed: KeyedCommand) {
    const { command } = parsed;
    const { clock, waits } = client.host.thread;
    const isMove = 'last' in command.keys && command.keys.last > 0;
    const { keys, timeout } = operandsOf(parsed, isMove);
    this.#client = client;
    this.#parsed = parsed;
    this.#keys = keys;
    this.#deadlineMs = clock.monotonicMs() + timeoutMsOf(timeout);
    // A move has to be atomic, and a cluster client expects CROSSSLOT.
    const isSplit = !isMove && client.redirect === undefined && spansSlots(client, [parsed]);
    this.#tries = isSplit ? keys.length : 1;
    this.type = command.group === 'list' ? TYPE_LIST : TYPE_SORTED_SET;
    this.ticket = waits.queues.takeTicket();
    this.user = poolUserOf(client.session.principal);
    this.memoryBytes = 3 * parsed.size + (1 + this.#keys.length) * WAITER_BYTES;
  }

  get isBlocked(): boolean {
    return this.#waits !== undefined;
  }

  wake(): void {
    this.#client.resume();
  }

  release(fails: boolean): void {
    this.#release ??= fails ? error(UNBLOCKED) : NULL_ARRAY;
    this.wake();
  }

  advance(): void {
    if (this.#isPopping) return;
    const client = this.#client;
    try {
      // As in Redis, a client that has ended its side has gone, and its later commands do not run.
      if (client.isLeaving && this.#tried > 0) {
        this.#finish(NULL_ARRAY);
        client.close();
      } else if (this.#release !== undefined) this.#finish(this.#release);
      else if (this.#tried < this.#tries) this.#pop(this.#tried++, undefined);
      else this.#wait();
    } catch (thrown) {
      this.#finish(errorReplyOf(thrown));
    }
  }

  #wait(): void {
    const client = this.#client;
    const waits = this.#waits ?? this.#block();
    const turn = waits.findIndex(({ state }) => state === 'turn');
    if (turn >= 0) this.#pop(turn, waits[turn]);
    else if (waits.some(({ state }) => state === 'refused')) this.#finish(error(TOO_MANY_WAITERS));
    else if (client.host.thread.clock.monotonicMs() >= this.#deadlineMs) this.#finish(NULL_ARRAY);
    else {
      // Throws MOVED once the slot has another master.
      if (client.redirect !== undefined) routingKeyOf(client, [this.#parsed]);
      client.resumeBy(this.#deadlineMs);
    }
  }

  #block(): ClientWaiter[] {
    const { host, database } = this.#client;
    const { waits, counters } = host.thread;
    this.#waits = this.#keys.map(
      (name) => new ClientWaiter(waits, this, storedKey(database, name)),
    );
    increment(counters, COUNTER.blockedClients);
    for (const wait of this.#waits) wait.listen();
    return this.#waits;
  }

  /** The command for key `n` alone. */
  #forKey(n: number): KeyedCommand {
    const { command, args } = this.#parsed;
    if (this.#keys.length === 1) return this.#parsed;
    const key = this.#keys[n] as Buffer;
    const before = 'countAt' in command.keys ? [...args.slice(0, 2), ONE] : args.slice(0, 1);
    const writer = new FrameWriter(64 + key.length);
    writeCommand(writer, [...before, key]);
    const keyEnd = writer.at - 2;
    writer.truncate(0);
    writeCommand(writer, [...before, key, ...args.slice(before.length + this.#keys.length)]);
    const single = new ParsedCommand() as KeyedCommand;
    single.reset(writer.bytes, 0, writer.at);
    const { slot } = routedKey(this.#client, key);
    const count = args.length - this.#keys.length + 1;
    return Object.assign(single, { command, count, slot, keyAt: keyEnd - key.length, keyEnd });
  }

  /** Without a `turn`, it leaves the elements that earlier waiters need. */
  #pop(n: number, turn: ClientWaiter | undefined): void {
    const client = this.#client;
    const isWhole = turn === undefined && this.#tries === 1;
    const parts = partsOf(client, [isWhole ? this.#parsed : this.#forKey(n)]);
    if (turn !== undefined) turn.state = 'idle';
    this.#restartTiming();
    if (turn !== undefined && DirectCall.run(client, parts, false)) {
      this.#onReply(directReplies.frame(), turn);
      return;
    }
    this.#isPopping = true;
    // The rate limits count a command once, however often it pops.
    const call = {
      ...parts,
      mayBlock: turn === undefined,
      isRateCounted: turn !== undefined || n > 0,
    };
    sendCall(client, call, (response) => this.#onResponse(response, turn));
  }

  #onResponse(response: ResponseReader | undefined, turn: ClientWaiter | undefined): void {
    this.#isPopping = false;
    if (response === undefined) return;
    const { status, bytes, bodyAt, bodyEnd } = response;
    if (status === STATUS.OK) this.#onReply(bytes.subarray(bodyAt, bodyEnd), turn);
    else if (turn !== undefined && hasNotRun(status)) this.#onNothing(turn);
    else this.#finish(error(statusErrorText(status)));
  }

  #onReply(reply: Uint8Array, turn: ClientWaiter | undefined): void {
    if (reply[0] === RESP3_NULL || reply[1] === MINUS) this.#onNothing(turn);
    else this.#finish(new EncodedReplies(reply));
  }

  #onNothing(turn: ClientWaiter | undefined): void {
    const { thread } = this.#client.host;
    this.wake();
    if (turn === undefined) return;
    const listen = (): void => {
      for (const wait of this.#waits ?? []) if (wait.state === 'idle') wait.listen();
    };
    this.#retryTimer?.cancel();
    if (this.#emptyTurns++ === 0) listen();
    else this.#retryTimer = thread.timers.after(RETRY_MS, () => thread.guard(listen));
  }

  /** Neither its own latency nor that of the commands behind it includes the wait. */
  #restartTiming(): void {
    if (this.isBlocked) this.#client.replies.recorder.onInput();
  }

  #finish(outcome: Outcome): void {
    const client = this.#client;
    client.blocking = undefined;
    if (!(outcome instanceof EncodedReplies)) this.#restartTiming();
    client.complete(client.replies.reserve(), outcome);
    this.end();
  }

  end(): void {
    const waits = this.#waits;
    this.#waits = undefined;
    this.#retryTimer?.cancel();
    if (waits === undefined) return;
    increment(this.#client.host.thread.counters, COUNTER.blockedClients, -1);
    for (const wait of waits) wait.end();
  }
}
