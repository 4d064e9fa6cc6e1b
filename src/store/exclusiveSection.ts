/**
 * One lane's exclusive access to all arenas of a store; see `assembly/memory/exclusiveSection.ts`.
 * Gates close in arena order and open in reverse, so no two lanes wait for each other.
 */
import type { Lane, StoreLane } from './lane.js';

/** Tens of microseconds, which is how long a running thread takes to finish its batch. */
const SPINS = 4000;
const ENTER_ATTEMPTS = 32;

/** `taken`: another lane holds the gate. `closing`: this one does, but others are still inside. */
export type Entry = 'entered' | 'taken' | 'closing';

export class ExclusiveSection {
  readonly #lanes: readonly Lane[];
  #holdsGate = false;

  constructor({ arenaLanes }: Pick<StoreLane, 'arenaLanes'>) {
    this.#lanes = arenaLanes;
  }

  /** After `closing` the gate stays closed: call again later, or call `leave`. */
  enter(): Entry {
    this.#holdsGate = true;
    if (!this.#lanes.every((lane) => lane.closeGate())) {
      this.leave();
      return 'taken';
    }
    for (let spins = 0; spins < SPINS; spins++)
      if (this.#lanes.every((lane) => lane.haveLanesLeft())) return 'entered';
    return 'closing';
  }

  /** For work that can wait. Tries for a millisecond or two, in case a thread is descheduled. */
  tryEnter(): boolean {
    let entry = this.enter();
    for (let n = 1; entry === 'closing' && n < ENTER_ATTEMPTS; n++) entry = this.enter();
    return entry === 'entered';
  }

  leave(): void {
    if (!this.#holdsGate) return;
    this.#holdsGate = false;
    for (let n = this.#lanes.length - 1; n >= 0; n--) this.#lanes[n]?.openGate();
  }
}
