/**
 * Brings the machine of agreement (`agreement.ts`) to a real node: messages over links, memory into
 * a store, and a timer that tries again. One event after the other: while the memory of one is
 * being stored, the next wait, and nothing leaves before the store has said that it is safe. Where
 * there is no room for it, the event has not happened: others take the message for lost. A node
 * whose store fails takes part in nothing any more: it can't keep what it promises.
 */
import { soundly } from '../../base/fields.js';
import type { Random } from '../../base/random.js';
import type { Timer, Timers } from '../../base/timers.js';
import type { Change } from '../topology/change.js';
import type { Configuration, Member } from '../topology/configuration.js';
import { digestOfConfiguration } from '../topology/configurationCodec.js';
import type { Founding } from '../topology/founding.js';
import { agreementStep } from './agreement.js';
import {
  type AgreementState,
  agreementOf,
  type Effects,
  type Event,
  isAlone,
  isSeeking,
  isVoter,
} from './agreementState.js';
import { blankMemory, decodeMemory, encodeMemory, isSealed } from './memory.js';
import { decodeMessage, encodeMessage, type Message } from './message.js';

/** Whole messages between nodes; ids name members, `@host:port` whoever gossips there. */
export interface RingLinks {
  /** `settle` gets the answer, or nothing when none came; never before this returns. */
  request(
    to: string,
    topic: number,
    body: Uint8Array,
    timeoutMs: number,
    settle: (response: Uint8Array | undefined) => void,
  ): void;
  serve(
    topic: number,
    handler: (from: string, body: Uint8Array, reply: (response: Uint8Array) => void) => void,
  ): void;
}

/** There is no room for the memory; there may be some later. */
export class MemoryFullError extends Error {
  override readonly name = 'MemoryFullError';
}

/** Where the memory is kept. */
export interface MemoryStore {
  /** What was kept last; nothing when nothing ever was. Throws when it is damaged. */
  load(): Uint8Array | undefined;
  /** Keeps these bytes instead of any before; `done` is told when they are safe, or why not. */
  save(bytes: Uint8Array, done: (error?: Error) => void): void;
}

/** What a council is given. */
export interface CouncilDeps {
  readonly links: RingLinks;
  readonly topic: number;
  readonly store: MemoryStore;
  readonly timers: Timers;
  readonly random: Random;
  /** Whom to ask to be taken in: ids of living nodes, or addresses. */
  readonly peers: () => readonly string[];
  readonly learned: (configuration: Configuration) => void;
  /** A wish that can't be fulfilled. */
  readonly refused: (change: Change, why: string) => void;
  /** The store has failed: this node takes part in no agreement any more. */
  readonly failed: (error: Error) => void;
}

/** How long an answer is waited for, in milliseconds. */
const RESPONSE_MS = 1000;
/** About how long it takes until what had no result is tried again, in milliseconds. */
const RETRY_MS = 1000;
/** Until so many of them have passed, a node that may join others itself takes in nobody new. */
const SHY_RETRIES = 5;
/** Events that follow each other without being kept. */
const COME_AGAIN: readonly Event['kind'][] = ['message', 'retry', 'duties'];

interface Pending {
  readonly event: Event;
  /** For an event that came as a request: who asks, and how to answer. */
  readonly asker?: { readonly id: string; readonly reply: (response: Uint8Array) => void };
}

/** A node's part in the agreement on configurations. */
export class Council {
  readonly #deps: CouncilDeps;
  #state: AgreementState;
  readonly #waiting: Pending[] = [];
  /** What this node itself wants, and there was no room for. */
  readonly #putOff: Pending[] = [];
  /** Whether it began without knowing of any cluster. */
  readonly wasBlank: boolean;
  #retries = 0;
  #saving = false;
  #stopped = false;
  #timer: Timer | undefined;

  /**
   * `me.boot` is this boot; the memory's takes its place when there is one. Throws what the store
   * throws, and `FormatError` when what it has is no memory.
   */
  constructor(deps: CouncilDeps, me: Member, founding: Founding) {
    this.#deps = deps;
    const kept = deps.store.load();
    const memory = kept === undefined ? blankMemory(me.boot) : decodeMemory(kept);
    this.wasBlank = memory.current === undefined;
    this.#state = agreementOf(me, memory, founding);
  }

  /** This node as configurations name it. */
  get me(): Member {
    return this.#state.me;
  }

  /** The newest configuration that this node knows, once there is one. */
  get configuration(): Configuration | undefined {
    return this.#state.memory.current;
  }

  /** Whether this node is a member of the newest configuration that it knows. */
  get isMember(): boolean {
    const { current } = this.#state.memory;
    return current !== undefined && isVoter(this.#state, current);
  }

  /** Begins to listen, and to found or join where that is needed. */
  start(): void {
    const { links, topic } = this.#deps;
    links.serve(topic, (id, body, reply) => {
      const message = understood(body);
      if (message === undefined) return;
      const isNew = message.kind === 'join' && !message.sealed;
      if (isNew && this.#retries < SHY_RETRIES && isSeeking(this.#state)) return;
      this.#happen({ event: { kind: 'message', from: id, message }, asker: { id, reply } });
    });
    if (this.#hasBusiness()) this.#retry();
    this.#schedule();
  }

  /** Stops at once, as a killed node does; what it kept is safe. */
  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#waiting.length = 0;
  }

  /** Wants a change; it is tried until it is there or can't be. */
  wish(change: Change): void {
    this.#happen({ event: { kind: 'wish', change } });
  }

  /** Wants these changes, as long as it is not told of others, and no step comes first. */
  attend(changes: readonly Change[]): void {
    this.#happen({ event: { kind: 'duties', changes } });
  }

  /** A member is there again: it is not taken out any more for being gone. */
  returned(id: string): void {
    this.#happen({ event: { kind: 'returned', ids: [id] } });
  }

  /** Whether this node is all there is of its cluster. */
  get isAlone(): boolean {
    return isAlone(this.#state);
  }

  /** Of the list of those who found: which is this node, if that is known, and whom to join. */
  recognise(self: string | undefined, first: string | undefined): void {
    const { founding } = this.#state;
    if (founding?.first === first && (self ?? founding?.self) === founding?.self) return;
    this.#happen({ event: { kind: 'recognised', self, first } });
  }

  /** Asks `peer`, an id or an address, for what it knows beyond this node. */
  ask(peer: string): void {
    const { current } = this.#state.memory;
    if (current === undefined || this.#stopped) return;
    this.#ask(peer, { kind: 'ask', cluster: current.cluster, number: current.number });
  }

  /** Gives up a cluster of one, and asks these to be taken in: ids, or addresses as in a list. */
  dissolve(hosts: readonly string[]): void {
    this.#happen({ event: { kind: 'dissolve', peers: hosts } });
  }

  /** Whom this node has asked to take it in, since it gave up its cluster; mostly nobody. */
  get hosts(): readonly string[] {
    return this.#state.memory.hosts;
  }

  /** Gossip says that `from` knows this step of a cluster: asks for it when it is news. */
  heard(cluster: string, number: number, digest: string, from: string): void {
    const { current } = this.#state.memory;
    if (current === undefined || this.#stopped) return;
    if (current.cluster !== cluster) {
      // One that started without its memory may find that it belongs there.
      if (this.isAlone) this.ask(from);
    } else if (number === current.number && digest !== digestOfConfiguration(current)) {
      this.#fail(new Error(`${from} knows another configuration ${number} of this cluster`));
    } else if (number > current.number) {
      this.#ask(from, { kind: 'ask', cluster, number: current.number });
    }
  }

  #schedule(): void {
    if (this.#stopped) return;
    const delayMs = RETRY_MS / 2 + this.#deps.random.below(RETRY_MS);
    this.#timer = this.#deps.timers.after(delayMs, () => {
      this.#retries++;
      for (const pending of this.#putOff.splice(0)) this.#happen(pending);
      if (this.#hasBusiness()) this.#retry();
      this.#schedule();
    });
  }

  #retry(): void {
    const { id } = this.me;
    const peers = this.#deps.peers().filter((peer) => peer !== id);
    this.#happen({ event: { kind: 'retry', peers } });
  }

  #hasBusiness(): boolean {
    const { duties, wishes, memory } = this.#state;
    return !this.isMember || isSealed(memory) || duties.length + wishes.length > 0;
  }

  #happen(pending: Pending): void {
    if (this.#stopped) return;
    this.#waiting.push(pending);
    this.#work();
  }

  #work(): void {
    while (!this.#saving) {
      const pending = this.#waiting.shift();
      if (pending === undefined) return;
      const before = this.#state;
      const effects = agreementStep(before, pending.event);
      this.#state = effects.state;
      if (effects.store) this.#save(effects, pending, before);
      else this.#follow(effects, pending);
    }
  }

  #save(effects: Effects, pending: Pending, before: AgreementState): void {
    this.#saving = true;
    this.#deps.store.save(encodeMemory(effects.state.memory), (error) => {
      this.#saving = false;
      if (this.#stopped) return;
      if (error instanceof MemoryFullError) this.#undo(pending, before);
      else if (error !== undefined) return this.#fail(error);
      else this.#follow(effects, pending);
      this.#work();
    });
  }

  #undo(pending: Pending, before: AgreementState): void {
    this.#state = before;
    if (!COME_AGAIN.includes(pending.event.kind)) this.#putOff.push(pending);
  }

  #fail(error: Error): void {
    this.stop();
    this.#deps.failed(error);
  }

  /** What is to happen once the memory is safe. */
  #follow({ sends, learned, refused }: Effects, { asker }: Pending): void {
    let reply = asker?.reply;
    for (const { to, message } of sends) {
      if (reply !== undefined && to === asker?.id) {
        reply(encodeMessage(message));
        reply = undefined;
      } else {
        this.#ask(to, message);
      }
    }
    if (learned !== undefined) this.#deps.learned(learned);
    if (refused !== undefined) this.#deps.refused(refused.change, refused.why);
  }

  #ask(to: string, message: Message): void {
    const { links, topic } = this.#deps;
    links.request(to, topic, encodeMessage(message), RESPONSE_MS, (response) => {
      const said = response === undefined ? undefined : understood(response);
      if (said !== undefined) this.#happen({ event: { kind: 'message', from: to, message: said } });
    });
  }
}

/** The message in bytes from outside, or nothing when they are none. */
function understood(bytes: Uint8Array): Message | undefined {
  return soundly(() => decodeMessage(bytes));
}
