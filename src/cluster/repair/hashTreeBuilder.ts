/**
 * Scans the local store to build the hash tree of the keys shared with a peer, or to list the keys
 * in given leaves. The scan runs on the main thread in slices of about a millisecond, with pauses
 * twice as long, and does not involve the server threads.
 */
import type { Clock } from '../../base/clock.js';
import { slotOf } from '../../base/slot.js';
import type { Timers } from '../../base/timers.js';
import {
  entryOf,
  type ScanEntry,
  type SendRequest,
  scanPages,
  type Visitor,
  visitEntries,
} from '../../pipeline/scan.js';
import type { HashTree } from './hashTree.js';

/** Whether both nodes own the key `bytes[start, end)`, whose hash slot is `slot`. */
export type SharedKeyFilter = (
  slot: number,
  bytes: Uint8Array,
  start: number,
  end: number,
) => boolean;

/** The filter of two nodes that own no partition in common, which need no scan. */
export const NOTHING_SHARED: SharedKeyFilter = () => false;

export interface TreeScanDeps {
  readonly timers: Timers;
  readonly clock: Clock;
  readonly send: SendRequest;
  readonly isShared: SharedKeyFilter;
  readonly shouldContinue: () => boolean;
}

/** About one millisecond of work. */
const PAGE_KEYS = 4096;
const PAUSE_MIN_MS = 1;
const PAUSE_MAX_MS = 20;

/** Called for each shared key with its slot and its scan entry. */
type SharedVisitor = (slot: number, ...entry: Parameters<Visitor>) => void;

function scanSharedKeys(
  deps: TreeScanDeps,
  visitor: SharedVisitor,
  done: (complete: boolean) => void,
): void {
  const { timers, clock, send, isShared, shouldContinue } = deps;
  if (isShared === NOTHING_SHARED) {
    timers.soon(() => done(shouldContinue()));
    return;
  }
  scanPages({
    timers,
    send,
    shouldContinue,
    done,
    pageKeys: PAGE_KEYS,
    onPage: (page, next) => {
      const beganMs = clock.monotonicMs();
      visitEntries(page, (bytes, start, end, low, high, fingerprint) => {
        const slot = slotOf(bytes, start, end);
        if (isShared(slot, bytes, start, end))
          visitor(slot, bytes, start, end, low, high, fingerprint);
      });
      const tookMs = clock.monotonicMs() - beganMs;
      next(Math.max(PAUSE_MIN_MS, Math.min(PAUSE_MAX_MS, 2 * tookMs)));
    },
  });
}

/** Adds all shared keys to `tree`. `done` reports whether the scan completed. */
export function buildHashTree(
  deps: TreeScanDeps,
  tree: HashTree,
  done: (complete: boolean) => void,
): void {
  const visitor: SharedVisitor = (slot, bytes, start, end, low, high, fingerprint) =>
    tree.add(slot, bytes, start, end, low, high, fingerprint);
  scanSharedKeys(deps, visitor, done);
}

/**
 * Lists the keys in `leaves`; undefined on failure. Stops after `max + 1` keys to signal overflow.
 */
export function listLeafKeys(
  deps: TreeScanDeps,
  { tree, leaves, max }: { tree: HashTree; leaves: ReadonlySet<number>; max: number },
  done: (keys: readonly ScanEntry[] | undefined) => void,
): void {
  const keys: ScanEntry[] = [];
  const shouldContinue = (): boolean => keys.length <= max && deps.shouldContinue();
  const visitor: SharedVisitor = (slot, bytes, start, end, low, high, fingerprint) => {
    if (keys.length > max || !leaves.has(tree.leafOf(slot, bytes, start, end))) return;
    keys.push(entryOf(bytes.slice(start, end), low, high, fingerprint));
  };
  scanSharedKeys({ ...deps, shouldContinue }, visitor, (complete) => {
    done(complete || keys.length > max ? keys : undefined);
  });
}
