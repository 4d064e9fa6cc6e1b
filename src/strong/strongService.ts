/** Sets up the strong keyspace of a real node, which may be standalone, and shuts it down. */

import { Forwarder } from '../cluster/transport/forwarder.js';
import type { PeerCredentials } from '../cluster/transport/peerCredentials.js';
import { isLoopback } from '../config/bindAddress.js';
import type { Config } from '../config/config.js';
import { stateDirOf } from '../config/stateFolder.js';
import { createBootstrap, initialTopology } from '../topology/bootstrap.js';
import { nodeOfRaftId } from '../topology/shards.js';
import { NO_DIGEST } from '../topology/topology.js';
import { ClusterView } from '../topology/view.js';
import { type ConnectStrong, StrongKeyspace } from './keyspace.js';
import { systemLeaseFiles } from './leaseFile.js';
import { LeaseLedger } from './leaseLedger.js';
import type { RaftGroups, RaftGroupsDeps } from './raftGroups.js';
import { isSelfContained } from './savedReplicas.js';
import {
  type FileStorage,
  type RaftStorage,
  type SavedReplica,
  volatileStorage,
} from './storage.js';

export interface StrongServiceDeps
  extends Omit<RaftGroupsDeps, 'storage' | 'memoryBytes' | 'forwarder' | 'leases'> {
  /** Absent on a standalone node. */
  readonly credentials: PeerCredentials | undefined;
  /** While it returns true, no Raft message is sent, so that other nodes take over. */
  readonly isSilent: () => boolean;
  readonly config: Config;
  /** From `openRaftStorage`. */
  readonly storage: FileStorage | undefined;
  /** In place of `storage`, on a node that may yet begin to use its state folder. */
  readonly deferred:
    | (RaftStorage & Pick<FileStorage, 'close'> & { readonly isKept: boolean })
    | undefined;
}

/**
 * A standalone node has no topology, so its groups get a private one with a single member. That
 * member is the one of the saved replicas, so the keys stay when gossip is turned on or off.
 */
function standaloneView({ config, storage, clock, log }: StrongServiceDeps): ClusterView {
  const { cluster: name, strategy, strongShards } = config.cluster;
  const view = new ClusterView();
  const saved = storage?.recovered ?? new Map<number, SavedReplica>();
  if (saved.size > 0 && !isSelfContained(saved)) {
    const message =
      'this node is a member of a cluster, but gossip is disabled; strong keys are unavailable';
    log.error({}, message);
    return view;
  }
  const { cluster = NO_DIGEST, id: raftId = `standalone/${NO_DIGEST}` } = saved.get(0) ?? {};
  const id = nodeOfRaftId(raftId);
  const instanceId = raftId.slice(id.length + 1);
  const settings = { name, strategy, partitioner: 'hash', replicas: 1 } as const;
  const address = { host: 'localhost', port: 1, gossipPort: 1, zone: '' };
  const self = { id, instanceId, ...address, weight: 1, demoted: false };
  const topology = initialTopology(createBootstrap([], undefined, cluster, settings), [self]);
  const shards = Array.from({ length: saved.size || strongShards }, (_, shard) => {
    return { generation: saved.get(shard)?.generation ?? clock.nowMs(), founder: instanceId };
  });
  view.identify(id, instanceId);
  if (topology !== undefined) view.setTopology({ ...topology, shards });
  return view;
}

/** Keeps a link to each member open, because a Raft message is dropped if its link is not up. */
function raftLinks(deps: StrongServiceDeps, credentials: PeerCredentials) {
  const { view } = deps;
  const isUnreachable = (id: string): boolean => view.isUnreachable(id);
  const forwarder = new Forwarder({ ...deps, self: () => view.self, isUnreachable, credentials });
  const unsubscribe = view.onTopology(() => forwarder.setPeers(view.peers));
  const stop = (): void => {
    unsubscribe();
    forwarder.stop();
  };
  return { forwarder, stop };
}

/** A node on a random port has no predecessor: earlier holders know another address. */
function leaseLedger({ config, view, clock, log }: StrongServiceDeps) {
  if (config.dataDir !== undefined || config.port === 0) return undefined;
  const isExposed = !isLoopback(config.host);
  const peerPorts = (): number[] => (isExposed ? [] : view.peers.map(({ port }) => port));
  const files = systemLeaseFiles(config.port, () => stateDirOf(config));
  return new LeaseLedger({
    clock,
    log,
    files,
    isExposed,
    peerPorts,
    isFirstStart: !config.hasLockGrace,
  });
}

export class StrongService {
  readonly groups: RaftGroups;
  readonly connect: ConnectStrong;
  readonly #keyspace: StrongKeyspace;
  readonly #storage: FileStorage | undefined;
  readonly #deferred: StrongServiceDeps['deferred'];
  readonly #links: ReturnType<typeof raftLinks> | undefined;

  constructor(deps: StrongServiceDeps) {
    const { config, storage, deferred } = deps;
    this.#storage = storage;
    this.#deferred = deferred;
    this.#links = deps.credentials && raftLinks(deps, deps.credentials);
    this.#keyspace = new StrongKeyspace({
      ...deps,
      forwarder: () => (deps.isSilent() ? undefined : this.#links?.forwarder),
      view: config.cluster.gossipEnabled ? deps.view : standaloneView(deps),
      storage: storage ?? deferred ?? volatileStorage(),
      leases: leaseLedger(deps),
      // A data directory has no ledger, and a new one may replace that of an earlier container.
      mayFollowLostDisks: config.dataDir !== undefined && config.port !== 0 && config.hasLockGrace,
      memoryBytes: config.strongMemoryBytes,
    });
    this.groups = this.#keyspace.groups;
    this.connect = this.#keyspace.connect;
  }

  /** Resolves once the Raft file exists or has failed, which must precede the cluster state. */
  async start(): Promise<void> {
    this.groups.start();
    const storage = this.#storage;
    if (storage !== undefined) await new Promise<void>((done) => storage.whenOpen(done));
  }

  /** See `RaftGroups.handOver`. The peer connections must still be open. */
  handOver(): Promise<void> {
    const losesState = this.#storage === undefined && !this.#deferred?.isKept;
    return new Promise((done) => this.groups.handOver(losesState, done));
  }

  async close(): Promise<void> {
    this.#keyspace.stop();
    this.#links?.stop();
    const storage = this.#storage ?? this.#deferred;
    if (storage !== undefined) await new Promise<void>((done) => storage.close(done));
  }
}
