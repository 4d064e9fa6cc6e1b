/**
 * Cluster-wide scan. A cursor is local to one node, and each node lists every key that it stores,
 * so all nodes are scanned and a key is taken only from its first owner. If a node fails, the
 * others are scanned again for its keys. If the topology changes, keys may have migrated between
 * pages, so the whole scan repeats; the API allows duplicates.
 */
import type { ScanPage } from '../../protocol/results.js';
import type { Peer } from './peer.js';
import type { Router } from './router.js';

/** Fetches one page from a node; `cursor` is undefined for the first page. */
export type FetchPage = (
  peer: Peer,
  cursor: bigint | undefined,
  failFast?: boolean,
) => Promise<ScanPage<Uint8Array>>;

/**
 * Yields all pages of one node. A cursor is valid for only one run of the node, so the scan starts
 * over after a restart. The run id is checked after the response, because the request may have been
 * queued across the restart.
 */
async function* pagesOf(
  peer: Peer,
  fetchPage: FetchPage,
): AsyncGenerator<Uint8Array[], void, undefined> {
  let cursor: bigint | undefined;
  let runId: string | undefined;
  do {
    const page: ScanPage<Uint8Array> = await fetchPage(peer, cursor);
    const cursorValid = cursor === undefined || peer.runId === runId;
    runId = peer.runId;
    cursor = cursorValid ? page.cursor : undefined;
    yield page.keys;
  } while (cursor !== 0n);
}

/** The next result from a node: a page, an error, or neither when it has finished. */
interface NodeResult {
  readonly id: string;
  readonly keys?: Uint8Array[];
  readonly error?: unknown;
}

/** Scans several nodes concurrently, yielding pages as they arrive. */
async function* allPages(
  nodes: readonly (readonly [string, Peer])[],
  fetchPage: FetchPage,
): AsyncGenerator<NodeResult, void, undefined> {
  const pending = new Map<string, Promise<NodeResult>>();
  const fetchNext = (id: string, pages: AsyncGenerator<Uint8Array[], void, undefined>): void => {
    const result = pages.next().then(
      ({ done, value }): NodeResult => (done ? { id } : { id, keys: value }),
      (error: unknown): NodeResult => ({ id, error }),
    );
    pending.set(id, result);
  };
  const scans = new Map(nodes.map(([id, peer]) => [id, pagesOf(peer, fetchPage)]));
  for (const [id, pages] of scans) fetchNext(id, pages);
  while (pending.size > 0) {
    const result = await Promise.race(pending.values());
    pending.delete(result.id);
    const pages = scans.get(result.id);
    if (result.keys !== undefined && pages !== undefined) fetchNext(result.id, pages);
    yield result;
  }
}

function unreachableOwners(router: Router): Set<string> {
  return new Set(router.owners().flatMap(([id, peer]) => (peer.failed ? [id] : [])));
}

/** Waits for a node that cannot be connected to only if the others do not have all its keys. */
function withoutNeedlessWait(router: Router, fetchPage: FetchPage): FetchPage {
  return (peer, cursor) => {
    if (peer.up) return fetchPage(peer, cursor);
    return fetchPage(peer, cursor, true).catch((error) => {
      if (!peer.failed || router.canTolerate(unreachableOwners(router))) throw error;
      return fetchPage(peer, cursor);
    });
  };
}

/**
 * One pass over the cluster under the current topology. Each round scans the nodes that have not
 * failed. Later rounds yield only keys whose responsible node has failed since the round before.
 * Throws if some keys may have no reachable owner.
 */
async function* scanOwners(
  router: Router,
  fetchPage: FetchPage,
  { database, everyCopy }: ScanDeps,
) {
  // Avoids waiting for nodes that are known to be unreachable, if others have their keys.
  const failed = unreachableOwners(router);
  if (!router.canTolerate(failed)) failed.clear();
  let skippedBefore: ReadonlySet<string> | undefined;
  let lastError: unknown;
  do {
    const skipped = new Set(failed);
    const isMissing = (key: Uint8Array): boolean =>
      skippedBefore === undefined ||
      skipped.has(router.scanOwnerOf(key, skippedBefore, database) ?? '');
    const nodes = router.owners().filter(([id]) => !skipped.has(id));
    if (nodes.length === 0) throw lastError;
    for await (const { id, keys = [], error } of allPages(nodes, fetchPage)) {
      if (error !== undefined) {
        lastError = error;
        failed.add(id);
        if (!router.canTolerate(failed)) throw error;
      }
      yield keys.filter(
        (key) => everyCopy || (router.scanOwnerOf(key, skipped, database) === id && isMissing(key)),
      );
    }
    skippedBefore = skipped;
  } while (failed.size > skippedBefore.size);
}

export interface ScanDeps {
  readonly fetchPage: FetchPage;
  readonly database: number;
  /** Whether keys are taken from all nodes that have them. */
  readonly everyCopy?: boolean;
  /** Resolves once the client has found out if it is talking to a cluster. */
  readonly discover: () => Promise<unknown>;
}

/** Yields all keys of the cluster, or of the standalone node, in pages. */
export async function* scanCluster(
  router: Router,
  deps: ScanDeps,
): AsyncGenerator<Uint8Array[], void, undefined> {
  const { fetchPage, discover } = deps;
  if (!router.discovered) await discover();
  const { single } = router;
  if (single !== undefined) {
    yield* pagesOf(single, fetchPage);
    // If the node has since joined a cluster, keys may have migrated to other nodes.
    if (router.single === single) return;
  }
  for (;;) {
    const { topology } = router;
    yield* scanOwners(router, withoutNeedlessWait(router, fetchPage), deps);
    if (router.topology === topology) return;
  }
}
