/** The copies of durable databases that this node is making for backups, on its main thread. */
import type { BackupPageRequest } from '../../admin/operations.js';
import { ignore } from '../../base/ignore.js';
import type { Timer } from '../../base/timers.js';
import { selectPartitions } from '../../cluster/repair/keySelection.js';
import { SERVES } from '../../cluster/shared/durableState.js';
import type { ReplicationProgress } from '../../cluster/shared/replicationProgress.js';
import { durablePartitionOf } from '../../topology/replicaSets.js';
import type { ClusterView } from '../../topology/view.js';
import { MAX_PAUSE_MS } from './backup.js';
import { PointInTimeCopy, type PointInTimeCopyDeps, type Share } from './pointInTimeCopy.js';
import { mastersOf } from './pointInTimeReader.js';

export interface PointInTimeSourceDeps extends PointInTimeCopyDeps {
  readonly view: ClusterView;
  readonly progress: ReplicationProgress | undefined;
}

interface OpenCopy {
  readonly pages: AsyncGenerator<Uint8Array>;
  readonly unsubscribe: () => void;
  /** The latest page, which a peer asks for again if it has lost the response. */
  last?: { readonly page: number; readonly records: Promise<Uint8Array | null> };
  /** Frees the copy if the node that reads it has failed. */
  idleTimer?: Timer;
}

/** The copy must outrun the writers, although each page takes a round trip. */
const PAGE_BYTES = 1024 * 1024;
/** After this time even an empty page is returned, or else clients would give up on the backup. */
const MAX_SILENCE_MS = 500;
const NEW_MASTER = 'it has a new master';

export class PointInTimeSource {
  readonly #deps: PointInTimeSourceDeps;
  readonly #copies = new Map<string, OpenCopy>();

  constructor(deps: PointInTimeSourceDeps) {
    this.#deps = deps;
  }

  async page(request: BackupPageRequest): Promise<Uint8Array | null> {
    const { id, page } = request;
    if (page === undefined) return this.#close(id);
    const copy = this.#copies.get(id) ?? (page === 0 ? this.#open(request) : undefined);
    if (copy?.last?.page === page) return copy.last.records;
    if (copy === undefined || page !== (copy.last?.page ?? -1) + 1)
      throw new Error('its master has restarted');
    copy.idleTimer?.cancel();
    copy.idleTimer = this.#deps.timers.after(MAX_PAUSE_MS, () => this.#close(id)).unref();
    copy.last = { page, records: this.#next(copy) };
    return copy.last.records;
  }

  async #next({ pages }: OpenCopy): Promise<Uint8Array | null> {
    const { clock, timers } = this.#deps;
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    for (const deadlineMs = clock.monotonicMs() + MAX_SILENCE_MS; ; ) {
      const { done, value } = await pages.next();
      if (done && bytes === 0) return null;
      if (!done) chunks.push(value);
      bytes += value?.length ?? 0;
      if (done || bytes >= PAGE_BYTES || clock.monotonicMs() >= deadlineMs)
        return Buffer.concat(chunks);
      await new Promise<void>((resolve) => timers.soon(resolve));
    }
  }

  #open({ id, database, masters }: BackupPageRequest): OpenCopy {
    const { view } = this.#deps;
    const selection = { databases: 1 << database };
    const whole = { database, selection, has: () => true, isCurrent: () => true };
    const share = masters === undefined ? whole : this.#shareOf(database, masters);
    const copy = new PointInTimeCopy(this.#deps, share);
    const unsubscribe = view.onTopology(() => {
      if (masters === undefined) return;
      if (view.topology && mastersOf(view.topology, database).fingerprint === masters) return;
      copy.changes.failure ??= NEW_MASTER;
    });
    const open = { pages: copy.pages(), unsubscribe };
    this.#copies.set(id, open);
    return open;
  }

  /** The partitions of which this node is the master. */
  #shareOf(database: number, fingerprint: bigint): Share {
    const { view, progress } = this.#deps;
    const { topology } = view;
    const all = topology && mastersOf(topology, database);
    if (!topology || !progress || all?.fingerprint !== fingerprint) throw new Error(NEW_MASTER);
    const own = new Set(all.masters.flatMap(([it, master]) => (master === view.self ? it : [])));
    const has = (bytes: Uint8Array, at = 0, end = bytes.length): boolean =>
      own.has(durablePartitionOf(topology, bytes, at, end));
    const partitions = selectPartitions(view, (it) =>
      typeof it === 'number' ? own.has(it) : has(it),
    );
    const isCurrent = (): boolean =>
      progress.replicaState.isLeaseValid &&
      [...own].every((it) => progress.durable.serves(it) >= SERVES.reads);
    return { database, selection: { ...partitions, databases: 1 << database }, has, isCurrent };
  }

  #close(id: string): null {
    const copy = this.#copies.get(id);
    this.#copies.delete(id);
    copy?.idleTimer?.cancel();
    copy?.unsubscribe();
    copy?.pages.return(undefined).catch(ignore);
    return null;
  }
}
