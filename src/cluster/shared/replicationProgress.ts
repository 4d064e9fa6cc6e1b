/**
 * The state of replication that all threads of a node share. It lays the parts out in one buffer,
 * keeps this node's run id and round, and answers the questions that involve several parts.
 *
 *   0 run id u64 | 8 round u64 | 16 number of feeds i32 | 20 `ReplicaState`
 *   28 resync requests i32 | 32 completed resyncs i32 | 36 ended failover i32 | 64 `Wakeups`
 *   128 `ClockState` | 192 `PeerRows`, `DurableState`, `ForwardedWrites`, `FeedShares`
 *   and `Delegation`
 */
import { ClockState } from './clockState.js';
import { Delegation, delegationBytes } from './delegation.js';
import { DURABLE_STATE_BYTES, DurableState } from './durableState.js';
import { FeedShares, feedSharesBytes } from './feedShares.js';
import { FORWARDED_WRITES_BYTES, ForwardedWrites } from './forwardedWrites.js';
import { hexOf, NO_RUN_ID, PEER_ROWS_BYTES, PeerRows } from './peerRows.js';
import { ReplicaState } from './replicaState.js';
import { Wakeups } from './wakeups.js';

const RUN_ID_AT = 0;
const ROUND_AT = 8;
const FEEDS = 4;
const REPLICA_STATE = 5;
const RESYNC_REQUESTS = 7;
const RESYNCED = 8;
const ENDED_FAILOVER = 9;
const WAKEUPS_AT = 64;
const CLOCKS_AT = 128;
const PEERS_AT = 192;
const DURABLE_AT = PEERS_AT + PEER_ROWS_BYTES;
const FORWARDED_WRITES_AT = DURABLE_AT + DURABLE_STATE_BYTES;
const SHARES_AT = FORWARDED_WRITES_AT + FORWARDED_WRITES_BYTES;

const delegationAt = (feeds: number): number => SHARES_AT + feedSharesBytes(feeds);

/** A view of the shared buffer. Each thread constructs its own. */
export class ReplicationProgress {
  readonly buffer: SharedArrayBuffer;
  readonly replicaState: ReplicaState;
  readonly wakeups: Wakeups;
  readonly clocks: ClockState;
  readonly peers: PeerRows;
  readonly durable: DurableState;
  readonly forwardedWrites: ForwardedWrites;
  readonly shares: FeedShares;
  readonly delegation: Delegation;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #longs: BigUint64Array<SharedArrayBuffer>;

  constructor(buffer: SharedArrayBuffer) {
    this.buffer = buffer;
    this.#words = new Int32Array(buffer);
    this.#longs = new BigUint64Array(buffer);
    const feeds = this.#words[FEEDS] as number;
    this.replicaState = new ReplicaState(this.#words.subarray(REPLICA_STATE, RESYNC_REQUESTS));
    this.wakeups = new Wakeups(buffer, WAKEUPS_AT);
    this.clocks = new ClockState(buffer, CLOCKS_AT);
    this.peers = new PeerRows(buffer, PEERS_AT, this.wakeups);
    this.durable = new DurableState(buffer, DURABLE_AT, this.wakeups);
    this.forwardedWrites = new ForwardedWrites(buffer, FORWARDED_WRITES_AT);
    this.shares = new FeedShares(buffer, SHARES_AT, this.wakeups);
    this.delegation = new Delegation(buffer, delegationAt(feeds), feeds);
  }

  /** Allocates the shared buffer. `runId` is 16 hex digits. */
  static create(feeds: number, runId = NO_RUN_ID, maxSkewMs = Infinity): ReplicationProgress {
    const buffer = new SharedArrayBuffer(delegationAt(feeds) + delegationBytes(feeds));
    new Int32Array(buffer)[FEEDS] = feeds;
    const progress = new ReplicationProgress(buffer);
    progress.#longs[RUN_ID_AT / 8] = BigInt(`0x${runId}`);
    progress.clocks.setMaxSkew(maxSkewMs);
    return progress;
  }

  /** This node's run id, as 16 hex digits. */
  get runId(): string {
    return hexOf(this.#longs[RUN_ID_AT / 8] ?? 0n);
  }

  get round(): number {
    return Number(Atomics.load(this.#longs, ROUND_AT / 8));
  }

  /** Starts the next round and returns its number. */
  beginRound(): number {
    return Number(Atomics.add(this.#longs, ROUND_AT / 8, 1n)) + 1;
  }

  /** Whether this replica may take part in quorum reads. */
  get countsForQuorum(): boolean {
    return !this.replicaState.isRecovering && !this.clocks.isSkewExceeded;
  }

  /** Whether this node's clock or disk keeps it from executing writes. */
  get cannotWrite(): boolean {
    return this.clocks.isSkewExceeded || this.replicaState.isReadOnly;
  }

  /** Whether the disk of member `id` keeps it from taking writes. `self` is this node's id. */
  isReadOnly(id: string, self: string): boolean {
    return id === self ? this.replicaState.isReadOnly : this.peers.isReadOnly(id);
  }

  /**
   * Whether member `id` may have missed writes. A node that has just started knows nothing of a
   * peer until that has reported, and the peer may have started with it.
   */
  mayBeStale(id: string, self: string): boolean {
    const { peers, replicaState } = this;
    if (id === self || !peers.hasReported(id)) return replicaState.mayBeStale;
    return peers.isCatchingUp(id);
  }

  /** A number that changes with the state flags of any replica, the lease and `isSkewExceeded`. */
  get routingState(): number {
    const peerChanges = this.peers.routeChanges & 0xfffff;
    const { flags, isLeaseValid } = this.replicaState;
    return (
      (peerChanges << 10) |
      (flags << 2) |
      (isLeaseValid ? 2 : 0) |
      (this.clocks.isSkewExceeded ? 1 : 0)
    );
  }

  /** The `ClusterView.stamp` under which a thread has last seen a failover end. */
  get endedFailover(): number {
    return Atomics.load(this.#words, ENDED_FAILOVER);
  }

  set endedFailover(stamp: number) {
    if (Atomics.exchange(this.#words, ENDED_FAILOVER, stamp) !== stamp)
      this.peers.invalidateRoutes();
  }

  /** Records the RESYNC request of a remote cluster's node, which `bit` stands for. */
  requestResync(bit: number): void {
    Atomics.or(this.#words, RESYNC_REQUESTS, bit);
    this.wakeups.requestTick();
  }

  /** Returns and clears the bits set by `requestResync`. */
  takeResyncRequests(): number {
    const bits = Atomics.load(this.#words, RESYNC_REQUESTS);
    // In this order, `isResynced` never takes an earlier resync for the requested one.
    Atomics.and(this.#words, RESYNCED, ~bits);
    Atomics.and(this.#words, RESYNC_REQUESTS, ~bits);
    return bits;
  }

  /** Publishes the bits of the nodes whose requested resync is complete. */
  setResynced(bits: number): void {
    Atomics.store(this.#words, RESYNCED, bits);
  }

  isResynced(bit: number): boolean {
    const isRequested = (Atomics.load(this.#words, RESYNC_REQUESTS) & bit) !== 0;
    return !isRequested && (Atomics.load(this.#words, RESYNCED) & bit) !== 0;
  }
}
