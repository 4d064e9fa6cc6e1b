/**
 * Absence: what a node does that was away for longer than tombstones live. What was deleted
 * meanwhile has no tombstone any more, so for all that comparisons tell it might as well be missing
 * elsewhere, and this node would serve it and give it back to the others.
 *
 *   in touch (at least half of the members reached) ─▶ noted, in the data folder every ten minutes
 *   in touch again, 24 hours and more later ─▶ asks the others up to when they know of deletions
 *        ├ nobody of a majority knows so much more ─▶ all were away: nothing was missed
 *        └ some do ─▶ own keys, page by page ─▶ older than 24 hours, and none of those owners who
 *                     know has anything of it ─▶ dropped, as what is not owned is
 *
 * To drop everything at once would be shorter, and lose what only this node has: where all owners
 * of a key were away, or what it was told in the last 24 hours. What others have newer comes from
 * comparisons, as ever. Until this is over the node says so to who wants to compare itself with
 * it, who then tries again later, and it does not count as an owner; and it stays unsure as long as
 * it can't ask a majority.
 *
 * Who is alone in its cluster misses nothing.
 */
import type { Clock } from '../../../base/clock.js';
import type { Log } from '../../../base/logger.js';
import type { Timers } from '../../../base/timers.js';
import { timeOf } from '../../../base/versionTime.js';
import type { Settle } from '../../../pipeline/localClient.js';
import { type Ask, entriesOf, type Listed, walk } from '../../../pipeline/scan.js';
import { STATUS } from '../../../protocol/status.js';
import { LEVEL_ALL } from '../../../protocol/wire.js';
import { TOMBSTONE_MS } from '../../replication/change.js';
import type { Doubts } from '../../replication/doubts.js';
import { countedQuestion, purgeOf, saidBy } from '../../replication/said.js';
import { membersOf } from '../../topology/configuration.js';
import type { ClusterView } from '../../topology/view.js';
import { gather } from '../repair.js';

/** When a node was in touch with its cluster, in Unix milliseconds. */
export interface Touch {
  /** The last time, if it had missed nothing by then. */
  readonly touchedMs: number;
  /** Up to when it can tell others what was deleted; 0 = it never could. */
  readonly knownMs: number;
}

/** Where that is kept over restarts. */
export interface TouchPlace {
  /** Nothing for a node that never was in a cluster; zeros when it is not known. */
  readonly load: () => Touch | undefined;
  /** Throws when it can't be kept. */
  readonly save: (touch: Touch) => void;
}

/** What absences are seen to with. */
export interface AbsenceDeps {
  readonly view: ClusterView;
  /** Where all threads learn whether this node is unsure. */
  readonly doubts: Doubts;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Whether this node begins without any key, and so without any that was deleted. */
  readonly isEmpty: boolean;
  /** Nowhere by default: then a node that starts has nothing to discard either. */
  readonly place?: TouchPlace | undefined;
  /** Whether there is a connection to a peer. */
  readonly isConnected: (id: string) => boolean;
  /** Asks a peer up to when it knows what was deleted; settled once, later. */
  readonly askKnown: (id: string, settle: (knownMs: number | undefined) => void) => void;
  /** Asks this node's own store. */
  readonly askOwn: Ask;
  /** Asks the store of a peer. */
  readonly ask: (id: string, request: Uint8Array, settle: Settle) => void;
}

const SAVE_EVERY_MS = 600_000;
const LOOK_EVERY_MS = 1_000;
/** After an attempt that did not come to its end. */
const AGAIN_MS = 5_000;
const PAGE_KEYS = 256;
const PAUSE_MS = 2;

/** What became of a key; `open` when somebody did not answer. */
type Fate = 'kept' | 'dropped' | 'open';

/** See the top of this file. */
export class Absence {
  readonly #deps: AbsenceDeps;
  /** When this node was in touch last and had missed nothing, Unix ms. */
  #touchedMs: number;
  /** When it came back from its last long absence, or started. */
  #backMs: number;
  /** Up to when it knew before that what was deleted. */
  #earlierMs: number;
  #savedMs: number;
  #alone = false;
  #busy = false;
  #dueMs = 0;
  #stopped = false;
  #complained = false;

  constructor(deps: AbsenceDeps) {
    this.#deps = deps;
    const nowMs = deps.clock.nowMs();
    const saved = deps.place?.load();
    this.#savedMs = saved?.touchedMs ?? 0;
    this.#touchedMs = deps.isEmpty || saved === undefined ? nowMs : saved.touchedMs;
    this.#backMs = nowMs;
    this.#earlierMs = deps.isEmpty ? 0 : (saved?.knownMs ?? 0);
    deps.doubts.setUnsure(this.#isLate);
    deps.view.onConfiguration(() => this.#arrange());
    this.#arrange();
  }

  /**
   * Up to when this node can tell what was deleted, in Unix milliseconds. Not at once when it comes
   * back: of what is deleted from then on there are tombstones for a day. And others who were away
   * at the same time would drop what only they have, if it said that it has been here.
   */
  get knownMs(): number {
    const isBackForLong = this.#touchedMs - this.#backMs > TOMBSTONE_MS;
    return isBackForLong ? this.#touchedMs : this.#earlierMs;
  }

  /** Whether this node may have what was deleted while it was away. */
  get isUnsure(): boolean {
    return this.#deps.doubts.isUnsure;
  }

  /** Looks whether this node is in touch, once a second; `nowMs` is monotonic. */
  tick(nowMs: number): void {
    if (nowMs < this.#dueMs || this.#busy || this.#stopped) return;
    this.#dueMs = nowMs + LOOK_EVERY_MS;
    const isLate = this.#isLate;
    // Before anybody is reached: whoever is first must not take this node at its word.
    if (isLate) this.#deps.doubts.setUnsure(true);
    if (!this.#isInTouch()) return;
    if (isLate) this.#ask();
    else this.#touch();
  }

  /** Ends what is under way, and keeps what is known. */
  stop(): void {
    if (!this.isUnsure && !this.#stopped) this.#save();
    this.#stopped = true;
  }

  /** Looks before others join as well: nobody has this node look while it is alone. */
  #arrange(): void {
    const wasAlone = this.#alone;
    this.#alone = this.#deps.view.selfIndex >= 0 && this.#others().length === 0;
    if ((wasAlone || this.#alone) && !this.#stopped) this.#touch();
  }

  /** Whether tombstones may be gone that were made since this node was in touch. */
  get #isLate(): boolean {
    return this.#deps.clock.nowMs() - this.#touchedMs > TOMBSTONE_MS;
  }

  #others(): string[] {
    const { view } = this.#deps;
    return membersOf(view.configuration).flatMap(({ id }) => (id === view.self ? [] : [id]));
  }

  /** Whether so many of the other members make a majority together with this node. */
  #isMajority(count: number): boolean {
    return 2 * (count + 1) > this.#others().length + 1;
  }

  #isInTouch(): boolean {
    const { view, isConnected } = this.#deps;
    const others = this.#others();
    const reached = others.filter(isConnected).length;
    // Of two nodes, one goes on alone: the other one has missed what was deleted, and not both.
    return view.selfIndex >= 0 && 2 * (reached + 1) >= others.length + 1;
  }

  /** Nothing was missed up to now. */
  #touch(): void {
    this.#deps.doubts.setUnsure(false);
    this.#touchedMs = this.#deps.clock.nowMs();
    // Also when a clock went back.
    if (Math.abs(this.#touchedMs - this.#savedMs) >= SAVE_EVERY_MS) this.#save();
  }

  #save(): void {
    const { place, log } = this.#deps;
    this.#savedMs = this.#touchedMs;
    try {
      place?.save({ touchedMs: this.#touchedMs, knownMs: this.knownMs });
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      if (!this.#complained) log.warn({ reason }, 'it is not kept when this node was in touch');
      this.#complained = true;
    }
  }

  /** Asks who knows what was deleted while this node was not in touch. */
  #ask(): void {
    this.#busy = true;
    const others = this.#others();
    gather(others, this.#deps.askKnown, (times) => {
      const heard = times.filter((time) => time !== undefined).length;
      const later = others.filter((_, n) => (times[n] ?? 0) - this.#touchedMs > TOMBSTONE_MS);
      if (this.#stopped || !this.#isMajority(heard)) this.#end(false);
      else if (later.length === 0) this.#end(true);
      else this.#discard(new Set(later));
    });
  }

  #end(complete: boolean): void {
    this.#busy = false;
    if (this.#stopped) return;
    if (!complete) {
      this.#dueMs = this.#deps.clock.monotonicMs() + AGAIN_MS;
      return;
    }
    this.#earlierMs = this.knownMs;
    this.#backMs = this.#deps.clock.nowMs();
    this.#touch();
  }

  /** Drops what may have been deleted while others were in touch. */
  #discard(others: ReadonlySet<string>): void {
    const { timers, askOwn, clock, log } = this.#deps;
    const beforeMs = clock.nowMs() - TOMBSTONE_MS;
    let [open, dropped] = [0, 0];
    const sinceMs = this.#touchedMs;
    log.info({ sinceMs }, 'away for longer than tombstones live: asking of what is as old');
    walk({
      timers,
      ask: askOwn,
      cursor: 0n,
      pageKeys: PAGE_KEYS,
      wanted: () => !this.#stopped && this.#isInTouch(),
      onPage: (page, next) => {
        const old = entriesOf(page).filter(({ version }) => timeOf(version) < beforeMs);
        const each = (one: Listed, settle: (fate: Fate) => void): void =>
          this.#settle(one, others, settle);
        gather(old, each, (fates) => {
          open += fates.filter((fate) => fate === 'open').length;
          dropped += fates.filter((fate) => fate === 'dropped').length;
          next(PAUSE_MS);
        });
      },
      done: (whole) => {
        const complete = whole && open === 0;
        log.info({ dropped, complete }, 'dropped what nobody else has any more');
        this.#end(complete);
      },
    });
  }

  #settle(
    { key, version }: Listed,
    others: ReadonlySet<string>,
    settle: (fate: Fate) => void,
  ): void {
    const { view, ask } = this.#deps;
    // An owner to be may not have got it yet.
    const [owners = []] = view.groupsOf(key);
    const asked = owners.map(({ id }) => id).filter((id) => others.has(id));
    if (asked.length === 0) {
      settle('kept');
      return;
    }
    const { number = 0 } = view.configuration ?? {};
    const question = countedQuestion(key, LEVEL_ALL, number, false);
    const askOne = (id: string, heard: (has: boolean | undefined) => void): void =>
      ask(id, question, (response) => {
        const said = response && saidBy(id, response);
        heard(said && said.version !== undefined);
      });
    gather(asked, askOne, (have) => {
      if (have.includes(true)) settle('kept');
      else if (have.includes(undefined)) settle('open');
      else this.#drop(key, version, settle);
    });
  }

  /** As what is not owned is dropped: it is not known that it was deleted. */
  #drop(key: Uint8Array, version: bigint, settle: (fate: Fate) => void): void {
    this.#deps.askOwn(purgeOf(key, version), (dropped) => {
      if (dropped?.status === STATUS.OK) settle('dropped');
      // It is newer by now, or gone.
      else settle(dropped?.status === STATUS.NOT_FOUND ? 'kept' : 'open');
    });
  }
}
