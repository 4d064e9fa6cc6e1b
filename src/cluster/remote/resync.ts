/**
 * Resynchronization: this node streams the keys that it holds from each member of a remote cluster,
 * one member at a time. That covers every write that replication did not deliver. It runs hourly,
 * and when `RemoteCluster` schedules it.
 *
 * It copies no key that this node has evicted or cleared, and nothing while the clusters are
 * separated (`lastContact.ts`).
 */
import type { Logger } from '../../base/logger.js';
import type { Runtime } from '../../base/runtime.js';
import type { TokenBucket } from '../../base/tokenBucket.js';
import { versionTimeMs } from '../../base/versionTime.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { LEVEL_QUORUM } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { Member, Topology } from '../../topology/topology.js';
import type { ClusterView } from '../../topology/view.js';
import type { SendBatch } from '../repair/batches.js';
import { streamFrom } from '../repair/streaming.js';
import { decodeReplicaResponse, quorumPeekRequest } from '../replication/replicaRequests.js';
import type { ReplicationProgress } from '../replication/replicationProgress.js';
import type { Forwarder } from '../transport/forwarder.js';
import type { RemoteContacts } from './remoteContacts.js';

export interface ResyncDeps extends Runtime {
  /** The name of the remote cluster. */
  readonly name: string;
  readonly log: Logger;
  /** The view of the local cluster. */
  readonly view: ClusterView;
  readonly progress: Pick<ReplicationProgress, 'maxVersionLeadMs'>;
  readonly store: Pick<Store, 'clearVersion' | 'isRejectingWrites'>;
  readonly sendLocal: SendRequest;
  readonly sendLocalBatch: SendBatch;
  /** Has links of its own, so that a scan does not delay replicated writes. */
  readonly forwarder: Forwarder;
  readonly bandwidth: TokenBucket;
  readonly lastContact: Pick<RemoteContacts, 'advance' | 'isSeparated'>;
  /** Returns the remote member if its link is up. */
  readonly connected: (id: string) => Member | undefined;
}

const INTERVAL_MS = 3_600_000;
/** Lets several triggers share one resync. */
const DELAY_MS = 1_000;
const RETRY_MS = 2_000;
/** Minimum delay after deferring future timestamps: a wrong clock tends to stay wrong. */
const DEFERRED_MIN_DELAY_MS = 10_000;
const REQUEST_TIMEOUT_MS = 30_000;
/** Pause between pages, to limit the impact on client traffic. */
const PAGE_PAUSE_MS = 4;
/** The listed size of a key, as an estimate for the rate limit. */
const LISTED_KEY_BYTES = 48;
/** A key that is not expected to exist: the response to its peek has the clear version. */
const PROBE_KEY = Buffer.from('\0resync');

export class Resync {
  /** Streams completed, and items and tombstones received, since the node started. */
  readonly stats = { runs: 0, items: 0 };
  readonly #deps: ResyncDeps;
  /** The monotonic time of each outstanding resync, by member. */
  readonly #dueMs = new Map<string, number>();
  #ids: readonly string[] = [];
  /** Undefined until the periodic resync has finished. */
  #nextPeriodicMs: number | undefined;
  #isRunning = false;
  #isStopped = false;

  constructor(deps: ResyncDeps) {
    this.#deps = deps;
    this.#nextPeriodicMs = deps.clock.monotonicMs() + INTERVAL_MS;
  }

  /** Whether a resync from a connected member is running or outstanding. */
  get isPending(): boolean {
    const { connected } = this.#deps;
    return this.#isRunning || [...this.#dueMs.keys()].some((id) => connected(id) !== undefined);
  }

  setMembers(ids: readonly string[]): void {
    this.#ids = ids;
    for (const id of this.#dueMs.keys()) if (!ids.includes(id)) this.#dueMs.delete(id);
  }

  /** Schedules a resync from a member in `inMs` at the latest. */
  schedule(id: string, inMs = DELAY_MS): void {
    const dueMs = this.#deps.clock.monotonicMs() + inMs;
    if (this.#ids.includes(id)) this.#dueMs.set(id, Math.min(this.#dueMs.get(id) ?? dueMs, dueMs));
  }

  scheduleAll(): void {
    for (const id of this.#ids) this.schedule(id);
  }

  /** Starts the next resync that is due, unless one is running. `nowMs` is monotonic. */
  tick(nowMs: number, topology: Topology): void {
    const { connected, store, forwarder } = this.#deps;
    this.#schedulePeriodic(nowMs);
    if (this.#isRunning || this.#dueMs.size === 0 || store.isRejectingWrites) return;
    for (const [id, dueMs] of this.#dueMs) {
      const member = nowMs < dueMs ? undefined : connected(id);
      if (member === undefined) continue;
      this.#dueMs.delete(id);
      this.#isRunning = true;
      void this.#resyncFrom(member, topology).then((againInMs) => {
        this.#isRunning = false;
        forwarder.retain(new Set());
        if (againInMs < INTERVAL_MS) this.schedule(id, againInMs);
      });
      return;
    }
  }

  /**
   * The interval starts when a periodic resync ends. Otherwise one that takes longer would always
   * be pending, and connected clusters would count as separated after a day.
   */
  #schedulePeriodic(nowMs: number): void {
    if (this.#nextPeriodicMs === undefined) {
      if (!this.isPending) this.#nextPeriodicMs = nowMs + INTERVAL_MS;
    } else if (nowMs >= this.#nextPeriodicMs) {
      this.#nextPeriodicMs = undefined;
      this.scheduleAll();
    }
  }

  /** Resolves to the delay after which it must be repeated, or Infinity. */
  async #resyncFrom(member: Member, { cluster: clusterId, version }: Topology): Promise<number> {
    const { lastContact, store } = this.#deps;
    const remoteClearVersion = await this.#probe(member, version);
    if (remoteClearVersion === undefined || this.#isStopped) return RETRY_MS;
    // A cleared cluster neither holds nor accepts an older key, so no earlier delete matters.
    for (const clearVersion of [remoteClearVersion, store.clearVersion])
      lastContact.advance({ clusterId, timeMs: versionTimeMs(clearVersion) });
    return lastContact.isSeparated(clusterId) ? RETRY_MS : this.#stream(member);
  }

  /**
   * Resolves to the member's clear version, or undefined if it cannot serve a resync now. A
   * recovering node, which may hold deleted keys, declines a peek at `quorum`.
   */
  #probe(member: Member, topologyVersion: number): Promise<bigint | undefined> {
    const request = quorumPeekRequest(PROBE_KEY, LEVEL_QUORUM, topologyVersion, false);
    return new Promise((resolve) =>
      this.#senderTo(member)(request, (response) => {
        const replica = response && decodeReplicaResponse(member.id, response);
        resolve(replica && (replica.clearVersion ?? 0n));
      }),
    );
  }

  #senderTo(member: Member): SendRequest {
    const { forwarder } = this.#deps;
    return (request, callback) => forwarder.request(member, request, this.#deadlineMs, callback);
  }

  get #deadlineMs(): number {
    return this.#deps.clock.monotonicMs() + REQUEST_TIMEOUT_MS;
  }

  async #stream(member: Member): Promise<number> {
    const { name: remote, log, clock, timers, view, store, progress } = this.#deps;
    const { sendLocal, sendLocalBatch, forwarder, bandwidth, connected } = this.#deps;
    const itemsBefore = this.stats.items;
    let deferredUntilMs = Number.POSITIVE_INFINITY;
    const isComplete = await new Promise<boolean>((resolve) =>
      streamFrom(
        {
          timers,
          nowMs: () => clock.nowMs(),
          maxSkewMs: progress.maxVersionLeadMs(clock.nowMs()),
          sendLocal,
          sendLocalBatch,
          sendRemote: this.#senderTo(member),
          sendRemoteBatch: (batch) =>
            forwarder.requestBatch(member, { ...batch, deadlineMs: this.#deadlineMs }),
          // A clear stays in its cluster.
          requestClearVersion: (callback) => callback(0n),
        },
        {
          cursor: 0n,
          aboveVersion: store.clearVersion,
          isWanted: (key) => view.holds(key),
          shouldContinue: () => !this.#isStopped && connected(member.id) !== undefined,
          onPage: (page) => {
            this.stats.items += page.repaired;
            deferredUntilMs = Math.min(deferredUntilMs, page.deferredUntilMs);
            const pauseMs = Math.ceil(bandwidth.take(page.bytes + page.keys * LISTED_KEY_BYTES));
            return Math.max(PAGE_PAUSE_MS, pauseMs);
          },
          done: ({ complete }) => resolve(complete),
        },
      ),
    );
    const items = this.stats.items - itemsBefore;
    if (items > 0)
      log.info({ remote, peer: member.id, items }, 'copied missing keys from a remote cluster');
    if (!isComplete) return RETRY_MS;
    this.stats.runs++;
    return Math.max(deferredUntilMs - clock.nowMs(), DEFERRED_MIN_DELAY_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.#deps.forwarder.stop();
  }
}
