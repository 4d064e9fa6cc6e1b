/**
 * Leaving on purpose, in two steps of the configuration: the node gives up its share, and once the
 * others have all that it had, it is taken out. Until then it is a member like any other: who takes
 * over from it waits for it when it is silent, and hears from it what it changed last. So it serves
 * on, and is done only when it is out. One that crashes before stands by when it is back.
 *
 * A node that leaves does not ask to be taken in again. It stays if the others leave first, or
 * can't take over what it has.
 */
import type { Timer, Timers } from '../../base/timers.js';
import { type Change, objectionTo } from '../topology/change.js';
import { type Configuration, memberOf } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import type { SeatedCouncil } from './controller.js';
import type { Council } from './council.js';

/** How often a node that leaves looks how far it is, in milliseconds. */
const LOOK_MS = 500;
/** Until then others have heard that this node is out, in milliseconds. */
const LINGER_MS = 3_000;

/** What a node leaves with. */
export interface DepartureDeps {
  readonly view: ClusterView;
  readonly seat: Pick<SeatedCouncil, 'depart' | 'stay'> & {
    readonly council: Pick<Council, 'wish'>;
  };
  readonly timers: Timers;
  /** Whether a node has what was made here before the configuration `number` was known. */
  readonly hasDelivered: (id: string, number: number) => boolean;
}

/** One node's departure; see the top of this file. */
export class Departure {
  /** Settles when nothing depends on this node any more. */
  readonly done: Promise<void>;
  readonly #deps: DepartureDeps;
  /** Runs while it is leaving. */
  #timer: Timer | undefined;
  #finish: () => void = () => {};

  constructor(deps: DepartureDeps) {
    this.#deps = deps;
    this.done = new Promise((resolve) => {
      this.#finish = resolve;
    });
  }

  /** Whether it has begun. */
  get begun(): boolean {
    return this.#timer !== undefined;
  }

  /** Begins, unless that can't be: then it says why. */
  begin(): string | undefined {
    const objection = this.#objection;
    if (objection !== undefined || this.begun) return objection;
    const { seat, timers } = this.#deps;
    this.#timer = timers.every(LOOK_MS, () => this.#look());
    seat.depart();
    this.#look();
    return undefined;
  }

  get #objection(): string | undefined {
    const { configuration, self } = this.#deps.view;
    const why = configuration && objectionTo(configuration, { kind: 'remove', id: self });
    return why && `it can't leave: ${why}`;
  }

  #look(): void {
    const { view, seat, timers } = this.#deps;
    const { configuration, self } = view;
    if (configuration === undefined) return;
    if (this.#objection !== undefined) {
      this.#timer?.cancel();
      this.#timer = undefined;
      seat.stay();
    } else if (view.memberOf(self) === undefined) {
      this.#timer?.cancel();
      timers.after(LINGER_MS, () => this.#finish());
    } else {
      const change = this.#next(configuration);
      if (change !== undefined) seat.council.wish(change);
    }
  }

  /** The step to wish for now, if there is one. */
  #next({ layout, leaving, number }: Configuration): Change | undefined {
    const id = this.#deps.view.self;
    const member = memberOf(layout, id);
    if (member === undefined) return undefined;
    if (member.weight > 0) return { kind: 'weigh', id, weight: 0 };
    return leaving === undefined && this.#isHeard(number) ? { kind: 'remove', id } : undefined;
  }

  /** Whether all who are there know what was changed here: later nobody would take it any more. */
  #isHeard(number: number): boolean {
    const { view, hasDelivered } = this.#deps;
    const others = view.standing.filter(({ id }) => id !== view.self && view.isAlive(id));
    return others.every(({ id }) => hasDelivered(id, number));
  }
}
