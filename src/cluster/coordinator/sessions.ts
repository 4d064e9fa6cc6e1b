/**
 * Sessions of clients on one thread: whoever has written somewhere reads its own writes here, too.
 *
 * A client that has a session carries a token: for each node that acknowledged writes of it, and
 * that node's run, a mark. The obvious way to honour it is to have each node tell all others all
 * the time how far they are, which costs every cluster something on every turn, whether there are
 * sessions or not. So a node asks instead: a mark that it does not know to have reached is one
 * question to the node that set it (`witness.ts`), and what that says stays true.
 *
 *   frame ─▶ all marks reached? ──yes──▶ on, as always
 *                │ no
 *                ▼
 *             ask, and wait for a moment ── reached ──▶ on
 *                      └─ not reached: reads go to those who set the marks, too (switchboard.ts)
 *
 * A mark of a run that is over (its node was started anew, is taken for dead, or is no member)
 * can't be reached any more. What was lost with that run is lost; reads then ask all owners that
 * live.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { mustWait } from '../../pipeline/answers.js';
import type { Party } from '../../pipeline/session.js';
import { encodeResponse, responseMessage } from '../../protocol/answer.js';
import type { ResponseReader } from '../../protocol/answerReader.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import type { RequestReader } from '../../protocol/requestReader.js';
import { type Mark, runNameOf, SessionToken } from '../../protocol/sessionToken.js';
import { STATUS } from '../../protocol/status.js';
import { OP_SESSION, OP_WITNESS, RESPONSE_HAS_VALUE } from '../../protocol/wire.js';
import type { Reach } from '../replication/reach.js';
import {
  type Question,
  readQuestion,
  readTestimony,
  witnessRequest,
  witnessResponse,
} from '../replication/witness.js';
import type { Member } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import type { Forwarder } from '../transport/forwarder.js';
import { Lookout } from './lookout.js';
import type { PartySession } from './session.js';

/** What sessions work with. */
export interface SessionsDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly timers: Timers;
  /** Delivers answers to a party. */
  readonly deliver: (party: Party, responses: Uint8Array) => void;
  /** Goes on with a frame that has waited. */
  readonly resume: (party: Party, frame: Uint8Array) => void;
  /** Bytes of frames of one party that may wait. */
  readonly maxWaitingBytes: number;
}

/** How a mark stands: reached here, not reached, or never to be reached any more. */
export type Standing = 'met' | 'open' | 'over';

interface Witness {
  readonly party: Party;
  readonly id: number;
  readonly question: Question;
  readonly untilMs: number;
}

/** So long a frame waits for marks, in milliseconds. */
const WAIT_MS = 100;
/** Runs that are over and are kept in mind. */
const RUNS_MAX = 1024;

/** One thread's; see the top of this file. */
export class Sessions {
  readonly #deps: SessionsDeps;
  /** How far this node is known to be with the runs of others. */
  readonly #reached = new Map<string, { readonly run: string; readonly turn: number }>();
  /** Runs that are known to be over, with the id before them. */
  readonly #over = new Set<string>();
  #witnesses: Witness[] = [];
  readonly #lookout: Lookout;

  constructor(deps: SessionsDeps) {
    this.#deps = deps;
    this.#lookout = new Lookout({ ...deps, look: () => this.#look() });
    deps.forwarder.onRun = (id, run) => {
      const known = this.#reached.get(id)?.run ?? run;
      if (known !== run) this.#end({ id, run: known });
    };
  }

  /** The mark that covers everything that this node has acknowledged so far. */
  get now(): Mark {
    const { reach, view } = this.#deps;
    return { id: view.self, run: reach.run, turn: reach.turn + 1 };
  }

  /** How this node stands with a mark. */
  standing(mark: Mark): Standing {
    const { id, run, turn } = mark;
    const reached = this.#reached.get(id);
    if (reached?.run === run && reached.turn >= turn) return 'met';
    if (this.#isOver(mark)) return 'over';
    return id === this.#deps.view.self ? 'met' : 'open';
  }

  /** Whether who set a mark can't be asked any more for what it had then. */
  #isOver({ id, run }: Mark): boolean {
    const { view, reach } = this.#deps;
    if (id === view.self) return run !== reach.run;
    const gone = this.#over.has(runNameOf({ id, run })) || !view.isAlive(id);
    return gone || view.memberOf(id) === undefined;
  }

  /**
   * Who has to be asked when a node answers a read of a session: those who set marks that it has
   * not reached, which of another node is not known. `lost` when one can't be asked any more.
   */
  askedBeside({ token, unmet }: PartySession, base: string): { ids: Set<string>; lost: boolean } {
    const marks = base === this.#deps.view.self ? unmet : this.#marksOf(token);
    const gone = marks.filter((mark) => this.#isOver(mark));
    const ids = marks.filter((mark) => !gone.includes(mark)).map(({ id }) => id);
    return { ids: new Set(ids), lost: gone.length > 0 };
  }

  /** The message with what its party has to know of the writes in it. */
  signed(session: PartySession, responses: Uint8Array): Uint8Array {
    if (!mustWait(responses)) return responses;
    const token = new SessionToken();
    for (const mark of session.news.marks) token.note(mark);
    session.news.clear();
    token.note(this.now);
    session.token.note(this.now);
    const writer = new FrameWriter(responses.length + 256);
    writer.data(responses);
    const response = { id: session.id, opcode: OP_SESSION, status: STATUS.OK };
    encodeResponse(writer, { ...response, flags: RESPONSE_HAS_VALUE, body: token.encode() });
    return writer.frame();
  }

  /** Keeps a frame back until this node has reached the marks; false when it may go on. */
  hold(party: Party, session: PartySession, frame: Uint8Array): boolean {
    if (session.waiting !== undefined) {
      this.#keep(party, session, session.waiting, frame);
      return true;
    }
    session.unmet = this.#unmetOf(session);
    const open = session.unmet.filter((mark) => this.standing(mark) === 'open');
    if (open.length === 0) return false;
    session.waiting = [];
    this.#keep(party, session, session.waiting, frame);
    this.#ask(open, () => this.#go(party, session));
    return true;
  }

  #unmetOf({ token }: PartySession): Mark[] {
    return this.#marksOf(token).filter((mark) => this.standing(mark) !== 'met');
  }

  /** The marks that count: that of a node's present run stands for those that are over, too. */
  #marksOf({ marks }: SessionToken): Mark[] {
    const isFollowed = (mark: Mark): boolean =>
      marks.some((other) => other !== mark && other.id === mark.id && this.#isPresent(other));
    return marks.filter((mark) => !(isFollowed(mark) && this.#isOver(mark)));
  }

  #isPresent(mark: Mark): boolean {
    const { view, reach } = this.#deps;
    const row = reach.rowOf(mark.id);
    const isMet = mark.id === view.self || (row !== undefined && reach.runOf(row) === mark.run);
    return isMet && !this.#isOver(mark);
  }

  #keep(party: Party, session: PartySession, waiting: Uint8Array[], frame: Uint8Array): void {
    session.waitingBytes += frame.length;
    if (session.waitingBytes > this.#deps.maxWaitingBytes) party.overflow();
    else waiting.push(frame.slice());
  }

  #go(party: Party, session: PartySession): void {
    const frames = session.waiting ?? [];
    session.waiting = undefined;
    session.waitingBytes = 0;
    session.unmet = this.#unmetOf(session);
    for (const frame of frames) if (party.slot >= 0) this.#deps.resume(party, frame);
  }

  /** Asks about marks; `done` is called once all have said something, or have not in time. */
  #ask(marks: readonly Mark[], done: () => void): void {
    let left = marks.length;
    for (const mark of marks) {
      const member = this.#deps.view.memberOf(mark.id);
      const settle = (response?: ResponseReader): void => {
        this.#heard(mark, response);
        if (--left === 0) done();
      };
      if (member === undefined) settle();
      else this.#put(member, mark, settle);
    }
  }

  #put(member: Member, mark: Mark | undefined, settle: (response?: ResponseReader) => void): void {
    const { forwarder, clock, reach, view } = this.#deps;
    const { number = 0 } = view.configuration ?? {};
    const question = { id: view.self, run: reach.run, mark, number };
    const untilMs = clock.monotonicMs() + WAIT_MS;
    forwarder.ask(member, witnessRequest(question, WAIT_MS), untilMs, settle);
  }

  #heard(mark: Mark, response: ResponseReader | undefined): void {
    const { reach } = this.#deps;
    if (response?.status === STATUS.NOT_FOUND) this.#end(mark);
    const testimony = response && readTestimony(response);
    const row = reach.rowOf(mark.id);
    if (testimony === undefined || row === undefined) return;
    // What was given up telling this node, or lost with an earlier run, comes by repair first.
    if (!reach.isWhole(row, mark.run, testimony.generation)) reach.want(row);
    else this.#reached.set(mark.id, { run: mark.run, turn: testimony.attained });
  }

  #end(mark: Pick<Mark, 'id' | 'run'>): void {
    const [oldest] = this.#over;
    if (this.#over.size >= RUNS_MAX && oldest !== undefined) this.#over.delete(oldest);
    this.#over.add(runNameOf(mark));
  }

  /** Learns which mark covers what a node has just done; nothing when that can't be learned. */
  learn(member: Member, done: (mark: Mark | undefined) => void): void {
    this.#put(member, undefined, (response) => done(response && readTestimony(response)?.now));
  }

  /** Another node asks whether it has reached a mark of this one. */
  witness(party: Party, reader: RequestReader, frame: Uint8Array): void {
    const { clock, reach } = this.#deps;
    const { id, deadlineMs } = reader;
    const question = party.isPeer ? readQuestion(reader, frame) : undefined;
    if (question === undefined) {
      this.#refuse(party, id, party.isPeer ? STATUS.BAD_REQUEST : STATUS.FORBIDDEN);
      return;
    }
    const untilMs = clock.monotonicMs() + deadlineMs;
    this.#witnesses.push({ party, id, question, untilMs });
    reach.nudge();
    this.#lookout.begin();
  }

  #refuse(party: Party, id: number, status: number): void {
    this.#deps.deliver(party, responseMessage({ id, opcode: OP_WITNESS, status }));
  }

  /** Answers whom there is something to say to; whether others still wait. */
  #look(): boolean {
    const nowMs = this.#deps.clock.monotonicMs();
    this.#witnesses = this.#witnesses.filter((witness) => !this.#tell(witness, nowMs));
    return this.#witnesses.length > 0;
  }

  /** Answers if there is something to say by now. */
  #tell({ party, id, question, untilMs }: Witness, nowMs: number): boolean {
    const { reach } = this.#deps;
    const { mark, run } = question;
    if (party.slot < 0) return true;
    if (mark !== undefined && mark.run !== reach.run) {
      this.#refuse(party, id, STATUS.NOT_FOUND);
      return true;
    }
    if (mark !== undefined && question.number < (this.#deps.view.configuration?.number ?? 0)) {
      this.#refuse(party, id, STATUS.UNAVAILABLE);
      return true;
    }
    const row = reach.rowOf(question.id);
    const attained = row === undefined ? -1 : reach.attained(row);
    const known = row !== undefined && reach.runOf(row) === run;
    if (mark !== undefined && !(known && attained >= mark.turn)) {
      if (nowMs < untilMs) return false;
      this.#refuse(party, id, STATUS.TIMEOUT);
      return true;
    }
    // Read behind `attained`: what was given up before that was attained has to show.
    const generation = known ? reach.generation(row) : -1;
    const response = witnessResponse(id, { generation, attained, now: this.now });
    this.#deps.deliver(party, responseMessage(response));
    return true;
  }

  /** Waits for nothing any more. */
  stop(): void {
    this.#lookout.stop();
  }
}
