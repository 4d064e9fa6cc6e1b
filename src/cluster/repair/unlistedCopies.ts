/**
 * Removes the copies that a client's scan could not list. Applications clear a prefix by deleting
 * what a scan lists, and a scan takes each key from its first owner. Each owner evicts on its own,
 * so the others may still have such a key, and would serve it after a failover.
 *
 * After a scan, a node that has evicted keys therefore walks its peers' copies of its share, and
 * evicts those that it lacks. For a peer that it cannot reach, it records a lost write instead, so
 * that the peer forgets them when it returns (`forgetting.ts`).
 */
import { attempt, interrupt, runTask, type Task } from '../../base/task.js';
import { hasValue, OFFERS, walk } from '../../pipeline/walk.js';
import { firstRequest } from '../../protocol/requestReader.js';
import type { Store } from '../../store/store.js';
import { incompleteReason } from '../replication/completeness.js';
import type { LostWrites } from '../replication/lostWrites.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { evictAll, OFFER, type SendBatch, selectByStatus } from './batches.js';
import { isAmong, selectByOwners } from './keySelection.js';
import type { RepairClient } from './repairClient.js';

export interface UnlistedCopiesDeps extends Pick<NodeContext, 'view' | 'progress' | 'clock'> {
  readonly store: Pick<Store, 'clientScans' | 'hasEvictedEarly'>;
  readonly client: Pick<RepairClient, 'isConnected' | 'storeOf'>;
  readonly lostWrites: Pick<LostWrites, 'note'>;
  readonly sendLocalBatch: SendBatch;
}

/** While scans go on, the pause between two rounds of walks is this many times their duration. */
const PAUSE_FACTOR = 20;

export class UnlistedCopies {
  readonly #deps: UnlistedCopiesDeps;
  #scans: number;
  /** The peers that have not been walked since the last scan. */
  readonly #waiting = new Set<string>();
  #walking: string | undefined;
  /** The peers in whose place this node may have listed keys, in the scans that are waiting. */
  readonly #replaced = new Set<string>();
  /** Those of the last tick. A peer may have returned between a scan and the next tick. */
  #lastReplaced: readonly string[] = [];
  /** The monotonic time of the next round; infinite during one. */
  #dueMs = 0;

  constructor(deps: UnlistedCopiesDeps) {
    this.#deps = deps;
    this.#scans = deps.store.clientScans;
  }

  tick(nowMs: number): void {
    const { view, progress, client, clock } = this.#deps;
    if (this.#waiting.size === 0 && this.#walking === undefined) this.#replaced.clear();
    this.#noteScans();
    const away = [...this.#waiting].filter((id) => !client.isConnected(id));
    // The other peers still have the copies too, so they must not confirm them to one that returns.
    if (away.length > 0) this.#noteLosses();
    for (const id of away) this.#waiting.delete(id);
    if (this.#waiting.size === 0 || nowMs < this.#dueMs) return;
    // Such a node lacks keys for other reasons than eviction.
    if (incompleteReason(progress, view) !== undefined) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    runTask(this.#walkAll(), () => {
      const endMs = clock.monotonicMs();
      this.#dueMs = endMs + PAUSE_FACTOR * (endMs - nowMs);
    });
  }

  #noteScans(): void {
    const { store, view, client, clock } = this.#deps;
    const { clientScans } = store;
    const earlier = this.#lastReplaced;
    const isListing = (id: string): boolean =>
      client.isConnected(id) && view.isAlive(id) && view.isInSync(id);
    this.#lastReplaced = view.peerIds.filter((id) => !isListing(id));
    if (clientScans === this.#scans) return;
    this.#scans = clientScans;
    if (!store.hasEvictedEarly(clock.nowMs())) return;
    for (const id of view.peerIds) this.#waiting.add(id);
    for (const id of [...earlier, ...this.#lastReplaced]) this.#replaced.add(id);
  }

  /** Records a lost write for each peer that has yet to be walked to the end. */
  #noteLosses(): void {
    const ids = this.#walking === undefined ? this.#waiting : [...this.#waiting, this.#walking];
    for (const id of ids) this.#deps.lostWrites.note(id);
  }

  *#walkAll(): Task {
    for (const id of [...this.#waiting]) {
      if (!this.#waiting.delete(id)) continue;
      this.#walking = id;
      if (!(yield* attempt(this.#walk(id)))) this.#waiting.add(id);
    }
    this.#walking = undefined;
  }

  *#walk(id: string): Task {
    const { view, client, sendLocalBatch } = this.#deps;
    const { topology } = view;
    const selection = selectByOwners(view, ([holders = []]) => {
      const first = holders.find((it) => !this.#replaced.has(it.id));
      return first?.id === view.self && isAmong(holders, id);
    });
    const { send, sendBatch } = client.storeOf(id);
    const isStopped = (): boolean => this.#walking !== id || view.topology !== topology;
    yield* walk(send, selection, OFFERS, function* ({ frame }) {
      const lacked = yield* selectByStatus(sendLocalBatch, frame, (it) => it === OFFER.evicted);
      if (isStopped()) interrupt();
      const values = lacked.filter((offer) => hasValue(firstRequest(offer)));
      yield* evictAll(sendBatch, values);
    });
  }

  /** Leaves the remaining work to the peers. */
  stop(): void {
    this.#noteScans();
    this.#noteLosses();
    this.#waiting.clear();
    this.#walking = undefined;
  }
}
