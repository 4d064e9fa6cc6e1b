/**
 * Requests of one thread on their way to other nodes. Each node that is asked anything has a link
 * of this thread; what is asked of it in one turn of the event loop goes as one frame, but for what
 * is long: the other side takes frames that are little longer than a value may be. Requests get ids
 * of the link's, and each is settled once: by its answer, or by nothing when the connection is lost
 * or its time is over.
 */
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Settle } from '../../pipeline/localClient.js';
import { responseMessage } from '../../protocol/answer.js';
import { ResponseReader } from '../../protocol/answerReader.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { STATUS } from '../../protocol/status.js';
import { ID_AT, REQUEST_OPCODE_AT } from '../../protocol/wire.js';
import type { Member } from '../topology/configuration.js';
import { type Link, type LinkMaker, overWebSocket } from './peerLink.js';
import type { PeerPass } from './secret.js';

/** What a forwarder works with. */
export interface ForwarderDeps {
  readonly self: () => string;
  /** What this node proves itself with. */
  readonly pass: PeerPass;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  /** Over WebSockets by default. */
  readonly makeLink?: LinkMaker;
}

interface Asked {
  readonly settle: Settle;
  readonly untilMs: number;
}

interface Road {
  /** As the newest configuration knows it. */
  member: Member;
  readonly link: Link;
  /** What is being packed, and frames that wait for a connection, with their bytes. */
  readonly frame: FrameWriter;
  waiting: Uint8Array[];
  waitingBytes: number;
  /** What the other side takes, as it said last. */
  maxFrameBytes: number;
  readonly asked: Map<number, Asked>;
  nextId: number;
  send: ((frame: Uint8Array) => void) | undefined;
}

/** How often it is looked for what takes too long. */
const LOOK_MS = 20;
/** A frame has at most so many bytes, or one request. */
const FRAME_BYTES = 256 * 1024;
/** What may wait for a connection to one node, in bytes; one request may in any case. */
const WAITING_MAX = 8 * 1024 * 1024;
/** What may wait in the socket to a node that reads slowly, in bytes. */
const UNSENT_MAX = 64 * 1024 * 1024;

/** One thread's; see the top of this file. */
export class Forwarder {
  /** Told in which run a member is that is connected, before anything that it answers. */
  onRun: (id: string, run: string) => void = () => {};
  readonly #deps: ForwarderDeps;
  readonly #roads = new Map<string, Road>();
  #timer: Timer | undefined;
  #scheduled = false;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
  }

  /** Whether nobody waits for an answer. */
  get idle(): boolean {
    for (const { asked } of this.#roads.values()) if (asked.size > 0) return false;
    return true;
  }

  /** Whether a member can be asked, as far as is known; a link to it is begun if there is none. */
  reaches(member: Member): boolean {
    return !this.#roadTo(member).link.failed;
  }

  /** Asks a member; `untilMs` is on the monotonic clock. */
  ask(member: Member, request: Uint8Array, untilMs: number, settle: Settle): void {
    const road = this.#roadTo(member);
    const { frame } = road;
    if (frame.at + request.length > FRAME_BYTES) this.#seal(road);
    const heldBytes = road.waitingBytes + frame.at;
    const refusal = refusalOf(road, request);
    if (refusal !== undefined || (heldBytes > 0 && heldBytes + request.length > WAITING_MAX)) {
      this.#deps.timers.soon(() => settle(refusal));
      return;
    }
    const { at } = frame;
    const id = road.nextId;
    road.nextId = (id + 1) >>> 0;
    frame.data(request);
    frame.view.setUint32(at + ID_AT, id, true);
    road.asked.set(id, { settle, untilMs });
    this.#schedule();
    this.#timer ??= this.#deps.timers.every(LOOK_MS, () => this.#look());
  }

  #roadTo(member: Member): Road {
    const known = this.#roads.get(member.id);
    if (known?.member.host === member.host && known.member.port === member.port) {
      known.member = member;
      return known;
    }
    if (known !== undefined) this.#end(known);
    const { self, pass, timers, random, makeLink = overWebSocket } = this.#deps;
    const road: Road = {
      member,
      link: makeLink({
        host: member.host,
        port: member.port,
        pass,
        timers,
        random,
        name: `peer ${self()}`,
        expected: () => road.member,
        onUp: (send, run, maxFrameBytes = Number.POSITIVE_INFINITY) => {
          road.send = send;
          road.maxFrameBytes = maxFrameBytes;
          if (run !== undefined) this.onRun(road.member.id, run);
          this.#flush(road);
        },
        onDown: () => this.#lost(road),
        onResponses: (responses) => this.#answered(road, responses),
      }),
      frame: new FrameWriter(),
      waiting: [],
      waitingBytes: 0,
      maxFrameBytes: Number.POSITIVE_INFINITY,
      asked: new Map(),
      nextId: 1,
      send: undefined,
    };
    this.#roads.set(member.id, road);
    road.link.start();
    return road;
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    this.#deps.timers.soon(() => {
      this.#scheduled = false;
      for (const road of this.#roads.values()) this.#flush(road);
    });
  }

  #flush(road: Road): void {
    if (road.send === undefined) return;
    for (const frame of road.waiting) road.send(frame);
    this.#forget(road);
    this.#seal(road);
  }

  /** Sends what was packed, or lays it aside until there is a connection. */
  #seal(road: Road): void {
    if (road.frame.at === 0) return;
    const frame = road.frame.frame().slice();
    road.frame.clear(FRAME_BYTES);
    if (road.send !== undefined) road.send(frame);
    else {
      road.waiting.push(frame);
      road.waitingBytes += frame.length;
    }
  }

  #forget(road: Road): void {
    road.waiting = [];
    road.waitingBytes = 0;
  }

  #answered({ asked }: Road, responses: ResponseReader): void {
    while (responses.next()) {
      const one = asked.get(responses.id);
      asked.delete(responses.id);
      one?.settle(responses);
    }
  }

  #lost(road: Road): void {
    road.send = undefined;
    const lost = [...road.asked.values()];
    road.asked.clear();
    road.frame.clear(FRAME_BYTES);
    this.#forget(road);
    for (const { settle } of lost) settle(undefined);
  }

  /** Who waits is told: a link that is between two attempts to connect says nothing any more. */
  #end(road: Road): void {
    road.link.stop();
    this.#deps.timers.soon(() => this.#lost(road));
  }

  #look(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const { asked } of this.#roads.values()) {
      for (const [id, { settle, untilMs }] of asked) {
        if (nowMs < untilMs) continue;
        asked.delete(id);
        settle(undefined);
      }
    }
    if (!this.idle) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Ends the links to members that there are no more. */
  keep(ids: ReadonlySet<string>): void {
    for (const [id, road] of [...this.#roads]) {
      if (ids.has(id)) continue;
      this.#roads.delete(id);
      this.#end(road);
    }
  }

  /** Ends all links. */
  stop(): void {
    this.#timer?.cancel();
    this.keep(new Set());
  }
}

/** The answer to a request that is not sent: the other side would hang up, or is far behind. */
function refusalOf({ maxFrameBytes, link }: Road, request: Uint8Array): ResponseReader | undefined {
  if (request.length > maxFrameBytes) return responseTo(request, STATUS.TOO_LARGE);
  return (link.unsentBytes ?? 0) > UNSENT_MAX ? responseTo(request, STATUS.BUSY) : undefined;
}

function responseTo(request: Uint8Array, status: number): ResponseReader {
  const opcode = request[REQUEST_OPCODE_AT] ?? 0;
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id: 0, opcode, status }));
  reader.next();
  return reader;
}
