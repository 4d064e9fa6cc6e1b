/**
 * One RESP connection: its input loop and flow control. Its client's state is in `clientState.ts`.
 *
 *   socket ─▶ the core's `serve` ─┬─ has run them ───────────────────┬▶ reply queue ─▶ socket
 *                                 ├▶ CALLs for other nodes ─▶ relay ─┤
 *                                 └▶ dispatch ─┬▶ CALL ─▶ pipeline ──┤
 *                                              └▶ server command ────┘
 *
 * No command starts while too many are unanswered or the client does not read its replies. Input
 * then collects up to a limit, beyond which the socket is no longer read. A blocked connection
 * is closed instead: unread input would hide that its client has gone, and its pop would be lost.
 */

import { coalesce } from '../../base/coalesce.js';
import { ignore } from '../../base/ignore.js';
import { invariant } from '../../base/invariant.js';
import { MAX_TIMER_MS, type Timer } from '../../base/timers.js';
import { OBJECT_BYTES } from '../../base/workBudget.js';
import {
  MAX_HANDSHAKE_UNREAD_BYTES,
  maxInputBeforeReading,
  maxUnreadBytes,
} from '../../pipeline/sessions/limits.js';
import type { KillFilter } from '../../pipeline/sessions/session.js';
import { COUNTER, increment } from '../../pipeline/sharedState.js';
import type { Request } from '../../protocol/request.js';
import { error, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import type { Principal } from '../../security/principal.js';
import type { ClientConnection } from '../../server/ports/clientConnection.js';
import type { ProtocolConnection } from '../../server/ports/connectionSet.js';
import type { ProtocolHost } from '../../server/ports/protocolServer.js';
import { DirectSocket } from '../../sockets/directSocket.js';
import { MODE, OUTCOME, READ_AT, W, type Workspace } from '../engine/workspace.js';
import { type BulkReader, MIN_BULK_BYTES } from './bulkReads.js';
import { matchesKillFilter } from './clientCommands.js';
import { clientInfo } from './clientInfo.js';
import { ClientState } from './clientState.js';
import { CommandInput, RespProtocolError } from './commandInput.js';
import { CommandRecorder } from './commandRecorder.js';
import { CommandSampler } from './commandSampler.js';
import type { ConnectionHost, ConnectionState } from './connectionState.js';
import { DirectAccess } from './directAccess.js';
import { isDirectPublish } from './directPublish.js';
import { dispatch, dispatchLong, isKeyed, isLong } from './dispatch.js';
import { closesConnection } from './durableFailures.js';
import { statusErrorText } from './errorReplies.js';
import { ForwardedCommands } from './forwardedCommands.js';
import { OutgoingMessages } from './outgoingMessages.js';
import type { ParsedCommand } from './parsedCommand.js';
import { portCommandOf } from './portCommands.js';
import { type DropReason, ProgressCheck } from './progressCheck.js';
import type { BatchedConnection } from './readBatch.js';
import type { RecordedCommand } from './recordedCommand.js';
import { ReplyQueue } from './replyQueue.js';
import { RespLogin } from './respLogin.js';
import { RespSession, type SessionOwner } from './respSession.js';
import { EncodedReplies, type Outcome } from './serverCommand.js';
import { ANY_SLOT } from './writeSet.js';

const MAX_UNANSWERED_COMMANDS = 4096;
/** A pause does not hold back the replies of other nodes, so fewer are requested at once. */
const MAX_UNANSWERED_WHEN_FORWARDING = 128;
/** No command starts while requests of this total size wait in the pipeline. */
const MAX_QUEUED_BYTES = 256 * 1024;
/** The input that is read ahead while no command can start. */
const READ_AHEAD_BYTES = 64 * 1024;
/** After so much input, or so many commands, other connections get their turn. */
const BYTES_PER_TICK = 640 * 1024;
const COMMANDS_PER_TICK = 512;
/** How many conflicts one read may retry in the core. Further conflicts become CALLs. */
const MAX_RETRIES = 16;

export class RespConnection
  extends ClientState
  implements ConnectionState, SessionOwner, ProtocolConnection, BatchedConnection, BulkReader
{
  readonly session: RespSession;
  readonly replies: ReplyQueue;
  readonly access: DirectAccess;
  readonly login: RespLogin;
  batch = 0;
  collectedBytes = 0;
  readonly #thread: ProtocolHost;
  readonly #input: CommandInput;
  readonly #recorder: CommandRecorder;
  readonly #progress = new ProgressCheck();
  /** Starts the command that waits for the replies to earlier ones. */
  #waiting: (() => void) | undefined;
  #holds = 0;
  /** See `onBlocked`. */
  #isHoldBlocked = false;
  /** Absent until the first PUBLISH on the fast path. */
  #messages: OutgoingMessages | undefined;
  /** The memory of a long command that has not finished. */
  #argumentBytes = 0;
  /** The size of the latest read. */
  #readBytes = 0;
  #receivedBytes = 0;
  #retries = 0;
  #isProcessing = false;
  /** The pipeline may be in the middle of a delivery, and must not be entered again from it. */
  readonly #processSoon: () => void;
  /** The last pass stopped for another reason than a lack of input. */
  #isStalled = false;
  #isPaused = false;
  #awaitsTurn = false;
  /** All commands without a reply arrived in the latest read. */
  #isOneRead = false;
  #hasInputEnded = false;
  #isClosing = false;
  #resumeTimer: Timer | undefined;
  #resumeAtMs = Number.POSITIVE_INFINITY;

  constructor(host: ConnectionHost, connection: ClientConnection, id: number) {
    super(host, connection, id);
    const { thread } = host;
    const { socket } = connection;
    this.#thread = thread;
    this.#processSoon = coalesce(thread.timers, () => this.#continue());
    this.access = new DirectAccess(this, host.attemptDeps.engine);
    const onBuffered = (bytes: number): void => this.session.memory?.onBuffered(bytes);
    this.#recorder = new CommandRecorder(host.commandSeries, thread.counters, this);
    const sampler = new CommandSampler(this, this.#recorder);
    this.#input = new CommandInput(host.attemptDeps.engine, sampler);
    this.replies = new ReplyQueue(socket, thread.counters, this.#recorder, onBuffered);
    this.session = new RespSession(thread, this.replies, this);
    this.resetReads();
    this.login = new RespLogin(connection, this.session, () => {
      // Clients log in again after a close.
      thread.count('closedUnauthenticated');
      this.close();
    });
    // Without a login, the first command could not take the fast path.
    if (!thread.access?.requiresCredentials) this.login.ensure();
    if (socket instanceof DirectSocket)
      socket.reader = (_, length) => this.#onData(host.reads.memory, READ_AT, length);
    socket.on('data', ({ buffer, byteOffset, length }: Buffer) =>
      this.#onData(new Uint8Array(buffer, byteOffset, length), 0, length),
    );
    // A client such as netcat ends its side first, and then reads the replies.
    socket.allowHalfOpen = true;
    socket.on('end', () => {
      this.#hasInputEnded = true;
      this.#process();
    });
    socket.on('drain', () => this.onProgress());
    socket.on('close', () => {
      this.destroy();
      this.callResetListeners();
    });
    socket.resume();
  }

  get principal(): Principal {
    this.#applyPolicy();
    return this.session.principal;
  }

  get isClosing(): boolean {
    return this.#isClosing;
  }

  get isIdle(): boolean {
    return this.#hasReplied() && this.replies.unsentBytes === 0;
  }

  #hasReplied(): boolean {
    return this.replies.length === 0 && !this.replies.isWithholding && this.blocking === undefined;
  }

  get isLeaving(): boolean {
    const hasGone = this.#hasInputEnded || this.socket.destroyed;
    return hasGone || this.#isClosing || this.#thread.isDraining;
  }

  get memoryBytes(): number {
    const messageBytes = this.#messages?.heldBytes ?? 0;
    const commandBytes = this.#argumentBytes + this.transaction.memoryBytes + messageBytes;
    const stateBytes = (this.tracking?.memoryBytes ?? 0) + (this.blocking?.memoryBytes ?? 0);
    return this.#input.memoryBytes + commandBytes + this.collectedBytes + stateBytes;
  }

  get info(): string {
    return clientInfo(this, {
      input: this.#input,
      argumentBytes: this.#argumentBytes,
      receivedBytes: this.#receivedBytes,
    });
  }

  kill(filter: KillFilter): boolean {
    if (!matchesKillFilter(this, filter)) return false;
    // The caller still gets its reply.
    if (this.id === filter.callerId) this.close();
    else this.destroy();
    return true;
  }

  #onData(bytes: Uint8Array, at: number, length: number): void {
    // Input is still read, because closing a socket with unread input discards its output.
    if (this.#isClosing) return;
    const { reads } = this.host;
    increment(this.#thread.counters, COUNTER.bytesIn, length);
    this.#receivedBytes += length;
    this.#isOneRead = this.replies.length === 0;
    // The rest of a command may be joined with it in memory that all connections share.
    const copyAt = this.#input.unreadBytes === 0 ? reads.add(this, bytes, at, length) : 0;
    this.#input.push(copyAt === 0 ? bytes : reads.memory, copyAt || at, length);
    this.#readBytes = length;
    if (length >= MIN_BULK_BYTES && this.host.hasPeers)
      this.#awaitsTurn = reads.bulk.mustWait(this, length);
    if (copyAt === 0) this.runInput();
  }

  onTurn(): void {
    this.#awaitsTurn = false;
    this.#updatePause();
  }

  runInput(replyBuffer?: Uint8Array): void {
    this.#recorder.onInput();
    this.#process(replyBuffer !== undefined, replyBuffer);
    if (this.#input.unreadBytes > 0) this.session.memory?.onBuffered(2 * this.#readBytes);
  }

  resume(): void {
    this.host.reads.wake(this);
  }

  /** An earlier timer is kept, so that a worker's commands do not each start and cancel one. */
  resumeBy(deadlineMs: number): void {
    if (deadlineMs >= this.#resumeAtMs) return;
    const { clock, timers } = this.#thread;
    const delayMs = Math.min(Math.ceil(deadlineMs - clock.monotonicMs()), MAX_TIMER_MS);
    this.#resumeAtMs = deadlineMs;
    this.#resumeTimer?.cancel();
    this.#resumeTimer = timers.after(delayMs, () => {
      this.#resumeAtMs = Number.POSITIVE_INFINITY;
      if (this.blocking !== undefined) this.resume();
    });
  }

  runWoken(): void {
    this.#process(true);
  }

  /** With `soon`, the replies that the current task may add share the write. */
  sendReplies(soon = false): void {
    const { replies, session } = this;
    // Commands that arrived together get their replies in one write, not in one for each node.
    const awaitsPeers = session.forwardedBytes > 0 && replies.length > 0;
    if (awaitsPeers && this.#isOneRead && !this.#isStalled) replies.flushLater(this.#thread.timers);
    else if (soon) replies.flushSoon();
    else replies.flush();
  }

  /**
   * Makes a pass over the input. With `holdsReplies`, the caller calls `sendReplies` afterwards,
   * and may lend a `replyBuffer` until then.
   */
  #process(holdsReplies = false, replyBuffer?: Uint8Array): void {
    this.#isProcessing = true;
    try {
      this.#startCommands(holdsReplies, replyBuffer);
      this.access.end();
      this.session.submit();
    } catch (thrown) {
      this.#thread.fail(thrown);
    }
    this.#isProcessing = false;
    this.#checkBlockedClient();
    if (this.#isClosing) this.#input.clear();
    else this.#input.release();
    if (this.#hasInputEnded && !this.#isStalled) this.#isClosing = true;
    // The time of the other connections in the batch must not make these commands count as slow.
    if (holdsReplies && !this.#isClosing) this.#recorder.onSent(this.replies.length);
    else this.sendReplies();
    this.#updatePause();
    if (!this.#isClosing || !this.#hasReplied() || this.#holds > 0) return;
    this.socket.end();
    // The client may keep its side open, and must not count as a subscriber meanwhile.
    this.callResetListeners();
  }

  /** The close is orderly, so that a pop in progress still delivers its element. */
  #checkBlockedClient(): void {
    if (this.#isClosing || !this.#isBlocked()) return;
    const isFull = this.#hasEnoughInput();
    if (isFull) this.#thread.count('closedPipelined');
    if (isFull || this.#hasInputEnded) this.close();
  }

  #isBlocked(): boolean {
    return this.#isHoldBlocked || this.blocking?.isBlocked === true;
  }

  /**
   * Some clients send a whole pipeline before they read, so unread replies allow more input. So
   * does a blocked command, because a socket that is not read does not report its end.
   */
  #hasEnoughInput(): boolean {
    const isWriting = this.login.isLoggedIn && this.socket.writableLength > 0;
    const { limits } = this.#thread;
    const { unreadBytes } = this.#input;
    if (this.#isBlocked()) return unreadBytes >= limits.maxPipelinedBytes;
    if (!isWriting) return unreadBytes >= READ_AHEAD_BYTES;
    // Otherwise commands start again without the client's help.
    const awaitsClient = this.session.isBackpressured;
    return unreadBytes >= (awaitsClient ? maxInputBeforeReading(limits) : limits.maxPipelinedBytes);
  }

  #updatePause(): void {
    const isFull = this.#isStalled && this.#hasEnoughInput();
    const isPaused = !this.#isClosing && (isFull || this.#awaitsTurn);
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.socket.pause();
    else this.socket.resume();
  }

  #startCommands(holdsReplies: boolean, replyBuffer: Uint8Array | undefined): void {
    this.#isStalled = true;
    this.#refreshLogin();
    this.#messages?.advance();
    if (this.blocking !== undefined && this.#holds === 0) {
      this.access.begin();
      this.access.update();
      this.blocking.advance();
    }
    if (this.#isClosing || this.#holds > 0 || this.#thread.isDraining || this.blocking) return;
    const waiting = this.#waiting;
    if (waiting !== undefined) {
      if (this.replies.length > 0) return;
      this.#waiting = undefined;
      waiting();
    }
    if (this.#holds === 0) this.#argumentBytes = 0;
    if (this.#input.unreadBytes > 0 && !this.#runInput(holdsReplies, replyBuffer)) return;
    if (!this.#canStartCommand(MAX_UNANSWERED_COMMANDS)) return;
    this.#isStalled = false;
    if (this.#input.unreadBytes === 0) this.batch++;
  }

  /** Returns true if it has run out of input. */
  #runInput(holdsReplies: boolean, replyBuffer: Uint8Array | undefined): boolean {
    // Each connection of a tick could otherwise fill its output before the first one is closed.
    if (this.session.memory?.isOverrun) {
      this.#processSoon();
      return false;
    }
    const input = this.#input;
    const access = this.access;
    // A command that has waited may have added requests.
    this.session.submit();
    access.begin();
    // Otherwise a client that keeps its pipeline full would never leave the slow path.
    if (access.awaitsRequests) return false;
    access.update();
    const maxUnanswered = this.#isForwarding()
      ? MAX_UNANSWERED_WHEN_FORWARDING
      : MAX_UNANSWERED_COMMANDS;
    const restBytes = Math.max(input.unreadBytes - BYTES_PER_TICK, 0);
    const lastCommand = this.#recorder.commands + COMMANDS_PER_TICK;
    this.#retries = 0;
    try {
      while (input.unreadBytes > restBytes && this.#recorder.commands < lastCommand) {
        if (!this.#canStartCommand(maxUnanswered)) return false;
        if (!this.#serve(holdsReplies, replyBuffer)) return true;
        this.session.submitIfDue();
      }
    } catch (thrown) {
      if (!(thrown instanceof RespProtocolError)) throw thrown;
      this.#closeMalformed(error(thrown.message));
    }
    if (input.unreadBytes > 0) this.#processSoon();
    return input.unreadBytes === 0;
  }

  /**
   * Runs the commands that the core can, and starts the next. Returns false if it is incomplete.
   */
  #serve(holdsReplies: boolean, replyBuffer: Uint8Array | undefined): boolean {
    const input = this.#input;
    const access = this.access;
    // A script is left to `#start`, where it waits for the messages.
    if (this.#messages?.isEmpty === false) access.mode &= ~MODE.SCRIPTS;
    if ((access.mode & MODE.FORWARDS) !== 0) this.#reportInFlight();
    const outcome = input.serve(access);
    const workspace = this.host.attemptDeps.engine.current;
    const hasError =
      outcome === OUTCOME.FAILED ||
      outcome === OUTCOME.MALFORMED ||
      outcome === OUTCOME.NEEDS_LOGIN;
    const servedBytes = hasError ? workspace.word(W.ERROR_AT) : input.replyBytes;
    this.#takeServed(workspace);
    if (input.replyBytes > 0) access.work = workspace.word(W.WORK);
    const isLast = !hasError && !holdsReplies && input.unreadBytes === 0;
    const buffer = !hasError && input.unreadBytes === 0 ? replyBuffer : undefined;
    if (workspace.word(W.FORWARDED) > 0) {
      const forwarded = new ForwardedCommands(this, access.routes, workspace, servedBytes);
      if (forwarded.take(workspace)) access.onWritten();
    } else if (servedBytes > 0) this.replies.putServed(workspace, servedBytes, isLast, buffer);
    if (outcome === OUTCOME.MORE || outcome === OUTCOME.INCOMPLETE) return outcome === OUTCOME.MORE;
    if (hasError) this.#takeError(outcome, workspace, servedBytes);
    else if (outcome === OUTCOME.UNKNOWN_SLOT) access.learnSlots(input.current);
    else if (outcome === OUTCOME.AFTER_REPLIES) this.afterEarlierCommands(ignore);
    else if (
      (outcome === OUTCOME.CONFLICT || outcome === OUTCOME.CLEANED) &&
      ++this.#retries < MAX_RETRIES
    )
      return true;
    else if (outcome === OUTCOME.STATUS && workspace.word(W.STATUS) === STATUS.OUTCOME_UNKNOWN)
      this.#failPartlyStored(workspace);
    else this.#start(input.current, outcome);
    access.update();
    return true;
  }

  #takeServed(workspace: Workspace): void {
    const { writes } = this.session;
    const noted = workspace.takeWord(W.WRITTEN_SLOT);
    if (noted !== 0) writes.addSlot(noted - 1);
    if (!this.#recorder.takeServed(workspace, this.database)) return;
    this.access.onWritten();
    // The core finds no slots on a node without peers.
    if (noted === 0) writes.addSlot(ANY_SLOT);
  }

  #reportInFlight(): void {
    const workspace = this.host.attemptDeps.engine.workspaces[0] as Workspace;
    workspace.setWord(W.IN_FLIGHT, this.session.usesInFlight);
    workspace.setWord(W.FORWARD_ROOM, MAX_UNANSWERED_WHEN_FORWARDING - this.#unanswered());
  }

  /** Each key of a split command counts, because it may bring a large value. */
  #unanswered(): number {
    const { replies, session } = this;
    return replies.length + Math.max(session.callbackCount, session.keysInParts);
  }

  #takeError(outcome: number, workspace: Workspace, at: number): void {
    const bytes = workspace.outbox.slice(at, this.#input.replyBytes);
    if (outcome === OUTCOME.FAILED) {
      const lookups = { hits: workspace.word(W.HITS), misses: workspace.word(W.MISSES) };
      this.#fail(workspace, new EncodedReplies(bytes, lookups));
    } else if (outcome === OUTCOME.MALFORMED || !this.login.ensure())
      this.#closeMalformed(new EncodedReplies(bytes));
  }

  /** The command must not be repeated as a CALL. */
  #failPartlyStored(workspace: Workspace): void {
    this.access.onWritten();
    this.#input.skip();
    this.#fail(workspace, error(statusErrorText(STATUS.OUTCOME_UNKNOWN)));
  }

  #fail(workspace: Workspace, reply: Outcome): void {
    const command = this.host.commandSeries.ofRow[workspace.word(W.ROW)] as RecordedCommand;
    this.#recorder.begin(command, this.database);
    this.replies.put(this.replies.reserve(), reply);
  }

  #closeMalformed(reply: Outcome): void {
    this.#thread.count('closedMalformed');
    this.replies.put(this.replies.reserve(), reply);
    this.#isClosing = true;
  }

  #start(parsed: ParsedCommand, outcome: number): void {
    const own = parsed.command ? undefined : portCommandOf(parsed);
    if (own?.isPublish && isDirectPublish(this, parsed)) {
      this.#messages ??= new OutgoingMessages(this.session, this.replies);
      if (!this.#messages.admits('message')) return;
      this.#begin(parsed, own);
      this.#messages.add(parsed);
      return;
    }
    if (parsed.command?.group === 'scripting' && this.#messages?.admits('script') === false) return;
    // Only the core knows whether a command could overtake a part.
    if (this.session.keysInParts > 0) {
      this.afterEarlierCommands(ignore);
      return;
    }
    // The core has to check the command again, with the limits of that login.
    if (!this.login.isLoggedIn && isKeyed(parsed) && this.login.ensure()) return;
    const { ofRow } = this.host.commandSeries;
    this.#begin(parsed, own ?? (ofRow[parsed.command?.index ?? 0] as RecordedCommand));
    const { addedRequests } = this.session;
    if (isLong(parsed)) this.holdUntil(this.#startLong(parsed.copy()));
    else dispatch(this, parsed, own?.firstWord);
    if (outcome !== OUTCOME.OTHER_NODE && this.session.addedRequests !== addedRequests)
      this.access.suspend();
  }

  /** Takes a command from the input, and records it. */
  #begin(parsed: ParsedCommand, command: RecordedCommand): void {
    this.#input.skip();
    this.#recorder.begin(command, this.database);
    // A client without a login must not fill the slow log.
    if (!this.login.isLoggedIn) this.#recorder.skipTiming();
    else this.#recorder.offerKey(command, parsed, this.database);
  }

  async #startLong(parsed: ParsedCommand): Promise<void> {
    this.#argumentBytes = parsed.size;
    await dispatchLong(this, parsed);
    // A server command keeps its arguments while it waits.
    this.#argumentBytes += parsed.count * OBJECT_BYTES;
    this.session.memory?.onBuffered(this.#argumentBytes);
  }

  #isForwarding(): boolean {
    return this.redirect === undefined && this.host.hasPeers;
  }

  #canStartCommand(maxUnanswered: number): boolean {
    const { replies, session } = this;
    if (this.#isClosing || this.#holds > 0 || this.#waiting !== undefined) return false;
    if (this.blocking || this.#unanswered() >= maxUnanswered) return false;
    if (session.queuedBytes >= MAX_QUEUED_BYTES || this.#messages?.blocksInput) return false;
    const { maxBackpressureBytes } = this.#thread.limits;
    const maxBytes = this.login.isLoggedIn ? maxBackpressureBytes : MAX_HANDSHAKE_UNREAD_BYTES;
    return replies.unsentBytes < maxBytes;
  }

  #applyPolicy(): void {
    if (this.login.applyPolicy()) this.#processSoon();
  }

  #refreshLogin(): void {
    if (this.#thread.access === undefined || this.#isClosing || this.#holds > 0) return;
    const verifying = this.login.refresh();
    if (verifying !== undefined) this.holdUntil(verifying);
  }

  submit(): void {
    if (this.#isProcessing) return;
    this.#applyPolicy();
    this.session.submit();
  }

  request(request: Omit<Request, 'id'>): Promise<ResponseReader> {
    return new Promise((resolve, reject) => {
      this.session.addRequest(request, (response) => {
        if (response === undefined) return reject(new ReplyError('ERR the connection is closed'));
        resolve(response.copy());
      });
      this.submit();
    });
  }

  afterEarlierCommands(start: () => void): void {
    invariant(this.#waiting === undefined, 'at most one command waits for earlier replies');
    if (this.replies.length === 0) start();
    else this.#waiting = start;
  }

  onBlocked(): void {
    this.#isHoldBlocked = this.#holds > 0;
    this.#processSoon();
  }

  holdUntil(work: Promise<void>): void {
    this.#holds++;
    work.then(
      () => {
        if (--this.#holds === 0) this.#isHoldBlocked = false;
        this.#process();
      },
      (thrown) => this.#thread.fail(thrown),
    );
  }

  complete(sequence: number, outcome: Outcome, isPush = false): void {
    this.replies.put(sequence, outcome, isPush);
    if (this.#isProcessing) return;
    this.sendReplies(true);
    if (this.#awaitsReplies()) this.#processSoon();
  }

  /** Whether a further reply may give the next pass something to do. */
  #awaitsReplies(): boolean {
    return this.#isStalled || this.#isClosing || (this.#messages?.heldBytes ?? 0) > 0;
  }

  push(message: Reply | EncodedReplies): void {
    if (this.#isClosing) return;
    if (this.replies.unsentBytes >= maxUnreadBytes(this.#thread.limits)) this.#drop('closedSlow');
    else this.complete(this.replies.reserveForPush(), message, true);
  }

  onProgress(): void {
    const { replies } = this;
    if (replies.earlyBytes > 2 * maxUnreadBytes(this.#thread.limits)) this.#drop('closedSlow');
    else this.sendReplies(replies.length > 0);
    if (this.#awaitsReplies() || this.session.isPaused) this.#processSoon();
  }

  onFailure(id: number, status: number): boolean {
    if (this.host.kind !== 'port' || !closesConnection(this, id, status)) return false;
    this.replies.flush();
    this.#drop('closedUnavailable');
    return true;
  }

  #continue(): void {
    // Replies overtake each other all the time then, so this cannot wait for `check`.
    if (this.#isForwarding()) this.#resumeIfAllSent();
    this.session.resumeIfWritable();
    this.#process();
  }

  /** The reply that the early ones wait for may belong to a request that the pause holds back. */
  #resumeIfAllSent(): void {
    const { session, socket } = this;
    if (session.isPaused && socket.writableLength === 0) this.#thread.pipeline.resume(session);
  }

  override reset(): void {
    super.reset();
    this.#recorder.onDiscarded();
  }

  /** Notices a revoked login, and a command, reply or close that makes no progress. */
  check(): void {
    this.#refreshLogin();
    this.#resumeIfAllSent();
    this.#recorder.trim();
    if (this.#isStalled) this.#processSoon();
    const reason = this.#progress.run(this.socket, {
      sentBytes: this.replies.sentBytes,
      commands: this.#recorder.commands,
      awaitsInput: !this.#isStalled && this.#input.unreadBytes > 0,
    });
    if (reason !== undefined) this.#drop(reason);
  }

  #drop(reason: DropReason): void {
    this.#thread.count(reason);
    this.destroy();
  }

  close(): void {
    this.#isClosing = true;
    this.#processSoon();
  }

  destroy(): void {
    this.#isClosing = true;
    this.blocking?.end();
    this.blocking = undefined;
    this.#resumeTimer?.cancel();
    this.#recorder.onClosed();
    this.session.close();
    this.socket.destroy();
  }
}
