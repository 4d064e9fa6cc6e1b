/**
 * What a new owner still has to get, and from whom. It goes through all that an old owner has and
 * takes what belongs to its incoming partitions and is missing or older here (a *haul*); one haul
 * serves all partitions that the old owner has for it, so the old owner's keys are read once.
 *
 * Problem: when does the new owner have everything? One old owner is not enough: a change that a
 * majority has acknowledged may still be missing there. So every old owner is hauled from, after it
 * has learned where its changes go from now on; what was hauled already is compared and not moved
 * again. Owners that are away are not waited for once a majority was hauled from: what they have
 * alone comes when they are back, as after any absence. Those that are away and were taken out of
 * the cluster are not waited for at all.
 *
 * An old owner that is away may go on to change things without knowing of the move. Whoever was
 * hauled from knows of it, and says so when it is told of such a change (`net/peers/fences.ts`): it
 * does not count then. Those who were not are no majority, so what that owner alone still makes
 * reaches no quorum.
 *
 * Pure: moves and what happened to them in, whom to haul from out.
 */
import type { Move, Stretch } from './moves.js';

/**
 * How an old owner is: it can be hauled from, can't yet but is to be waited for, can't be reached,
 * or is not to be hauled from any more.
 */
export type SourceState = 'ready' | 'behind' | 'away' | 'gone';

/** How far a new owner is. */
export interface Progress {
  /** Partitions. */
  readonly total: number;
  readonly done: number;
  /** Partitions that nobody is there for to haul from. */
  readonly stuck: number;
  /** What was moved, in bytes and in items. */
  readonly bytes: number;
  readonly items: number;
}

/** A haul under way. */
export interface Haul {
  readonly source: string;
  /** What it is to cover. */
  readonly stretches: readonly Stretch[];
}

/** A partition is here, can be hauled, or neither. */
type Standing = 'done' | 'open' | 'stuck';

/** Partitions that fare alike. There are thousands of partitions, but few sets of owners. */
interface Lot {
  readonly sources: readonly string[];
  /** Who is to own them in the end. */
  readonly owners: string;
  /** The sources that they were hauled from. */
  readonly hauled: Set<string>;
  readonly stretches: Stretch[];
}

function nameOf(stretch: Stretch): number | string {
  if (stretch.kind === 'slot') return stretch.slot;
  return `${stretch.from.join('.')}-${stretch.to?.join('.') ?? ''}`;
}

/** How the partitions of a lot stand, as far as can be known. */
function standingOf({ sources, hauled }: Lot, stateOf: (source: string) => SourceState): Standing {
  const states = sources.filter((source) => !hauled.has(source)).map(stateOf);
  const mayCome = states.includes('ready') || states.includes('behind');
  // Whoever is away may be the only one who knows what a majority has acknowledged.
  if (!mayCome && (!states.includes('away') || 2 * hauled.size > sources.length)) return 'done';
  return states.includes('ready') ? 'open' : 'stuck';
}

/** The incoming partitions of one node; see the top of this file. */
export class Hauls {
  readonly #lots: readonly Lot[];
  /** By the names of partitions. */
  readonly #lotOf = new Map<number | string, Lot>();
  #bytes = 0;
  #items = 0;

  /**
   * `moves` are those to this node. What `former` hauls brought need not be hauled again, unless it
   * is to have other owners now: since then a majority of the former ones may have got a change
   * that this node has not, and too few of these.
   */
  constructor(moves: readonly Move[], former?: Hauls) {
    const lots = new Map<string, Lot>();
    for (const { stretch, sources, owners } of moves) {
      const before = former === undefined ? undefined : former.#lotOf.get(nameOf(stretch));
      const hauled = before?.owners === owners ? sources.filter((id) => before.hauled.has(id)) : [];
      const kind = `${sources} ${owners} ${hauled}`;
      const lot = lots.get(kind) ?? { sources, owners, hauled: new Set(hauled), stretches: [] };
      lots.set(kind, lot);
      lot.stretches.push(stretch);
      this.#lotOf.set(nameOf(stretch), lot);
    }
    this.#lots = [...lots.values()];
    if (former !== undefined) this.moved(former.#items, former.#bytes);
  }

  /** The haul to begin now, if there is one: from whom most is missing. */
  next(stateOf: (source: string) => SourceState): Haul | undefined {
    let best: Haul | undefined;
    for (const source of new Set(this.#lots.flatMap(({ sources }) => sources))) {
      if (stateOf(source) !== 'ready') continue;
      const stretches = this.#missingFrom(source).flatMap((lot) => lot.stretches);
      if (stretches.length > (best?.stretches.length ?? 0)) best = { source, stretches };
    }
    return best;
  }

  #missingFrom(source: string): Lot[] {
    return this.#lots.filter(
      ({ sources, hauled }) => sources.includes(source) && !hauled.has(source),
    );
  }

  /** Some of a haul came over. */
  moved(items: number, bytes: number): void {
    this.#items += items;
    this.#bytes += bytes;
  }

  /** A haul that `next` named has covered all that it was to cover. */
  completed({ source }: Haul): void {
    for (const { hauled } of this.#missingFrom(source)) hauled.add(source);
  }

  /** How far this node is. */
  progress(stateOf: (source: string) => SourceState): Progress {
    const counts = { done: 0, open: 0, stuck: 0 };
    for (const lot of this.#lots) counts[standingOf(lot, stateOf)] += lot.stretches.length;
    const { done, stuck } = counts;
    return { total: this.#lotOf.size, done, stuck, bytes: this.#bytes, items: this.#items };
  }
}
