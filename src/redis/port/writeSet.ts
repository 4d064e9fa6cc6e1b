/** The slots of a connection's writes and the nodes that have executed them, for `WAIT`. */
import type { Member } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';

/** Stands for writes whose routing slots are not known. So does any other negative number. */
export const ANY_SLOT = -1;
/** More slots count as all. A connection that never waits soon stops paying for the list. */
const MAX_SLOTS = 16;

export class WriteSet {
  /** Whether the writes may be to any slot. */
  coversAll = false;
  /** By id, the other nodes that have executed writes, with their run id at the first one. */
  peers: Map<string, string> | undefined;
  readonly #view: ClusterView;
  readonly #slots: number[] = [];
  /** The topology's epoch at the first write. */
  #epoch: number | undefined;

  constructor(view: ClusterView) {
    this.#view = view;
  }

  get isEmpty(): boolean {
    return this.#epoch === undefined;
  }

  /** Whether the owners, or with primaries their order, have changed since the first write. */
  get hasNewEpoch(): boolean {
    return !this.isEmpty && this.#epoch !== this.#currentEpoch;
  }

  get #currentEpoch(): number {
    return this.#view.topology?.epoch ?? 0;
  }

  /** Notes a command that may write to a routing slot, wherever it will run. */
  addSlot(slot: number): void {
    if (this.coversAll) return;
    this.#epoch ??= this.#currentEpoch;
    if (this.#slots.includes(slot)) return;
    if (slot < 0 || this.#slots.length === MAX_SLOTS) this.coversAll = true;
    else this.#slots.push(slot);
  }

  addPeer(id: string, run: string): void {
    this.peers ??= new Map();
    if (!this.peers.has(id)) this.peers.set(id, run);
  }

  /** Adds the writes of a set that began later. */
  addLater(later: WriteSet): void {
    this.#epoch ??= later.#epoch;
    this.coversAll ||= later.coversAll;
    for (const slot of later.#slots) this.addSlot(slot);
    for (const [id, run] of later.peers ?? []) this.addPeer(id, run);
  }

  /** The owners that hold each slot; without any writes, those of all slots. */
  holders(): (readonly Member[])[] {
    const view = this.#view;
    const hasSlots = !this.isEmpty && !this.coversAll && view.topology?.partitioner === 'hash';
    return hasSlots ? this.#slots.map((slot) => view.holdersOf(slot)) : view.distinctHolders();
  }
}
