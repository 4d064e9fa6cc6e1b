/** Sets up cross-cluster replication from the configuration. Loaded only if there are remotes. */
import type { Timer } from '../../base/timers.js';
import { TokenBucket } from '../../base/tokenBucket.js';
import type { Config } from '../../config/config.js';
import { parseRemoteKeys } from '../../config/remoteSettings.js';
import { type Device, systemDevice } from '../../persistence/disk/device.js';
import { writeBehindDevice } from '../../persistence/disk/writeBehind.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { watchKeys } from '../transport/keyWatch.js';
import { LinkKeyring } from '../transport/linkKeyring.js';
import { createWebSocketLink, type LinkFactory } from '../transport/peerLink.js';
import { RemoteCluster, type RemoteClusterDeps, type RemoteReport } from './remoteCluster.js';

/** The dependencies that the replicator provides. */
export interface ReplicationParts
  extends NodeContext,
    Pick<RemoteClusterDeps, 'store' | 'clocks' | 'credentials' | 'sendLocalBatch' | 'hints'>,
    Pick<RemoteClusterDeps, 'doubts'> {
  readonly makeLink?: LinkFactory;
}

export interface RemoteClustersDeps
  extends ReplicationParts,
    Pick<RemoteClusterDeps, 'fetchPeerContacts'> {
  readonly config: Pick<Config, 'cluster' | 'budget' | 'dataDir' | 'maxStoredBytes'>;
  /** Holds the data directory. Default: the file system. */
  readonly device?: Device | undefined;
}

/** All remote clusters of a node. */
export class RemoteClusters {
  readonly #deps: RemoteClustersDeps;
  readonly clusters: RemoteCluster[];
  readonly #keyrings: LinkKeyring[] = [];
  /** The keys that were given for remote clusters. The others use this cluster's keys. */
  #keys = new Map<string, Uint8Array>();
  readonly #keyWatch: Timer | undefined;
  readonly #unsubscribe: (() => void) | undefined;

  constructor(deps: RemoteClustersDeps) {
    this.#deps = deps;
    const { cluster, budget, dataDir, maxStoredBytes } = deps.config;
    const { remotes = [], remoteKeyFile } = cluster;
    const shared = {
      ...deps,
      makeLink: deps.makeLink ?? createWebSocketLink,
      maxValueBytes: maxStoredBytes,
      localName: cluster.cluster,
      linkName: `peer of ${cluster.cluster}`,
      location:
        dataDir === undefined
          ? undefined
          : { device: deps.device ?? writeBehindDevice(systemDevice), folder: dataDir },
      bandwidth: new TokenBucket(deps.clock, {
        perSecond: cluster.migrationBytesPerSecond,
        burstSeconds: 1,
      }),
      // A budget of their own, so that a remote cluster cannot displace the hints for peers.
      queueBytes: budget.replicationBytes / 2 / remotes.length,
      hintBytes: budget.hintBytes / 2 / remotes.length,
    };
    this.clusters = remotes.map(({ name, seeds, key }) => {
      if (key !== undefined) this.#keys.set(name, key);
      const keys = new LinkKeyring(this.#keysFor(name), name);
      this.#keyrings.push(keys);
      return new RemoteCluster({ ...shared, name, seeds, credentials: { token: '', keys } });
    });
    this.#unsubscribe = deps.credentials.keys?.onChange(() => this.#rekey());
    this.#keyWatch = remoteKeyFile === undefined ? undefined : this.#watchKeys(remoteKeyFile);
  }

  #keysFor(name: string): readonly Uint8Array[] {
    const key = this.#keys.get(name);
    return key === undefined ? (this.#deps.credentials.keys?.all ?? []) : [key];
  }

  #rekey(): void {
    for (const keyring of this.#keyrings) keyring.replace(this.#keysFor(keyring.cluster));
  }

  #watchKeys(file: string): Timer {
    const { log, timers } = this.#deps;
    const onChange = (keys: Map<string, Uint8Array>): void => {
      this.#keys = keys;
      this.#rekey();
    };
    const description = 'remote cluster keys';
    return watchKeys(file, { description, log, timers, parse: parseRemoteKeys, onChange });
  }

  /** Queues the feed's current record, a local write. `nowMs` is Unix time. */
  put(feed: FeedReader, nowMs: number): void {
    for (const cluster of this.clusters) cluster.put(feed, nowMs);
  }

  /** Sends the queued writes and starts resyncs. `nowMs` is monotonic. */
  tick(nowMs: number): void {
    const { progress } = this.#deps;
    const resyncRequests = progress.takeResyncRequests();
    let done = 0;
    let pending = 0;
    for (const cluster of this.clusters) {
      cluster.tick(nowMs, resyncRequests);
      const bits = cluster.resyncBits;
      done |= bits.done;
      pending |= bits.pending;
    }
    progress.setResynced(done & ~pending);
  }

  /** Whether writes are on their way to a connected node. */
  get isSending(): boolean {
    return this.clusters.some(({ isSending }) => isSending);
  }

  reports(): RemoteReport[] {
    return this.clusters.map((cluster) => cluster.report());
  }

  stop(): void {
    this.#keyWatch?.cancel();
    this.#unsubscribe?.();
    for (const cluster of this.clusters) cluster.stop();
  }
}
