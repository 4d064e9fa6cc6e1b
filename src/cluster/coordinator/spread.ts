/**
 * Sees to it that enough owners have what this node has of a key. That is for changes whose way
 * through the feeds counts for nothing: they were told under one configuration while others knew a
 * later one, or were given up on the way (`claims.ts`). Each owner is told once more, and then
 * asked what it has, under the configuration that this node knows; whoever knows a later one says
 * so, and all begins anew once that is known here.
 *
 *   own store ─▶ MERGE ─▶ owner ─▶ has it? ─▶ counts
 *                                     └ knows more ─▶ again, under that
 */
import type { Level } from '../../protocol/levels.js';
import { STATUS } from '../../protocol/status.js';
import { LEVEL_ALL } from '../../protocol/wire.js';
import {
  countedQuestion,
  isMerged,
  question,
  repairOf,
  type Said,
  saidBy,
} from '../replication/said.js';
import { Tally } from '../replication/tally.js';
import { type Member, membersOf } from '../topology/configuration.js';
import type { OwnersReadDeps } from './ownersRead.js';
import { Patience } from './patience.js';

/** What is to be with enough owners. */
export interface Spreading {
  readonly key: Uint8Array;
  readonly level: Level;
  /** On the monotonic clock. */
  readonly untilMs: number;
}

/** Begins; `done` is called once enough owners have it, if that comes to pass in time. */
export function spread(deps: OwnersReadDeps, what: Spreading, done: () => void): void {
  deps.inquire(question(what.key, true), (response) => {
    const said = response && saidBy(deps.view.self, response);
    // What was evicted meanwhile can't be told any more.
    if (said?.version !== undefined) new Spread(deps, what, said, done).begin();
  });
}

class Spread {
  readonly #deps: OwnersReadDeps;
  readonly #what: Spreading;
  readonly #said: Said;
  readonly #done: () => void;

  constructor(deps: OwnersReadDeps, what: Spreading, said: Said, done: () => void) {
    this.#deps = deps;
    this.#what = what;
    this.#said = said;
    this.#done = done;
  }

  begin(): void {
    const { view, clock } = this.#deps;
    const { key, level, untilMs } = this.#what;
    if (clock.monotonicMs() >= untilMs) return;
    const groups = view.groupsOf(key).map((group) => group.map(({ id }) => id));
    const tally = new Tally(groups, level);
    const patience = new Patience<boolean>(this.#deps, untilMs, (isThere) => {
      if (isThere === undefined) this.begin();
      else if (isThere) this.#done();
    });
    const note = (id: string, has: boolean): void => {
      const verdict = has ? tally.acknowledge(id) : tally.fail(id);
      if (verdict !== 'open') patience.end(verdict === 'reached', verdict === 'reached');
    };
    const owners = new Set(groups.flat());
    for (const member of membersOf(view.configuration)) {
      if (member.id === view.self) note(member.id, true);
      else if (owners.has(member.id)) this.#tell(member, patience, (has) => note(member.id, has));
    }
  }

  #tell(member: Member, patience: Patience<boolean>, note: (has: boolean) => void): void {
    const { forwarder, clock, view } = this.#deps;
    const { key, untilMs } = this.#what;
    const { number = 0 } = view.configuration ?? {};
    forwarder.ask(member, repairOf(key, this.#said, clock.nowMs()), untilMs, (merged) => {
      if (!isMerged(merged)) {
        note(false);
        return;
      }
      // Also who lost its memory: what it is told from now on counts.
      forwarder.ask(member, countedQuestion(key, LEVEL_ALL, number), untilMs, (response) => {
        if (response?.status === STATUS.VERSION_MISMATCH) patience.begin();
        const has = response && saidBy(member.id, response)?.version;
        note(has !== undefined && has >= (this.#said.version ?? 0n));
      });
    });
  }
}
