/**
 * The pipeline service that sends a thread's connections their changes. A watcher is only a
 * position in the change ring: one that does not read is not sent more, and gets a reset if its
 * position has been overwritten by the time that it does.
 */

import { createHash } from 'node:crypto';
import { SharedPool } from '../../base/sharedPool.js';
import type { Timer, Timers } from '../../base/timers.js';
import { MAX_TABLE_BYTES } from '../../config/processBudget.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Service } from '../../pipeline/stages/services.js';
import { CHANGE_HEADER_BYTES, CHANGE_RESET } from '../../protocol/changes.js';
import { COMMANDS, commandOf } from '../../protocol/commands.js';
import { type ConsistencyLevel, encodeLevel } from '../../protocol/consistencyLevel.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { responseMessage } from '../../protocol/response.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_EXACT,
  FLAG_VERSION,
  OP_CHANGES,
  OP_GET,
  OP_SYNC_CHANGES,
  OP_UNWATCH,
  OP_WATCH,
  RESPONSE_CURSOR,
  RESPONSE_VERSION,
} from '../../protocol/wire.js';
import { ClientPrincipal, poolUserOf, readableKeys } from '../../security/clientPrincipal.js';
import type { KeyScope } from '../../security/roles.js';
import { BLOCK_BYTES, type ChangeRing, type Span } from './changeRing.js';
import { WatchFilter } from './watchFilter.js';

export interface WatchServiceDeps {
  readonly ring: ChangeRing;
  readonly tableBytes?: number | undefined;
  readonly timers: Timers;
  readonly defaultLevel: () => ConsistencyLevel;
  /** Fails the thread. */
  readonly onFailure: (error: unknown) => void;
}

interface Stream {
  readonly session: Session;
  readonly requestId: number;
  /** It starts when this ticket is complete, since the node is then recording. */
  readonly ticket: number;
  isStarted: boolean;
  /** Undefined if it has not started and does not resume. */
  id: bigint | undefined;
  position: number;
  /** A SYNC_CHANGES. Once its ticket is complete, it waits for the stream to reach `head`. */
  sync: { readonly requestId: number; readonly ticket: number; head?: number } | undefined;
}

/** A connection with more unread output gets no further changes. */
export const MAX_UNREAD_BYTES = 256 * 1024;
/** In one round, no further stream of a user is served after this much work. */
const ROUND_WORK = 10_000;
/** When to look again at a connection that was not reading. */
const BLOCKED_MS = 10;
/** The interval of the tickets that keep the node recording. It also applies reloaded roles. */
const TICKET_MS = 1000;
const POSITION_FLAGS = FLAG_VERSION | FLAG_CURSOR;
const RESET = new Uint8Array(CHANGE_HEADER_BYTES).fill(CHANGE_RESET, 0, 1);
const READ_COMMANDS = COMMANDS.filter(({ opcode }) => opcode === OP_WATCH || opcode === OP_CHANGES);
const GET_COMMANDS = COMMANDS.filter(({ opcode }) => opcode === OP_GET);

export class WatchService implements Service {
  readonly opcodes = [OP_WATCH, OP_UNWATCH, OP_CHANGES, OP_SYNC_CHANGES];
  readonly #deps: WatchServiceDeps;
  readonly #filters = new Map<Session, WatchFilter>();
  readonly #streams = new Map<Session, Stream>();
  readonly #pool: SharedPool;
  #ticketTimer: Timer | undefined;
  #retryTimer: Timer | undefined;
  #isListening = false;

  constructor(deps: WatchServiceDeps) {
    this.#deps = deps;
    this.#pool = new SharedPool(deps.tableBytes ?? MAX_TABLE_BYTES);
  }

  handle(session: Session, request: RequestReader): void {
    // Sending an earlier response may have closed it, and it must not be registered afterwards.
    if (!session.isOpen) return;
    const { id, opcode } = request;
    let status: number | undefined = request.validate(commandOf(opcode));
    if (status === STATUS.OK) {
      if (opcode === OP_CHANGES) status = this.#open(session, request);
      else if (opcode === OP_SYNC_CHANGES) status = this.#sync(session, id);
      else status = this.#changeFilter(session, request);
    }
    if (status !== undefined) session.respond({ id, opcode, status });
  }

  close(session: Session): void {
    this.#filters.get(session)?.close();
    this.#filters.delete(session);
    this.#endStream(session);
  }

  #endStream(session: Session): void {
    if (!this.#streams.delete(session) || this.#streams.size > 0) return;
    this.#ticketTimer?.cancel();
    // Ends the wait, which would keep this service in memory.
    this.#deps.ring.readerWakeups.notify();
  }

  #changeFilter(session: Session, request: RequestReader): number {
    const filter =
      this.#filters.get(session) ?? new WatchFilter(this.#pool, poolUserOf(session.principal));
    this.#filters.set(session, filter);
    const isExact = (request.flags & FLAG_EXACT) !== 0;
    if (request.opcode === OP_UNWATCH) filter.remove(request.key(), isExact);
    else if (!filter.add(request.key(), isExact)) return STATUS.NO_SPACE;
    return STATUS.OK;
  }

  #open(session: Session, request: RequestReader): number | undefined {
    const { ring, timers } = this.#deps;
    const resumes = request.flags === POSITION_FLAGS;
    if (this.#streams.has(session) || (request.flags !== 0 && !resumes)) return STATUS.BAD_REQUEST;
    if (this.#streams.size === 0)
      this.#ticketTimer = timers.every(TICKET_MS, () => ring.takeTicket()).unref();
    this.#listen();
    this.#streams.set(session, {
      session,
      requestId: request.id,
      ticket: ring.takeTicket(),
      isStarted: false,
      id: resumes ? request.field(FLAG_VERSION) : undefined,
      position: resumes ? Number(request.field(FLAG_CURSOR)) : 0,
      sync: undefined,
    });
    return undefined;
  }

  #sync(session: Session, requestId: number): number | undefined {
    const stream = this.#streams.get(session);
    if (stream === undefined) return STATUS.BAD_REQUEST;
    if (stream.sync !== undefined) return STATUS.BUSY;
    stream.sync = { requestId, ticket: this.#deps.ring.takeTicket() };
    return undefined;
  }

  #listen(): void {
    if (this.#isListening) return;
    this.#isListening = true;
    const { readerWakeups } = this.#deps.ring;
    readerWakeups.waitAsync(readerWakeups.value, () => {
      this.#isListening = false;
      if (this.#streams.size === 0) return;
      this.#listen();
      this.#sendOrFail();
    });
  }

  readonly #sendOrFail = (): void => {
    try {
      this.#sendAll();
    } catch (error) {
      this.#deps.onFailure(error);
    }
  };

  /**
   * Sends each stream one block at most, so that a backlog does not delay requests. The streams of
   * a user with many filters take turns, and may fall behind.
   */
  #sendAll(): void {
    const { ring, timers } = this.#deps;
    // Most streams are at the same position.
    let last: { position: number; span: Span | undefined } | undefined;
    const read = (position: number): Span | undefined => {
      if (last?.position !== position) last = { position, span: ring.read(position) };
      return last.span;
    };
    let retryMs = Number.POSITIVE_INFINITY;
    const work = new Map<string | null, number>();
    const served: Stream[] = [];
    let hasSkipped = false;
    for (const stream of this.#streams.values()) {
      const { session } = stream;
      if (session.isRevoked || !(stream.isStarted || ring.isComplete(stream.ticket))) continue;
      if (!isAllowed(session, READ_COMMANDS)) this.#forbid(stream);
      else if (session.memoryBytes > MAX_UNREAD_BYTES) retryMs = Math.min(retryMs, BLOCKED_MS);
      else {
        const user = poolUserOf(session.principal);
        const used = work.get(user) ?? 0;
        hasSkipped ||= used >= ROUND_WORK;
        if (used >= ROUND_WORK) continue;
        work.set(user, used + this.#costOf(stream));
        served.push(stream);
        if (this.#advance(stream, read)) retryMs = 0;
      }
    }
    if (hasSkipped) {
      retryMs = 0;
      for (const stream of served)
        if (this.#streams.delete(stream.session)) this.#streams.set(stream.session, stream);
    }
    this.#retryTimer?.cancel();
    if (Number.isFinite(retryMs))
      this.#retryTimer = timers.after(retryMs, this.#sendOrFail).unref();
  }

  #costOf({ session, id, position }: Stream): number {
    if (id === undefined) return 0;
    const changeBytes = Math.min(BLOCK_BYTES, Math.max(0, this.#deps.ring.head - position));
    return this.#filters.get(session)?.costOf(changeBytes) ?? 0;
  }

  #forbid({ session, requestId, sync }: Stream): void {
    const status = STATUS.FORBIDDEN;
    this.#endStream(session);
    const responses = [responseMessage({ id: requestId, opcode: OP_CHANGES, status })];
    if (sync !== undefined)
      responses.push(responseMessage({ id: sync.requestId, opcode: OP_SYNC_CHANGES, status }));
    session.send(Buffer.concat(responses));
  }

  /** Returns true if the stream is still behind. */
  #advance(stream: Stream, read: (position: number) => Span | undefined): boolean {
    const { ring } = this.#deps;
    const { session, sync, isStarted } = stream;
    if (sync !== undefined && ring.isComplete(sync.ticket)) sync.head ??= ring.head;
    const scope = readableKeys(session.principal);
    // With other roles the client has missed changes, or must forget keys, so the id differs too.
    const id = ring.id ^ fingerprintOf(scope) ^ (isAllowed(session, GET_COMMANDS) ? 0n : 1n);
    const continues = stream.id === id && (isStarted || ring.isValid(stream.position));
    const span = continues ? read(stream.position) : undefined;
    let parts: Uint8Array[] = stream.id === undefined ? [] : [RESET];
    if (span !== undefined) parts = this.#filters.get(session)?.select(span.changes, scope) ?? [];
    stream.id = id;
    stream.position = span?.end ?? ring.head;
    stream.isStarted = true;
    if (parts.length > 0 || !isStarted) send(stream, OP_CHANGES, stream.requestId, parts);
    if (sync?.head !== undefined && stream.position >= sync.head) {
      stream.sync = undefined;
      // A near cache may answer reads that name no level only while the default is `one`.
      const level = this.#deps.defaultLevel();
      send(stream, OP_SYNC_CHANGES, sync.requestId, [], level === 'one' ? 0 : encodeLevel(level));
    }
    return stream.position < ring.head;
  }
}

function send(stream: Stream, opcode: number, id: number, parts: Uint8Array[], encoding = 0): void {
  if (!stream.session.isOpen) return;
  const flags = RESPONSE_VERSION | RESPONSE_CURSOR;
  const position = { version: stream.id ?? 0n, cursor: BigInt(stream.position) };
  const body = parts.length === 1 ? (parts[0] as Uint8Array) : Buffer.concat(parts);
  const header = { id, opcode, status: STATUS.OK, flags, encoding };
  stream.session.respond({ ...header, ...position, body });
}

/** The roles or the firewall may have been reloaded since the stream was opened. */
function isAllowed({ principal }: Session, commands: typeof COMMANDS): boolean {
  if (!(principal instanceof ClientPrincipal)) return true;
  return commands.every((command) => !principal.privileges.checkOperation(command));
}

const fingerprints = new WeakMap<KeyScope, bigint>();

function fingerprintOf(scope: KeyScope): bigint {
  let fingerprint = fingerprints.get(scope);
  if (fingerprint === undefined) {
    const text = JSON.stringify([...scope.prefixes].sort());
    fingerprint = createHash('sha256').update(text).digest().readBigUInt64LE();
    fingerprints.set(scope, fingerprint);
  }
  return fingerprint;
}
