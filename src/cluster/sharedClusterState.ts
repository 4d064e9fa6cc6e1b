/**
 * Cluster state shared by all threads of a node. The main thread creates it and posts it to the
 * workers, which rebuild their own views of it.
 */
import type { Config } from '../config/config.js';
import { PositionTable } from '../persistence/wal/positionTable.js';
import { createSampleBuffer } from './rebalance/requestSampler.js';
import { ReplicationProgress } from './shared/replicationProgress.js';
import {
  createCredentials,
  deserializeCredentials,
  type PeerCredentials,
  serializeCredentials,
} from './transport/peerCredentials.js';

export interface SharedClusterState {
  readonly progress: ReplicationProgress;
  readonly positions: PositionTable;
  /** Shared buffer for request load samples. */
  readonly load: SharedArrayBuffer;
  /** The credentials that nodes authenticate each other with. */
  readonly credentials: PeerCredentials;
}

/** The form of `SharedClusterState` that can be posted to a worker. */
export type SerializedClusterState = ReturnType<typeof serializeClusterState>;

/** The store properties that size and identify the shared state. */
export interface StoreInfo {
  readonly runId: string;
  readonly lanes: number;
  readonly arenas: { readonly length: number };
}

/** Returns undefined for a standalone node. A node with a data log has recovered `positions`. */
export function createClusterState(
  { cluster, authToken, tls }: Config,
  { runId, lanes, arenas }: StoreInfo,
  positions = new PositionTable(),
): SharedClusterState | undefined {
  if (!cluster.gossipEnabled) return undefined;
  return {
    progress: ReplicationProgress.create(lanes * arenas.length, runId, cluster.maxSkewMs),
    positions,
    load: createSampleBuffer(lanes),
    credentials: {
      ...createCredentials({ cluster: cluster.cluster, keys: cluster.keys, authToken }),
      hasTls: tls !== undefined,
    },
  };
}

export function serializeClusterState(state: SharedClusterState) {
  const credentials = serializeCredentials(state.credentials);
  return {
    ...state,
    progress: state.progress.buffer,
    positions: state.positions.buffer,
    credentials,
  };
}

export function deserializeClusterState(state: SerializedClusterState): SharedClusterState {
  const credentials = deserializeCredentials(state.credentials);
  const positions = new PositionTable(state.positions);
  return { ...state, progress: new ReplicationProgress(state.progress), positions, credentials };
}
