/**
 * Where requests of clients are carried out that are not simply carried out here. A node that does
 * not own a key passes the request on to an owner; what depends on what is there (counters,
 * conditions) goes to the first owner that lives, so that one node decides; a change with a level
 * is claimed (`claims.ts`); a read with one asks several owners (`manyRead.ts`).
 *
 *   frame ─▶ all for here? ──yes──▶ the lane
 *              │ no
 *              ├─ for here ─▶ the lane
 *              ├─ for others ─▶ forwarder ─▶ answer under the client's id
 *              ├─ of a session that has seen more than this node ─▶ `sessions.ts`
 *              └─ too few owners ─▶ UNAVAILABLE
 *
 * Requests of other nodes are always for here: whoever passes one on has chosen this node, and two
 * nodes that know different configurations must not play ball with it. Without other members a
 * frame costs one comparison.
 */
import type { Clock } from '../../base/clock.js';
import type { Timers } from '../../base/timers.js';
import { Allowance } from '../../pipeline/allowance.js';
import { Inquirer, type Settle } from '../../pipeline/localClient.js';
import type { Party } from '../../pipeline/session.js';
import { responseMessage } from '../../protocol/answer.js';
import type { ResponseReader } from '../../protocol/answerReader.js';
import { dependsOnPresent, isRouted, responseUnder } from '../../protocol/commands.js';
import { LEVELS, type Level } from '../../protocol/levels.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_PEEK, FLAG_VERSION, ID_AT, OP_GET, OP_WITNESS } from '../../protocol/wire.js';
import type { HeatWriter } from '../rebalance/heat.js';
import type { Reach } from '../replication/reach.js';
import { isReached, type Owners } from '../replication/tally.js';
import { type Member, membersOf } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import type { Forwarder } from '../transport/forwarder.js';
import { alikeWay } from './alikeWay.js';
import type { Detour } from './claims.js';
import { dealtByClock } from './clockHandler.js';
import { tooEarly } from './early.js';
import { Fences, isFenced } from './fences.js';
import { isForHere } from './forHere.js';
import { askInTurn } from './inTurn.js';
import { countedIn, LEVELLED, ledWay } from './ledWay.js';
import type { ManyAsked } from './manyRead.js';
import { canBeAsked, type OwnersReadDeps, readFromOwners } from './ownersRead.js';
import { Sessions } from './sessions.js';
import { spread } from './spread.js';

/** What a switchboard works with. */
export interface SwitchboardDeps {
  readonly view: ClusterView;
  readonly reach: Reach;
  readonly forwarder: Forwarder;
  readonly clock: Clock;
  readonly timers: Timers;
  /** What requests of clients are noted with, where keys are divided into ranges. */
  readonly heat?: HeatWriter | undefined;
  /** Bytes of waiting requests that one party may have. */
  readonly maxWaitingBytes: number;
  /** Grants of the node itself when it does what a peer would. */
  readonly grants: number;
  readonly join: (party: Party) => void;
  /** Takes a frame of a party to be executed here. */
  readonly submit: (party: Party, frame: Uint8Array) => void;
  /** Delivers answers to a party. */
  readonly deliver: (party: Party, responses: Uint8Array) => void;
}

/** How long a request is tried whose client has set no deadline. */
const PATIENCE_MS = 5000;
/** A read that an owner has not answered for so long is asked of the next one, too. */
const HEDGE_MS = 250;

interface Asked {
  readonly party: Party;
  readonly id: number;
  readonly opcode: number;
  readonly flags: number;
  readonly key: Uint8Array;
  readonly level: Level;
  readonly bytes: Uint8Array;
  readonly untilMs: number;
}

type Asking = Pick<ManyAsked, 'groups' | 'required'>;

/** One thread's; see the top of this file. */
export class Switchboard {
  readonly #deps: SwitchboardDeps;
  readonly #readParts: OwnersReadDeps;
  readonly #inquirer: Inquirer;
  /** What clients have to see of their own writes. */
  readonly sessions: Sessions;
  readonly #fences: Fences;
  readonly #unlisten: () => void;
  /** It is known who the members are. */
  #knows = false;
  /** There are other members. */
  #many = false;
  /** Requests are noted; under slots they are not. */
  #heat: HeatWriter | undefined;
  /** Each key is this node's, among others'. */
  #ownsAll = false;

  constructor(deps: SwitchboardDeps) {
    this.#deps = deps;
    this.#readParts = { ...deps, inquire: this.inquire.bind(this) };
    this.#inquirer = new Inquirer(deps.grants);
    deps.join(this.#inquirer);
    const resume = (party: Party, frame: Uint8Array): void => {
      const rest = this.#take(party, frame);
      if (rest !== undefined) deps.submit(party, rest);
    };
    this.sessions = new Sessions({ ...deps, resume });
    this.#fences = new Fences(deps);
    this.#unlisten = deps.view.onConfiguration(() => this.#arrange());
    this.#arrange();
  }

  #arrange(): void {
    const { view, forwarder, heat } = this.#deps;
    const { placement, leaving, selfIndex } = view;
    this.#heat = view.configuration?.partitioner === 'range' ? heat : undefined;
    const members = placement?.members ?? [];
    this.#knows = placement !== undefined;
    this.#many = members.length > 1 || leaving !== undefined;
    const owners = members.filter(({ weight }) => weight > 0).length;
    const isOwner = (members[selfIndex]?.weight ?? 0) > 0;
    this.#ownsAll = isOwner && leaving === undefined && placement?.copies === owners;
    const others = membersOf(view.configuration).filter(({ id }) => id !== view.self);
    forwarder.keep(new Set(others.map(({ id }) => id)));
    for (const member of others) forwarder.reaches(member);
  }

  /** Takes a client's frame; what of it is to be executed here, perhaps nothing. */
  admit(party: Party, frame: Uint8Array): Uint8Array | undefined {
    if (party.isPeer && isFenced(frame)) {
      const rest = this.#fences.pass(party, frame);
      if (rest === undefined || !this.#many) return rest;
      return this.#deps.view.isLed ? this.#sort(party, rest, true) : this.#take(party, rest);
    }
    const { reach, deliver } = this.#deps;
    if (!this.#knows && !party.isPeer) return tooEarly(party, frame, deliver);
    // A peer may know the cluster before this thread does.
    if (!this.#many && !(party.isPeer && reach.doubts.isLacking)) return frame;
    if (this.#heat !== undefined && !party.isPeer) this.#heat.note(frame);
    const { session } = party;
    if (session !== undefined && this.sessions.hold(party, session, frame)) return undefined;
    return this.#take(party, frame);
  }

  #take(party: Party, frame: Uint8Array): Uint8Array | undefined {
    const isHere = isForHere(this.#deps, party, frame, this.#ownsAll);
    return isHere ? frame : this.#sort(party, frame);
  }

  /** Deals with each request of a frame by itself; what is left is for here. */
  #sort(party: Party, frame: Uint8Array, fenced = false): Uint8Array | undefined {
    const reader = new RequestReader(frame);
    const here: Uint8Array[] = [];
    while (reader.next()) {
      if (reader.opcode === OP_WITNESS) this.sessions.witness(party, reader, frame);
      else if (dealtByClock(this.#deps, party, reader, frame)) continue;
      else if (fenced || this.#isHere(party, frame, reader)) {
        here.push(frame.subarray(reader.at, reader.end));
      }
    }
    // What makes no sense is for the core to refuse.
    if (reader.malformed) here.push(frame.subarray(reader.at));
    return here.length === 0 ? undefined : Buffer.concat(here);
  }

  #isHere(party: Party, frame: Uint8Array, reader: RequestReader): boolean {
    return isRouted(reader.opcode)
      ? this.#route(party, frame, reader)
      : this.#fences.admits(party, reader);
  }

  /** Deals with a request about a key; true when it is to be executed here. */
  #route(party: Party, frame: Uint8Array, reader: RequestReader): boolean {
    const { clock } = this.#deps;
    const { opcode, flags, id } = reader;
    const level = LEVELS[reader.level];
    // What is not as it should be is refused by the core, and peeking is not for clients.
    if (level === undefined || reader.valueAt === reader.keyAt) return true;
    const isPeek = (flags & FLAG_PEEK) !== 0;
    if (isPeek && !party.isPeer) return true;
    const untilMs = clock.monotonicMs() + (reader.deadlineMs || PATIENCE_MS);
    const bytes = frame.slice(reader.at, reader.end);
    const key = bytes.subarray(reader.keyAt - reader.at, reader.valueAt - reader.at);
    const asked: Asked = { party, id, opcode, flags, key, level, bytes, untilMs };
    return isPeek ? this.#isPeekHere(asked, reader.field(FLAG_VERSION)) : this.#decide(asked);
  }

  /** Says nothing where an answer would count that may lack something. */
  #isPeekHere(asked: Asked, number: bigint | undefined): boolean {
    const { view, reach } = this.#deps;
    if (asked.level === 'one') return true;
    const isOutdated = Number(number ?? 0) < (view.configuration?.number ?? 0);
    if (isOutdated) return this.#refuse(asked, STATUS.VERSION_MISMATCH);
    const mayTell = asked.level === 'all' || reach.countsForQuorum;
    return mayTell || this.#refuse(asked, STATUS.UNAVAILABLE);
  }

  /** Has a request go where it has to; true when it is to be executed here. */
  #decide(asked: Asked): boolean {
    const { view, reach } = this.#deps;
    if (!view.isLed && asked.opcode === OP_GET && this.#readInSession(asked)) return false;
    const usable = (owners: readonly Member[]): Member[] => this.#usable(owners);
    const way = view.isLed ? ledWay(view, reach, asked) : alikeWay({ view, reach, usable }, asked);
    if (way.kind === 'here') return true;
    if (way.kind === LEVELLED) return this.#routeWithLevel(asked);
    if (way.kind === 'down the chain') return this.#claim(asked, 'all', way.owners);
    return this.#passOn(asked, way.kind === 'on' ? usable(way.to) : []);
  }

  /** Has others deal with a request, if there are any. */
  #passOn(asked: Asked, targets: readonly Member[]): boolean {
    // It may have been for here when it was admitted first; see `Gather.readmit`.
    asked.party.claims?.delete(asked.id);
    if (targets.length === 0) return this.#refuse(asked, STATUS.UNAVAILABLE);
    this.#forward(asked, targets);
    return false;
  }

  /**
   * Deals with a read that has to see writes of its session which whoever answers it may lack: asks
   * those who carried them out as well.
   */
  #readInSession(asked: Asked): boolean {
    const { view } = this.#deps;
    const { key, level, party } = asked;
    const { session } = party;
    if (session === undefined) return false;
    const [holder] = this.#usable(view.askedFor('read', key));
    const base = view.holds(key) ? view.memberOf(view.self) : holder;
    if (base === undefined) return false;
    const { ids, lost } = this.sessions.askedBeside(session, base.id);
    if (ids.size === 0 && !lost) return false;
    if (lost) for (const { id } of this.#usable(view.route(key))) ids.add(id);
    ids.add(base.id);
    const groups = level === 'one' ? [[base]] : view.groupsOf(key);
    // Who was started anew meanwhile has not said what it had before.
    const isSound = (): boolean => lost || !this.sessions.askedBeside(session, base.id).lost;
    this.#readMany(asked, { groups, required: ids }, isSound);
    return true;
  }

  /** Those who can be asked, the first to ask first. */
  #usable(targets: readonly Member[]): Member[] {
    return targets.filter((member) => canBeAsked(this.#deps, member));
  }

  #refuse({ party, id, opcode }: Asked, status: number): boolean {
    this.#deps.deliver(party, responseMessage({ id, opcode, status }));
    return false;
  }

  /** Has as many owners take part as the level says; true when it is to be executed here. */
  #routeWithLevel(asked: Asked): boolean {
    const { view, reach } = this.#deps;
    const { key, level } = asked;
    if (level === 'one') return true;
    const groups = view.groupsOf(key);
    const owners = countedIn(view, groups);
    const isRead = asked.opcode === OP_GET;
    const usable = new Set(this.#usable(groups.flat()).map(({ id }) => id));
    const has = (id: string): boolean => {
      if (id === view.self) return true;
      const row = reach.rowOf(id);
      return usable.has(id) && (isRead || (row !== undefined && reach.isConnected(row)));
    };
    if (!isReached(owners, level, has)) return this.#refuse(asked, STATUS.UNAVAILABLE);
    if (isRead) {
      this.#readMany(asked, { groups });
      return false;
    }
    if (view.isLed) return this.#claim(asked, level, () => countedIn(view, view.groupsOf(key)));
    const { number = 0 } = view.configuration ?? {};
    const begin = (done: () => void): void => spread(this.#readParts, asked, done);
    return this.#claim(asked, level, () => owners, { number, begin });
  }

  /** It is to be executed here, and answered when enough owners have the change. */
  #claim(asked: Asked, level: Level, owners: () => Owners, detour?: Detour): boolean {
    const { party, id, untilMs } = asked;
    const generations = this.#deps.reach.generations();
    party.claim(id, { owners, level, untilMs, generations, ...(detour && { detour }) });
    return true;
  }

  /** Room for a request that waits for others; if there is none, it is answered. */
  #allow(asked: Asked): Allowance | undefined {
    const allowance = Allowance.open(asked.party, asked.bytes, this.#deps.maxWaitingBytes);
    if (allowance === undefined) this.#refuse(asked, STATUS.BUSY);
    return allowance;
  }

  /** Begins anew where the answer is not `isSound`. */
  #readMany(asked: Asked, from: Asking, isSound = () => true): void {
    const { party, id, bytes, untilMs } = asked;
    const allowance = this.#allow(asked);
    if (allowance === undefined) return;
    readFromOwners(this.#readParts, { ...asked, ...from, allowance }, untilMs, (response) => {
      allowance.close();
      if (party.slot < 0) return;
      if (response !== undefined && isSound()) {
        new DataView(response.buffer, response.byteOffset).setUint32(ID_AT, id, true);
        this.#deps.deliver(party, response);
      } else if (this.#decide(asked)) this.#deps.submit(party, bytes);
    });
  }

  /** Has the first of some owners answer that can; a read is asked of the next one, too. */
  #forward(asked: Asked, targets: readonly Member[]): void {
    const { forwarder, clock, timers, view, submit } = this.#deps;
    const { party, opcode, flags, bytes, untilMs } = asked;
    const isRead = opcode === OP_GET;
    // At `one` only who may not decide refuses: then it is the next one who does, for all.
    const isFree = asked.level === 'one' || !dependsOnPresent(opcode, flags);
    const allowance = this.#allow(asked);
    if (allowance === undefined) return;
    askInTurn({
      targets,
      timers,
      hedgeMs: isRead ? HEDGE_MS : undefined,
      ask: (target, settle) => {
        if (party.slot < 0) return;
        if (target.id !== view.self) return forwarder.ask(target, bytes, untilMs, settle);
        allowance.close();
        if (this.#routeWithLevel(asked)) submit(party, bytes);
      },
      goesOn: (response) => {
        const isRefused = response?.status === STATUS.UNAVAILABLE && isFree;
        return (response ? isRefused : isRead) && clock.monotonicMs() < untilMs;
      },
      done: (response, target) => {
        allowance.close();
        if (party.slot < 0) return;
        if (response === undefined) this.#giveUp(asked);
        else this.#pass(asked, target, response);
      },
    });
  }

  /** Passes the answer of another node on; in a session, with the mark that covers the change. */
  #pass(asked: Asked, target: Member, response: ResponseReader): void {
    const { deliver } = this.#deps;
    const { party, id, opcode } = asked;
    const { session } = party;
    const told = responseUnder(id, response);
    if (session === undefined || opcode === OP_GET || response.status >= FIRST_ERROR) {
      deliver(party, told);
      return;
    }
    this.sessions.learn(target, (mark) => {
      if (party.slot < 0) return;
      if (mark === undefined) this.#refuse(asked, STATUS.UNDECIDED);
      else {
        session.news.note(mark);
        session.token.note(mark);
        deliver(party, told);
      }
    });
  }

  /** Nobody has answered: what became of a change is unknown. */
  #giveUp(asked: Asked): void {
    const isRead = asked.opcode === OP_GET;
    const late = this.#deps.clock.monotonicMs() >= asked.untilMs;
    const failed = late ? STATUS.TIMEOUT : STATUS.UNAVAILABLE;
    this.#refuse(asked, isRead ? failed : STATUS.UNDECIDED);
  }

  /** What other nodes are asked with. */
  get forwarder(): Forwarder {
    return this.#deps.forwarder;
  }

  /** Has this node's own store asked something; settled once, later. */
  inquire(request: Uint8Array, settle: Settle): void {
    this.#deps.submit(this.#inquirer, this.#inquirer.expect(request, settle));
  }

  /** Whether nobody waits for another node. */
  get idle(): boolean {
    return this.#deps.forwarder.idle;
  }

  /** Ends its links. */
  stop(): void {
    this.#unlisten();
    this.sessions.stop();
    this.#deps.forwarder.stop();
  }
}
