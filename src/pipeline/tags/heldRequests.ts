/**
 * Holds the requests that depend on a tagged entry until its tags are judged, for the core's
 * `assembly/commands/tagCheck.ts`. The session's later requests for that key wait behind them, and
 * all others pass. Pausing the session instead could deadlock two nodes, because the reads of tags
 * use the same links as the forwarded requests that wait for them.
 *
 * The requests of a key run in rounds:
 *
 *   waiting ── the tags are judged ──▶ running ── all have responses ──▶ next round, or the end
 *      ▲                                  │
 *      └─ one meets tags that have no verdict: it and the rest of its round ─┘
 *
 * A verdict applies only to requests that had arrived before it was asked for, so none misses an
 * earlier invalidation. It is about tokens, not about a version, so writes of the key with the same
 * tags do not starve a reader.
 */
import type { Clock } from '../../base/clock.js';
import { databaseOf } from '../../base/databases.js';
import { invariant } from '../../base/invariant.js';
import { mapKeyOf } from '../../base/mapKey.js';
import { withoutCharge } from '../../base/workBudget.js';
import { u16At, u32At } from '../../protocol/bytes.js';
import { firstRequest, type RequestReader, valueOffsetOf } from '../../protocol/requestReader.js';
import { FIRST_ERROR } from '../../protocol/status.js';
import { decodeTaggedEntry, type TaggedEntry } from '../../protocol/taggedEntry.js';
import { ttlOfWrite } from '../../protocol/tagKeys.js';
import * as wire from '../../protocol/wire.js';
import { type TagHost, TURN, VERDICT } from '../../store/core.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import { copyOfShared } from '../../store/sharedMemoryCopy.js';
import { hasFeature } from '../../topology/versions.js';
import type { ClusterView } from '../../topology/view.js';
import type { QueuedFrame } from '../sessions/frameQueue.js';
import type { Session } from '../sessions/session.js';
import type { TagJudge } from './tagJudge.js';

export interface HeldRequestsDeps {
  readonly lane: StoreLane;
  readonly clock: Clock;
  readonly sessions: readonly (Session | undefined)[];
  readonly maxPipelinedBytes: number;
  readonly tags: {
    readonly judge: Pick<TagJudge, 'judge'>;
    readonly view: Pick<ClusterView, 'topology'>;
    /** See `Router.routeGeneration` and `Pipeline.reroute`. */
    readonly routes: {
      generation(): number | undefined;
      refresh(): void;
      reroute(session: Session): void;
    };
  };
  /** Makes the executor run. */
  readonly wake: () => void;
  readonly onFailure: (error: unknown) => void;
}

interface HeldRequest extends QueuedFrame {
  /** Grows with the order in which the thread's requests were first held. */
  readonly serial: number;
}

/** The held requests of one session for one key. */
interface Hold {
  readonly owner: SessionHolds;
  readonly name: string;
  /** Its bit in the core's `heldKeys`. */
  readonly bit: number;
  state: 'due' | 'judging' | 'running';
  waiting: HeldRequest[];
  /** The rest of the current round, by request id. */
  readonly running: Map<number, HeldRequest>;
  /** The requests of the current round that have come back. */
  repeated: HeldRequest[];
  /** The header of the entry that the next round needs judged. */
  question: Buffer | undefined;
  answer: { readonly header: Buffer; readonly verdict: number } | undefined;
}

interface SessionHolds {
  readonly session: Session;
  readonly byKey: Map<string, Hold>;
  readonly byRunningId: Map<number, Hold>;
  routeGeneration: number | undefined;
}

/** The limits of a round, which is one frame. They bound the work of repeating it. */
const ROUND_REQUESTS = 256;
const ROUND_BYTES = 32 * 1024;

export class HeldRequests {
  nextSerial = 0;
  readonly #deps: HeldRequestsDeps;
  readonly #sessions = new Map<Session, SessionHolds>();
  /** The number of holds for each bit of the core's `heldKeys`. */
  readonly #counts = new Int32Array(64);
  #heldKeys = 0n;
  #due: Hold[] = [];
  #released: (QueuedFrame & { readonly session: Session })[] = [];
  /** The bytes that sessions have added, whose limits are checked once the core has returned. */
  readonly #grown = new Map<Session, number>();
  /** Others use the lane too, with connection numbers of their own. */
  #isExecuting = false;
  #isBarred = false;

  constructor(deps: HeldRequestsDeps) {
    this.#deps = deps;
    for (const lane of deps.lane.arenaLanes) lane.core.tags = this.#hostFor(lane);
  }

  get idle(): boolean {
    return this.#sessions.size === 0;
  }

  get hasReleased(): boolean {
    return this.#released.length > 0;
  }

  /** The frames that are to run now. */
  takeReleased(): readonly (QueuedFrame & { readonly session: Session })[] {
    return this.#released.splice(0);
  }

  beginExecution(): void {
    this.#isExecuting = true;
    this.#isBarred = false;
  }

  /** Returns whether the core has stopped at a scan or a clear, which others have to overtake. */
  endExecution(): boolean {
    this.#isExecuting = false;
    return this.#isBarred;
  }

  #hostFor({ memory }: Lane): TagHost {
    const { sessions } = this.#deps;
    const requestAt = (at: number) => memory.subarray(at, at + u32At(memory, at));
    return {
      judgeRequest: (connection, at, bit, arrivalMs, headerAt, headerBytes) => {
        if (!this.#isExecuting) return VERDICT.NONE;
        const session = sessions[connection];
        // The request of a closed session is dropped, like those in its queue.
        if (session === undefined) return VERDICT.PENDING;
        const header = copyOfShared(memory, headerAt >>> 0, (headerAt >>> 0) + headerBytes);
        return this.#judge(session, requestAt(at >>> 0), header, bit, this.#fullTime(arrivalMs));
      },
      takeTurn: (connection, at, arrivalMs) => {
        const session = this.#isExecuting ? sessions[connection] : undefined;
        if (!session?.execution.awaitingTagsBytes) return TURN.NOW;
        return this.#takeTurn(session, requestAt(at >>> 0), this.#fullTime(arrivalMs));
      },
    };
  }

  /** The core keeps only the low 32 bits of a Unix time. */
  #fullTime(lowMs: number): number {
    const nowMs = this.#deps.clock.nowMs();
    return nowMs - ((nowMs - lowMs) | 0);
  }

  #judge(session: Session, request: Uint8Array, header: Buffer, bit: number, arrivalMs: number) {
    if (!this.#judgesFor(session, request)) return VERDICT.NONE;
    const name = keyNameOf(request);
    const hold = this.#sessions.get(session)?.byKey.get(name) ?? this.#open(session, name, bit);
    if (hold.answer?.header.equals(header)) {
      const { verdict } = hold.answer;
      return verdict >= FIRST_ERROR && isBlindDelete(request) ? VERDICT.VALID : verdict;
    }
    hold.question = header;
    this.#hold(hold, request, arrivalMs);
    return VERDICT.PENDING;
  }

  /** See `Session.mayHaveNearCache`. A node of an earlier release would pass the value on. */
  #judgesFor(session: Session, request: Uint8Array): boolean {
    if (session.principal.kind === 'node') return false;
    const isGet = request[wire.REQUEST_OPCODE_AT] === wire.OP_GET;
    const flags =
      u16At(request, wire.REQUEST_FLAGS_AT) & (wire.FLAG_WITH_META | wire.FLAG_NO_VALUE);
    if (!isGet || flags !== wire.FLAG_WITH_META) return true;
    const { topology } = this.#deps.tags.view;
    if (!session.isPeer) return !session.mayHaveNearCache;
    return topology !== undefined && hasFeature(topology, 'forwardedTaggedReads');
  }

  #takeTurn(session: Session, request: Uint8Array, arrivalMs: number): number {
    const opcode = request[wire.REQUEST_OPCODE_AT];
    if (opcode === wire.OP_SCAN || opcode === wire.OP_CLEAR) {
      if (session.isPeer) return TURN.NOW;
      this.#isBarred = true;
      return TURN.LATER;
    }
    const hold = this.#sessions.get(session)?.byKey.get(keyNameOf(request));
    if (hold === undefined) return TURN.NOW;
    if (hold.running.has(u32At(request, wire.ID_AT)) && hold.repeated.length === 0) return TURN.NOW;
    this.#hold(hold, request, arrivalMs);
    return TURN.HELD;
  }

  #open(session: Session, name: string, bit: number): Hold {
    const owner = this.#sessions.get(session) ?? {
      session,
      byKey: new Map(),
      byRunningId: new Map(),
      routeGeneration: this.#deps.tags.routes.generation(),
    };
    const hold: Hold = {
      owner,
      name,
      bit,
      state: 'due',
      waiting: [],
      running: new Map(),
      repeated: [],
      question: undefined,
      answer: undefined,
    };
    this.#sessions.set(session, owner);
    owner.byKey.set(name, hold);
    this.#due.push(hold);
    this.#count(bit, 1);
    return hold;
  }

  #count(bit: number, change: number): void {
    const before = this.#counts[bit] as number;
    this.#counts[bit] = before + change;
    if (before !== 0 && before + change !== 0) return;
    this.#heldKeys ^= 1n << BigInt(bit);
    for (const { core } of this.#deps.lane.arenaLanes) core.functions.setHeldKeys(this.#heldKeys);
  }

  #hold(hold: Hold, request: Uint8Array, arrivalMs: number): void {
    const bytes = copyOfShared(request);
    const earlier = this.#endRun(hold, u32At(bytes, wire.ID_AT));
    if (earlier === undefined) hold.waiting.push({ bytes, arrivalMs, serial: this.nextSerial++ });
    else hold.repeated.push({ ...earlier, bytes });
    const { session } = hold.owner;
    session.execution.awaitingTagsBytes += bytes.length;
    const isAlone = session.execution.awaitingTagsBytes === bytes.length;
    if (!isAlone) this.#grown.set(session, (this.#grown.get(session) ?? 0) + bytes.length);
  }

  /** Takes a request out of the current round, if it is there. */
  #endRun(hold: Hold, id: number): HeldRequest | undefined {
    const request = hold.running.get(id);
    if (request === undefined) return undefined;
    hold.running.delete(id);
    hold.owner.byRunningId.delete(id);
    hold.owner.session.execution.awaitingTagsBytes -= request.bytes.length;
    if (hold.running.size === 0) {
      hold.state = 'due';
      hold.answer = undefined;
      this.#due.push(hold);
    }
    return request;
  }

  /** A response may also come from the disk tier, or from another node after `reroute`. */
  onResponses(session: Session, responses: Uint8Array): void {
    const byRunningId = this.#sessions.get(session)?.byRunningId;
    for (let at = 0; byRunningId?.size && at < responses.length; at += u32At(responses, at)) {
      const id = u32At(responses, at + wire.ID_AT);
      const hold = byRunningId.get(id);
      if (hold !== undefined) this.#endRun(hold, id);
    }
    this.advance();
  }

  /** Begins the rounds that are due. The core must not be running. */
  advance(): void {
    if (this.#due.length > 0) for (const hold of this.#due.splice(0)) this.#beginRound(hold);
    if (this.#grown.size === 0) return;
    const grown = [...this.#grown];
    this.#grown.clear();
    for (const [session, bytes] of grown) {
      if (session.execution.awaitingTagsBytes > this.#deps.maxPipelinedBytes) session.overflow();
      else session.memory?.onBuffered(bytes);
    }
  }

  #beginRound(hold: Hold): void {
    invariant(hold.state === 'due', 'a round begins when the one before has ended');
    const { question: header, owner } = hold;
    if (owner.byKey.get(hold.name) !== hold) return;
    hold.waiting.unshift(...hold.repeated.splice(0));
    hold.question = undefined;
    hold.state = 'judging';
    const round = hold.waiting.slice(0, ROUND_REQUESTS);
    const lastSerial = round.at(-1)?.serial ?? -1;
    if (header === undefined) {
      this.#release(hold, lastSerial);
      return;
    }
    const onVerdict = (verdict: number): void => {
      hold.answer = { header, verdict };
      this.#followRoutes(owner);
      this.#release(hold, lastSerial);
    };
    this.#ask(header, round).then(onVerdict).catch(this.#deps.onFailure);
  }

  #ask(header: Buffer, round: readonly HeldRequest[]): Promise<number> {
    const requests = round.map(({ bytes }) => firstRequest(bytes));
    const options = {
      database: databaseOf((requests[0] as RequestReader).key()),
      level: Math.max(...requests.map(({ level }) => Math.min(level, wire.LEVEL_ALL))),
      isDelete: round.every(({ bytes }) => isBlindDelete(bytes)),
    };
    const ttls = requests
      .filter(({ opcode }) => opcode === wire.OP_TOUCH)
      .map((it) => {
        const ttlMs = Number(it.field(wire.FLAG_TTL) ?? 0);
        const expiryMs = Number(it.field(wire.FLAG_EXPIRY) ?? 0);
        return ttlOfWrite({ flags: it.flags, ttlMs, expiryMs }, this.#deps.clock.nowMs());
      });
    // The core has checked the header.
    const { tags } = decodeTaggedEntry(header) as TaggedEntry;
    return this.#deps.tags.judge.judge(tags, options, ttls.length ? Math.max(...ttls) : undefined);
  }

  /** The key may have got another master during the wait. */
  #followRoutes(owner: SessionHolds): void {
    const { routes } = this.#deps.tags;
    routes.refresh();
    if (owner.routeGeneration === routes.generation() || !owner.session.isOpen) return;
    owner.routeGeneration = routes.generation();
    routes.reroute(owner.session);
  }

  #release(hold: Hold, lastSerial: number): void {
    const { owner, running, waiting } = hold;
    if (owner.byKey.get(hold.name) !== hold) return;
    let size = 0;
    for (const request of waiting) {
      const id = u32At(request.bytes, wire.ID_AT);
      size += request.bytes.length;
      const fits = running.size === 0 || (size <= ROUND_BYTES && !running.has(id));
      if (request.serial > lastSerial || !fits) break;
      running.set(id, request);
      owner.byRunningId.set(id, hold);
    }
    const round = waiting.splice(0, running.size);
    hold.state = round.length > 0 ? 'running' : 'due';
    if (round[0] !== undefined) {
      const bytes = Buffer.concat(round.map((it) => it.bytes));
      this.#released.push({ session: owner.session, bytes, arrivalMs: round[0].arrivalMs });
    } else if (waiting.length === 0) this.#end(hold);
    else {
      hold.answer = undefined;
      this.#beginRound(hold);
    }
    this.#deps.wake();
  }

  #end({ owner, name, bit }: Hold): void {
    owner.byKey.delete(name);
    if (owner.byKey.size === 0) this.#sessions.delete(owner.session);
    this.#count(bit, -1);
  }

  /** Whether a request of the session with a lower serial number has no response yet. */
  hasBefore(session: Session, serial: number): boolean {
    if (session.execution.awaitingTagsBytes === 0) return false;
    for (const { repeated, running, waiting } of this.#sessions.get(session)?.byKey.values() ??
      []) {
      const first = repeated[0] ?? running.values().next().value ?? waiting[0];
      if (first !== undefined && first.serial < serial) return true;
    }
    return false;
  }

  /** Passes the session's waiting requests through `route`, and keeps those that it returns. */
  reroute(session: Session, route: (frame: Uint8Array) => Uint8Array | undefined): void {
    for (const hold of [...(this.#sessions.get(session)?.byKey.values() ?? [])]) {
      if (hold.state !== 'judging') continue;
      hold.waiting = hold.waiting.filter(({ bytes }) => {
        if (route(bytes) !== undefined) return true;
        if (session.isOpen) session.execution.awaitingTagsBytes -= bytes.length;
        return false;
      });
      if (hold.waiting.length === 0 && session.isOpen) this.#end(hold);
    }
  }

  close(session: Session): void {
    for (const hold of [...(this.#sessions.get(session)?.byKey.values() ?? [])]) this.#end(hold);
    session.execution.awaitingTagsBytes = 0;
  }
}

function isBlindDelete(request: Uint8Array): boolean {
  const flags = u16At(request, wire.REQUEST_FLAGS_AT) & ~wire.FLAG_WITH_META;
  return request[wire.REQUEST_OPCODE_AT] === wire.OP_DELETE && flags === 0;
}

function keyNameOf(request: Uint8Array): string {
  const end = valueOffsetOf(request, 0);
  const key = copyOfShared(request, end - u16At(request, wire.REQUEST_KEY_LENGTH_AT), end);
  return withoutCharge(() => mapKeyOf(key));
}
