/**
 * Keeps a node out of a cluster whose clears would remove its keys: a clear covers every older
 * version, also one that arrives later. With new versions, such keys would overwrite the cluster's
 * values and undo its clear, so that is left to the operator.
 */
import { type ClearVersions, clearVersionOf, databaseOf } from '../../base/databases.js';
import type { Runtime } from '../../base/runtime.js';
import { entriesOf, type ScanEntry, type SendRequest, scanPages } from '../../pipeline/scan.js';

export interface ClearCheck {
  /** The latest clears of this node's own cluster; undefined if there were none. */
  own(): ClearVersions | undefined;
  /** Calls back with the reason why this node cannot accept these clears, or an empty string. */
  check(clears: ClearVersions, done: (refusal: string) => void): void;
}

export interface ClearCheckDeps {
  readonly runtime: Runtime;
  readonly requestLocal: SendRequest;
  readonly items: () => number;
  readonly clusterClear: { readonly versions: ClearVersions };
}

const PAGE_KEYS = 4096;
const refusalFor = ({ key }: ScanEntry): string =>
  `the node has keys in database ${databaseOf(key)} that the cluster's last clear would remove: ` +
  'clear the node or empty its data directory. To keep the keys, back them up first, and restore ' +
  'them to the cluster without --merge';

export function createClearCheck(deps: ClearCheckDeps): ClearCheck {
  const { runtime, requestLocal, items, clusterClear } = deps;
  const check: ClearCheck['check'] = (clears, done) => {
    if (items() === 0) return done('');
    // A tombstone has no fingerprint.
    const isLost = ({ key, version, fingerprint }: ScanEntry): boolean =>
      fingerprint !== 0 && version <= clearVersionOf(clears, databaseOf(key));
    scanPages({
      timers: runtime.timers,
      send: requestLocal,
      pageKeys: PAGE_KEYS,
      shouldContinue: () => true,
      onPage: (page, next) => {
        const lost = entriesOf(page).find(isLost);
        return lost === undefined ? next(0) : done(refusalFor(lost));
      },
      done: (complete) => done(complete ? '' : 'the node failed to scan its keys; try again'),
    });
  };
  const own = () => (clusterClear.versions.some(Boolean) ? clusterClear.versions : undefined);
  return { own, check };
}
