/**
 * Changes that are kept for owners who are away, and handed over when they are back. Of each key
 * only the newest change is kept: everything downstream is a merge by version, so the others would
 * change nothing. Hints are bounded in bytes and in age; what has to be let go is made up for by
 * repair, and `incomplete` says for whom. A hint is no owner: it never counts towards a level.
 * A journal, where there is one, keeps them for another run (`hintFile.ts`).
 */
import { entryBytesOf, type Hint } from './hintEntry.js';

/** How much is kept, and for how long. */
export interface HintLimits {
  readonly bytes: number;
  readonly ageMs: number;
}

/** A change that is kept. */
export interface KeptHint extends Hint {
  /** Since when, on the monotonic clock. */
  readonly sinceMs: number;
}

/** What is told of each change that is kept or dropped, to keep it for another run. */
export interface HintJournal {
  keep(id: string, hint: Hint, sinceMs: number): void;
  drop(id: string, hint: Hint): void;
}

/** What is kept for one node, by key, the oldest first. */
class Shelf extends Map<string, KeptHint> {
  #rest = this.values();
  #oldest: KeptHint | undefined;
  #sets = 0;

  /** An iterator that rests keeps alive all that the map has held since: it is renewed in time. */
  override set(key: string, hint: KeptHint): this {
    if (++this.#sets > this.size) {
      this.#sets = 0;
      this.#rest = this.values();
      this.#oldest = undefined;
    }
    return super.set(key, hint);
  }

  /**
   * The oldest. To find it from the beginning each time would be slow: there, a map steps over all
   * that was deleted, which may be as much as it has.
   */
  get oldest(): KeptHint | undefined {
    while (this.#oldest === undefined || this.get(this.#oldest.key) !== this.#oldest) {
      const { done, value } = this.#rest.next();
      this.#oldest = value;
      if (done !== true) continue;
      this.#rest = this.values();
      return undefined;
    }
    return this.#oldest;
  }
}

/** The hints of a node for all others. */
export class Hints {
  readonly #limits: HintLimits;
  /** By the id of who lacks them. */
  readonly #kept = new Map<string, Shelf>();
  readonly #incomplete = new Set<string>();
  #bytes = 0;
  #entryBytes = 0;
  readonly #journal: HintJournal | undefined;

  constructor(limits: HintLimits, journal?: HintJournal | undefined) {
    this.#limits = limits;
    this.#journal = journal;
  }

  /** All changes that are kept, with who lacks them. */
  *all(): Iterable<readonly [id: string, kept: KeptHint]> {
    for (const [id, mine] of this.#kept) for (const kept of mine.values()) yield [id, kept];
  }

  /** Takes over what another run has kept, the oldest first. */
  restore(id: string, kept: KeptHint, nowMs: number): void {
    this.#put(id, kept, nowMs);
  }

  /** A node needs repair when it is back, for nobody knows what was kept for it. */
  lose(id: string): void {
    this.#incomplete.add(id);
  }

  /** Bytes of all records that are kept. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Bytes that all of them need in a journal. */
  get entryBytes(): number {
    return this.#entryBytes;
  }

  /** How many changes are kept for a node. */
  countFor(id: string): number {
    return this.#kept.get(id)?.size ?? 0;
  }

  /** Whether a change with a version below `tooNew` is kept for a node. */
  hasBelow(id: string, tooNew: bigint): boolean {
    for (const { version } of this.#kept.get(id)?.values() ?? []) if (version < tooNew) return true;
    return false;
  }

  /** Bytes of the changes that are kept for a node. */
  bytesFor(id: string): number {
    let bytes = 0;
    for (const { record } of this.#kept.get(id)?.values() ?? []) bytes += record.length;
    return bytes;
  }

  /** For how long the oldest change for a node has been kept, in milliseconds; 0 for none. */
  ageMs(id: string, nowMs: number): number {
    const oldest = this.#kept.get(id)?.oldest;
    return oldest === undefined ? 0 : Math.max(0, nowMs - oldest.sinceMs);
  }

  /** Whether changes for a node were let go: it needs repair when it is back. */
  isIncomplete(id: string): boolean {
    return this.#incomplete.has(id);
  }

  /** A node was told to compare itself: what was let go of is made up for. */
  madeUpFor(id: string): void {
    this.#incomplete.delete(id);
  }

  /** Keeps a change for a node unless a newer one of its key is kept. */
  keep(id: string, hint: Hint, nowMs: number): void {
    if (!this.#put(id, { ...hint, sinceMs: nowMs }, nowMs)) return;
    this.#journal?.keep(id, hint, nowMs);
  }

  #put(id: string, hint: KeptHint, nowMs: number): boolean {
    const mine = this.#kept.get(id) ?? new Shelf();
    this.#kept.set(id, mine);
    const known = mine.get(hint.key);
    if (known !== undefined && known.version >= hint.version) return false;
    this.#drop(id, mine, hint.key);
    mine.set(hint.key, hint);
    this.#bytes += hint.record.length;
    this.#entryBytes += entryBytesOf(id, hint);
    this.#letGo(nowMs);
    return mine.get(hint.key) === hint;
  }

  #drop(id: string, mine: Shelf, key: string): void {
    const known = mine.get(key);
    if (known === undefined) return;
    mine.delete(key);
    this.#bytes -= known.record.length;
    this.#entryBytes -= entryBytesOf(id, known);
  }

  /** Lets go of the oldest of all for as long as it is too old, or too much is kept. */
  #letGo(nowMs: number): void {
    const { ageMs, bytes } = this.#limits;
    for (;;) {
      const first = this.#first();
      if (first === undefined) return;
      const { id, mine, oldest } = first;
      if (this.#bytes <= bytes && nowMs - oldest.sinceMs < ageMs) return;
      this.#journal?.drop(id, oldest);
      this.#drop(id, mine, oldest.key);
      this.#incomplete.add(id);
    }
  }

  /** The oldest of all, with who lacks it. */
  #first(): { id: string; mine: Shelf; oldest: KeptHint } | undefined {
    let first: { id: string; mine: Shelf; oldest: KeptHint } | undefined;
    for (const [id, mine] of this.#kept) {
      const { oldest } = mine;
      if (oldest === undefined || (first && first.oldest.sinceMs <= oldest.sinceMs)) continue;
      first = { id, mine, oldest };
    }
    return first;
  }

  /**
   * The oldest hints for a node with versions below `tooNew`: at most so many bytes of them, but at
   * least one, if there is any.
   */
  next(id: string, maxBytes: number, nowMs: number, tooNew: bigint): Hint[] {
    this.#letGo(nowMs);
    const taken: Hint[] = [];
    let bytes = 0;
    for (const hint of this.#kept.get(id)?.values() ?? []) {
      if (hint.version >= tooNew) continue;
      bytes += hint.record.length;
      if (taken.length > 0 && bytes > maxBytes) break;
      taken.push(hint);
    }
    return taken;
  }

  /** A node has merged these; a change of the same key that came meanwhile stays. */
  delivered(id: string, hints: readonly Hint[]): void {
    const mine = this.#kept.get(id);
    if (mine === undefined) return;
    for (const { key, version } of hints) {
      const known = mine.get(key);
      if (known?.version !== version) continue;
      this.#journal?.drop(id, known);
      this.#drop(id, mine, key);
    }
    if (mine.size === 0) this.#kept.delete(id);
  }

  /** A node was repaired, or is no owner any more: nothing is kept for it. */
  settle(id: string): void {
    const mine = this.#kept.get(id) ?? new Shelf();
    for (const [key, known] of [...mine]) {
      this.#journal?.drop(id, known);
      this.#drop(id, mine, key);
    }
    this.#kept.delete(id);
    this.#incomplete.delete(id);
  }
}
