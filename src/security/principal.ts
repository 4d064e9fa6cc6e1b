/** The identity on whose behalf a session's requests run. */
import { PERMISSION } from '../protocol/commands.js';

export interface Principal {
  /**
   * `peer` is another node: its requests were already routed and are never forwarded again. `node`
   * is this node's own background work, which shutdown does not wait for.
   */
  readonly kind: 'client' | 'peer' | 'node';
  /** A mask of `PERMISSION` bits. */
  readonly permissions: number;
}

const ALL_COMMANDS = Object.values(PERMISSION).reduce((mask, bit) => mask | bit, 0);
/** Tells the core that merged records came from a replica and must not be replicated again. */
const FROM_REPLICA = 1 << 9;
/** Tells the core that merged records may be older than what it has evicted. */
const FROM_STREAM = 1 << 10;
const FROM_REMOTE = 1 << 11;
const SENDS_RECORDS = 1 << 12;

/** A connection before its handshake. */
export const UNAUTHENTICATED: Principal = { kind: 'client', permissions: 0 };
/** An authenticated client. It may not merge records, because that chooses their versions. */
export const CLIENT: Principal = { kind: 'client', permissions: ALL_COMMANDS & ~PERMISSION.merge };
/** A backup or a restore, which may read and write the versions and authors of items. */
export const BACKUP: Principal = { kind: 'client', permissions: ALL_COMMANDS };
export const PEER: Principal = { kind: 'peer', permissions: ALL_COMMANDS | FROM_REPLICA };
/** The replication stream of a peer, whose writes may be late. */
export const STREAM: Principal = { ...PEER, permissions: PEER.permissions | FROM_STREAM };
/** That of a remote cluster's node. */
const REMOTE_STREAM: Principal = { ...PEER, permissions: STREAM.permissions | FROM_REMOTE };
/** The stream of one of a peer's threads, which has the records of its feed and no requests. */
export const RECORD_STREAM: Principal = {
  ...STREAM,
  permissions: STREAM.permissions | SENDS_RECORDS,
};
/** Any other link of a remote cluster's node. */
export const REMOTE: Principal = { ...PEER, permissions: PEER.permissions | FROM_REMOTE };
/** This node acting as one of a key's replicas, in quorum reads, repair and cleanup. */
export const LOCAL_REPLICA: Principal = { kind: 'node', permissions: PEER.permissions };
/** This node storing siblings. Unlike those of a replica, its merges are replicated. */
export const LOCAL_WRITER: Principal = { kind: 'node', permissions: ALL_COMMANDS };
/** This node moving values between memory and the disk tier. */
export const TIER: Principal = { kind: 'node', permissions: ALL_COMMANDS };

/** Ends the client name of a link that is a `STREAM`. */
export const STREAM_SUFFIX = ' stream';
export const RECORD_STREAM_SUFFIX = ' records';

export function principalOfPeer(clientName: string): Principal {
  if (clientName.endsWith(RECORD_STREAM_SUFFIX)) return RECORD_STREAM;
  const hasSuffix = clientName.endsWith(STREAM_SUFFIX);
  if (clientName.startsWith('peer of ')) return hasSuffix ? REMOTE_STREAM : REMOTE;
  return hasSuffix ? STREAM : PEER;
}

export const isStream = ({ permissions }: Principal): boolean => (permissions & FROM_STREAM) !== 0;
export const isRemote = ({ permissions }: Principal): boolean => (permissions & FROM_REMOTE) !== 0;
