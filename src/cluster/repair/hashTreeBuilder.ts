/**
 * Scans the local store to build the hash tree of the keys shared with a peer, or to list the keys
 * in given leaves. The scan runs on the main thread in slices of about a millisecond, with pauses
 * twice as long, and does not involve the server threads.
 */
import { slotOf } from '../../base/slot.js';
import {
  entryOf,
  type ScanEntry,
  scanPages,
  type Visitor,
  visitEntries,
} from '../../pipeline/scan.js';
import type { NodeContext } from '../replication/nodeContext.js';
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

export interface TreeScanDeps extends Pick<NodeContext, 'clock' | 'timers' | 'sendLocal'> {
  readonly isShared: SharedKeyFilter;
  readonly shouldContinue: () => boolean;
}

/** Maximum keys in a list. With more differences the peer streams instead. */
export const LIST_KEYS_MAX = 65_536;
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
  const { timers, clock, sendLocal, isShared, shouldContinue } = deps;
  if (isShared === NOTHING_SHARED) {
    timers.soon(() => done(shouldContinue()));
    return;
  }
  scanPages({
    timers,
    send: sendLocal,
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

/** Lists the keys in `leaves`; undefined on failure. One key over the maximum signals overflow. */
export function listLeafKeys(
  deps: TreeScanDeps,
  tree: HashTree,
  leaves: ReadonlySet<number>,
  done: (keys: readonly ScanEntry[] | undefined) => void,
): void {
  const keys: ScanEntry[] = [];
  const shouldContinue = (): boolean => keys.length <= LIST_KEYS_MAX && deps.shouldContinue();
  const visitor: SharedVisitor = (slot, bytes, start, end, low, high, fingerprint) => {
    if (keys.length > LIST_KEYS_MAX || !leaves.has(tree.leafOf(slot, bytes, start, end))) return;
    keys.push(entryOf(bytes.slice(start, end), low, high, fingerprint));
  };
  scanSharedKeys({ ...deps, shouldContinue }, visitor, (complete) => {
    done(complete || keys.length > LIST_KEYS_MAX ? keys : undefined);
  });
}
