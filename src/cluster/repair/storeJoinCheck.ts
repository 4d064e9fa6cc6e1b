/**
 * Makes sure that a node is empty before it asks another cluster for admission. Repair would merge
 * its keys with the cluster's by version, so each side would lose values to the other.
 *
 *   scan for a key ─▶ reject clients on all threads ─▶ scan again ─▶ clear the store
 *
 * The first scan keeps a refusal from disturbing the node's clients. The clear removes tombstones,
 * expired items and the deletes in the data log, all of which would delete older keys of the
 * cluster. It is a local clear, and so ends when the node gets peers (`clusterClear.ts`).
 */
import { CLEAR_ALL, databaseOf } from '../../base/databases.js';
import { pause, runTask, type Task } from '../../base/task.js';
import { entriesOf, readScanPage } from '../../pipeline/scan.js';
import { ask } from '../../pipeline/walk.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_PEEK } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { JoinCheck, JoinCheckRequest } from '../metadata/joinCheck.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { replicatedClearRequest } from '../replication/replicaRequests.js';
import type { ReplicaState } from '../shared/replicaState.js';
import type { ClusterClear } from './clusterClear.js';

export interface StoreJoinCheckDeps
  extends Pick<NodeContext, 'timers' | 'log' | 'view' | 'sendLocal'> {
  readonly store: Pick<Store, 'stats' | 'highestVersion'>;
  readonly progress: { readonly replicaState: ReplicaState };
  readonly clusterClear: Pick<ClusterClear, 'savedCluster' | 'makeLocal'>;
  readonly minThreadGeneration: () => number;
  readonly hasRemotes: boolean;
}

const PAGE_KEYS = 4096;
const POLL_MS = 5;
const MAX_POLLS = 400;
const FAILED = 'the node could not make sure that it is empty; check its log, and try again';
const HAS_REMOTES =
  'the node has keys or tombstones, and a remote cluster that a clear would reach too: back it ' +
  'up if you need its keys, and restart it without its data and with --join';
const refusalFor = (database: number): string =>
  `the node has keys in database ${database}, and only an empty node can join: run ` +
  '"orlop clear --all" on it, or empty its data directory. To keep the keys, run ' +
  '"orlop backup" on it first, and "orlop restore" on the cluster';

export class StoreJoinCheck implements JoinCheck {
  readonly #deps: StoreJoinCheckDeps;
  /** The first one is running, and the others share its result. */
  readonly #requests: JoinCheckRequest[] = [];

  constructor(deps: StoreJoinCheckDeps) {
    this.#deps = deps;
  }

  get keys(): number {
    const { items, tombstones } = this.#deps.store.stats();
    return Math.max(0, items - tombstones);
  }

  get savedCluster(): string | undefined {
    return this.#deps.clusterClear.savedCluster;
  }

  get isRunning(): boolean {
    return this.#requests.length > 0;
  }

  setJoining(isJoining: boolean): void {
    if (!this.isRunning) this.#deps.progress.replicaState.setJoining(isJoining);
  }

  run(request: JoinCheckRequest): void {
    if (this.#requests.push(request) > 1) return;
    runTask(this.#check(request), (refusal) => this.#finish(refusal));
  }

  /** Like each of its steps, returns the reason why the node must stay out, or an empty string. */
  *#check(request: JoinCheckRequest): Task<string> {
    if (request.dropsKeys && !this.#deps.hasRemotes)
      return (yield* this.#rejectClients()) || (yield* this.#clear(request));
    return (
      (yield* this.#requireNoKeys()) ||
      (yield* this.#rejectClients()) ||
      (yield* this.#requireNoKeys()) ||
      (yield* this.#clear(request))
    );
  }

  *#requireNoKeys(): Task<string> {
    const { store, sendLocal, hasRemotes } = this.#deps;
    if (store.stats().items === 0) return '';
    let cursor = 0n;
    do {
      const page = yield* readScanPage(sendLocal, { flags: FLAG_PEEK, cursor, limit: PAGE_KEYS });
      if (page === undefined) return FAILED;
      // A clear, by this check or by the operator, would reach the remote cluster too.
      if (hasRemotes && page.body.length > 0) return HAS_REMOTES;
      const live = entriesOf(page.body).find(({ detail: fingerprint }) => fingerprint !== 0);
      if (live !== undefined) return refusalFor(databaseOf(live.key));
      cursor = page.cursor;
    } while (cursor !== 0n);
    return '';
  }

  /** A thread reports a new generation once it has executed the requests that it had accepted. */
  *#rejectClients(): Task<string> {
    const { view, progress, timers, minThreadGeneration } = this.#deps;
    // A node without a topology has never served any.
    if (view.topology === undefined) return '';
    progress.replicaState.setJoining(true);
    const generation = view.generation + 1;
    view.setMasterState(view.masterState, generation);
    for (let polls = 0; minThreadGeneration() < generation; polls++) {
      if (polls === MAX_POLLS) return FAILED;
      yield* pause(timers, POLL_MS);
    }
    return '';
  }

  *#clear({ dropsKeys, isCurrent }: JoinCheckRequest): Task<string> {
    const { store, clusterClear, sendLocal, hasRemotes, log } = this.#deps;
    const { highestVersion } = store;
    if (!isCurrent()) return FAILED;
    if (highestVersion === 0n || hasRemotes) return '';
    const { keys } = this;
    if (dropsKeys && keys > 0)
      log.warn({ keys }, 'dropping the keys written before this node found its cluster again');
    clusterClear.makeLocal();
    const response = yield* ask(sendLocal, replicatedClearRequest(CLEAR_ALL, highestVersion + 1n));
    return response?.status === STATUS.OK ? '' : FAILED;
  }

  #finish(refusal: string): void {
    const requests = this.#requests.splice(0);
    if (refusal !== '') this.setJoining(false);
    for (const { done } of requests) done(refusal);
  }
}
