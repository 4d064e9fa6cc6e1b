/**
 * Purges what this node does not own any more, once moves are settled: keys that it has kept from
 * when it was an owner would only take memory, and might come back as old as they are when it
 * becomes one again.
 *
 *   own keys, page by page ─▶ not mine ─▶ an owner: has it that, or newer? ─▶ drop it here
 *                                            └ no, and not forgotten ─▶ give it that first
 *
 * A former owner that was away while partitions moved may be the only one that knows of a change,
 * so nothing goes before an owner has it. Who can't reach an owner keeps the key and tries again.
 * Where owners have roles they take changes behind a fence alone: then the key stays until the next
 * time, when the owner says that it has it.
 * It begins a while after the moves: others may still believe in an older configuration.
 */
import type { Clock } from '../../base/clock.js';
import type { Log } from '../../base/logger.js';
import { slotOf, slotsWhere } from '../../base/slot.js';
import type { Timers } from '../../base/timers.js';
import type { Settle } from '../../pipeline/localClient.js';
import { type Ask, entriesOf, type Page, type Versioned, walk } from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { gather, lacks } from '../repair/repair.js';
import { isMerged, purgeOf, question, repairOf, saidBy } from '../replication/said.js';
import type { Member } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';

/** What purging works with. */
export interface PurgerDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Asks this node's own store. */
  readonly askOwn: Ask;
  /** Asks a member; settled once, later. */
  readonly ask: (member: Member, request: Uint8Array, settle: Settle) => void;
  /** Has a member told of a change, with all else that it is told. */
  readonly tell: (member: Member, change: Uint8Array) => void;
  /** How long after a configuration it begins; a minute by default. */
  readonly afterMs?: number | undefined;
}

/** What purging has come to since the node started. */
export interface PurgeFigures {
  /** Items and tombstones that were dropped. */
  readonly purged: number;
  /** Those of them that an owner had to be given first. */
  readonly handedOver: number;
  /** Those that no owner could be reached for, so that they stayed. */
  readonly kept: number;
}

const AFTER_MS = 60_000;
const AGAIN_MS = 600_000;
const PAGE_KEYS = 256;
/** At most some 25 000 keys a second are looked at, a few thousand of them dropped. */
const LOOK_PAUSE_MS = 10;
const DROP_PAUSE_MS = 50;

type Fate = 'purged' | 'handedOver' | 'kept' | 'gone';

/** See the top of this file. */
export class Purger {
  readonly #deps: PurgerDeps;
  readonly #afterMs: number;
  #figures = { purged: 0, handedOver: 0, kept: 0 };
  /** The configuration that was purged under, or waits for that. */
  #number = -1;
  #dueMs = 0;
  #running = false;
  #stopped = false;

  constructor(deps: PurgerDeps) {
    this.#deps = deps;
    this.#afterMs = deps.afterMs ?? AFTER_MS;
  }

  /** What purging has come to. */
  get figures(): PurgeFigures {
    return this.#figures;
  }

  /** Begins when it is time. */
  tick(nowMs: number): void {
    const { configuration } = this.#deps.view;
    if (this.#running || this.#stopped || configuration === undefined) return;
    if (configuration.number !== this.#number) {
      this.#number = configuration.number;
      this.#dueMs = nowMs + this.#afterMs;
    }
    if (nowMs < this.#dueMs || !this.#mayPurge()) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#purge();
  }

  /** Whether the same holds as when it began, this node is a member, and nothing moves. */
  #mayPurge(): boolean {
    const { configuration, selfIndex } = this.#deps.view;
    const settled = configuration?.number === this.#number && configuration.leaving === undefined;
    return settled && selfIndex >= 0 && !this.#stopped;
  }

  #purge(): void {
    const { timers, askOwn, clock, log } = this.#deps;
    const before = this.#figures;
    const isMine = this.#ownership();
    if (isMine === undefined) return;
    this.#running = true;
    walk({
      timers,
      ask: askOwn,
      cursor: 0n,
      pageKeys: PAGE_KEYS,
      wanted: () => this.#mayPurge(),
      onPage: (page, next) => this.#purgePage(page, isMine, next),
      done: (complete) => {
        this.#running = false;
        const { purged, kept } = this.#figures;
        const again = !complete || kept > before.kept;
        // Somebody with an older configuration may have brought something meanwhile.
        this.#dueMs = clock.monotonicMs() + (again ? this.#afterMs : AGAIN_MS);
        const count = purged - before.purged;
        if (count > 0) log.info({ items: count, complete: !again }, 'purged what others own');
      },
    });
  }

  /** Whether a key is this node's; nothing when all are. */
  #ownership(): ((key: Uint8Array) => boolean) | undefined {
    const { view } = this.#deps;
    if (view.configuration?.partitioner === 'range') return (key) => view.owns(key);
    const mine = slotsWhere((slot) =>
      view.groupsOfSlot(slot).some((group) => group.some(({ id }) => id === view.self)),
    );
    return mine.includes(0) ? (key) => mine[slotOf(key)] === 1 : undefined;
  }

  #purgePage(
    page: Page,
    isMine: (key: Uint8Array) => boolean,
    next: (pauseMs: number) => void,
  ): void {
    const others = entriesOf(page).filter(({ key }) => !isMine(key));
    const settleOne = (one: Versioned, settle: (fate: Fate) => void): void => {
      if (this.#mayPurge()) this.#settle(one, settle);
      else settle('gone');
    };
    gather(others, settleOne, (fates) => {
      const count = (...which: Fate[]): number => fates.filter((one) => which.includes(one)).length;
      const { purged, handedOver, kept } = this.#figures;
      this.#figures = {
        purged: purged + count('purged', 'handedOver'),
        handedOver: handedOver + count('handedOver'),
        kept: kept + count('kept'),
      };
      next(others.length > 0 ? DROP_PAUSE_MS : LOOK_PAUSE_MS);
    });
  }

  #settle({ key, version }: Versioned, settle: (fate: Fate) => void): void {
    const { view, ask } = this.#deps;
    const [owner] = view.askedFor('write', key);
    if (owner === undefined || owner.id === view.self || !view.isAlive(owner.id)) settle('kept');
    else {
      ask(owner, question(key, false), (response) => {
        const said = response && saidBy('', response);
        if (said === undefined) settle('kept');
        else if (lacks(said, version, false)) this.#handOver(owner, { key, version }, settle);
        else this.#drop({ key, version }, 'purged', settle);
      });
    }
  }

  #handOver(owner: Member, listed: Versioned, settle: (fate: Fate) => void): void {
    const { view, ask, tell, askOwn, clock } = this.#deps;
    askOwn(question(listed.key, true), (response) => {
      const said = response && saidBy('', response);
      if (said?.version === undefined) {
        settle('gone');
        return;
      }
      const { version } = said;
      const change = repairOf(listed.key, said, clock.nowMs());
      if (view.isLed) {
        if (!view.isDeposed) tell(owner, change);
        settle('kept');
        return;
      }
      ask(owner, change, (merged) => {
        if (isMerged(merged)) this.#drop({ key: listed.key, version }, 'handedOver', settle);
        else settle('kept');
      });
    });
  }

  #drop({ key, version }: Versioned, fate: Fate, settle: (fate: Fate) => void): void {
    // It may have become this node's again while others were asked.
    if (!this.#mayPurge()) {
      settle('gone');
      return;
    }
    this.#deps.askOwn(purgeOf(key, version), (dropped) => {
      settle(dropped?.status === STATUS.OK ? fate : 'gone');
    });
  }

  /** Ends it at once. */
  stop(): void {
    this.#stopped = true;
  }
}
