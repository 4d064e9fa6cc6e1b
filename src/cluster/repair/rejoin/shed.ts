/**
 * What a node does with its own when it comes back and others lead what it led: it goes through all
 * that it has, and where that is newer than what any owner in good standing has, it takes over what
 * the leader of the key has. What one of them has stays, since they tell each other.
 *
 * Everything is a merge, so what is to go is outdone, not removed: by the leader's value under a
 * version just above, or by a tombstone under the same version, which wins. So the log of this
 * node says the same when it is read again, and whatever the leader changes from now on is newer.
 */
import type { Timers } from '../../../base/timers.js';
import { type Ask, entriesOf, type Versioned, walk } from '../../../pipeline/scan.js';
import { isMerged, question, repairOf, type Said, saidBy } from '../../replication/said.js';
import type { ShedOrder } from '../hauling.js';
import { gather } from '../repair.js';

/** What shedding works with. */
export interface ShedDeps {
  readonly timers: Timers;
  /** Unix milliseconds. */
  readonly nowMs: () => number;
  readonly askOwn: Ask;
  readonly askPeer: (id: string) => Ask;
  /** Whether a peer may have lost what it had acknowledged. */
  readonly isLacking: (id: string) => boolean;
}

/** What came of a key: nothing when its leader did not answer. */
type Outcome = 'kept' | 'outdone' | undefined;

const PAGE_KEYS = 64;
const PAUSE_MS = 1;

/** Goes through all keys of this node; never throws. */
export function shedOwn(deps: ShedDeps, order: ShedOrder): void {
  const { successorsOf, goesOn, done } = order;
  let shed = 0;
  walk({
    timers: deps.timers,
    ask: deps.askOwn,
    cursor: 0n,
    pageKeys: PAGE_KEYS,
    wanted: goesOn,
    onPage: (page, next) => {
      const each = (one: Versioned, settle: (outcome: Outcome) => void): void =>
        shedOne(deps, successorsOf(one.key), one, settle);
      gather(entriesOf(page), each, (outcomes) => {
        shed += outcomes.filter((outcome) => outcome === 'outdone').length;
        if (outcomes.includes(undefined)) done({ complete: false, shed });
        else next(PAUSE_MS);
      });
    },
    done: (complete) => done({ complete, shed }),
  });
}

function shedOne(
  deps: ShedDeps,
  successors: readonly string[],
  one: Versioned,
  settle: (outcome: Outcome) => void,
): void {
  const [leader] = successors;
  if (leader === undefined) {
    settle('kept');
    return;
  }
  // What this node has was read before: if they have less, it was none of theirs.
  isWithOneOf(deps, successors, one, (isThere) => {
    if (isThere !== false) settle(isThere && 'kept');
    // With one that has lost its memory, this node may have been the majority.
    else if (successors.some(deps.isLacking)) settle('kept');
    else
      deps.askPeer(leader)(question(one.key, true), (response) =>
        outdo(deps, one, response && saidBy(leader, response), settle),
      );
  });
}

/** Asks one after the other who has a key as new as this; nothing when somebody says nothing. */
function isWithOneOf(
  deps: ShedDeps,
  [id, ...others]: readonly string[],
  one: Versioned,
  settle: (isThere: boolean | undefined) => void,
): void {
  if (id === undefined) {
    settle(false);
    return;
  }
  deps.askPeer(id)(question(one.key, false), (response) => {
    const said = response && saidBy(id, response);
    if (said === undefined) settle(undefined);
    else if ((said.version ?? 0n) >= one.version) settle(true);
    else isWithOneOf(deps, others, one, settle);
  });
}

function outdo(
  { askOwn, nowMs }: ShedDeps,
  { key, version }: Versioned,
  said: Said | undefined,
  settle: (outcome: Outcome) => void,
): void {
  if (said === undefined) {
    settle(undefined);
    return;
  }
  askOwn(repairOf(key, outdoing(said, version), nowMs()), (merged) => {
    settle(isMerged(merged) ? 'outdone' : undefined);
  });
}

/** What `said` has, so that it comes after what has `version`. */
function outdoing(said: Said, version: bigint): Said {
  const isThere = said.version !== undefined && !said.tombstone;
  if (said.version !== undefined && said.version > version) return said;
  // What has expired here is listed one below its version.
  if (isThere) return { ...said, version: version + 2n };
  return { ...said, version, tombstone: true };
}
