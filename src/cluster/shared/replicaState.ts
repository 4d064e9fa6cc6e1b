/**
 * Flags that say why this replica's data cannot be fully trusted, shared by all its threads.
 *
 *   0 flags i32 | 4 end of the master's lease i32, Unix ms modulo 2^32
 *
 *    1 LOST_WRITES     may have lost acknowledged writes (`RecoveryGate`)
 *    2 GRACE_EXCEEDED  may hold keys deleted while it was offline (`StaleReplicaCheck`)
 *    4 CATCHING_UP     may have missed writes (`CatchUpGate`)
 *    8 REJOINING       has not completed its first repair since it started
 *   16 STARTING        may not know who is alive, after a start or a pause; not reported to peers
 *   32 READ_ONLY       its disk is full or has failed, so it misses writes (`CatchUpGate`)
 *   64 OLD_TOPOLOGY    the disk had no space for the latest topology; implies READ_ONLY
 *  128 UNCONFIRMED     may belong to another cluster than its own (`Controller`); not reported
 *  256 JOINING         must stay empty until another cluster admits it (`JoinCheck`); not reported
 *  512 MAY_REJOIN      is unconfirmed, and its keys may enter that other cluster; not reported
 * 1024 RESUMING        must catch up before it takes a lease, as after a pause; not reported
 */

const LOST_WRITES = 1;
const GRACE_EXCEEDED = 2;
const CATCHING_UP = 4;
const REJOINING = 8;
const STARTING = 16;
const READ_ONLY = 32;
const OLD_TOPOLOGY = 64;
const UNCONFIRMED = 128;
const JOINING = 256;
const MAY_REJOIN = 512;
const RESUMING = 1024;
const UNREPORTED = STARTING | UNCONFIRMED | JOINING | MAY_REJOIN | RESUMING;

const FLAGS = 0;
const LEASE_END = 1;
/** The end of a lease is stored as an odd number, which leaves these for the special cases. */
const UNLIMITED_LEASE = 0;
const NO_LEASE = 2;
/** Routing gives a lease up this much earlier than the core, so that routed writes still run. */
const LEASE_MARGIN_MS = 100;

/** Whether a replica with these flags is excluded from quorum reads. */
export const hasRecoveringFlags = (flags: number): boolean =>
  (flags & (LOST_WRITES | GRACE_EXCEEDED)) !== 0;

/** Whether requests should avoid a replica with these flags because of its disk. */
export const hasReadOnlyFlag = (flags: number): boolean => (flags & READ_ONLY) !== 0;

export const hasOldTopologyFlag = (flags: number): boolean => (flags & OLD_TOPOLOGY) !== 0;

export class ReplicaState {
  /** The result of this thread's last `checkLease`, by which it routes. */
  isLeaseValid = true;
  readonly #words: Int32Array<SharedArrayBuffer>;

  /** `words` must have two elements. */
  constructor(words: Int32Array<SharedArrayBuffer>) {
    this.#words = words;
  }

  /** The flags reported to peers; 0 for a healthy replica. */
  get flags(): number {
    return Atomics.load(this.#words, FLAGS) & ~UNREPORTED;
  }

  /**
   * Whether this replica is excluded from quorum reads: it may miss writes or hold deleted keys.
   */
  get isRecovering(): boolean {
    return hasRecoveringFlags(this.flags);
  }

  /** Whether local values may be stale, for any reason. */
  get mayBeStale(): boolean {
    return this.flags !== 0;
  }

  /** Whether the first repair since startup is still outstanding. */
  get awaitsFirstRepair(): boolean {
    return this.#has(REJOINING);
  }

  get isStarting(): boolean {
    return this.#has(STARTING);
  }

  get isResuming(): boolean {
    return this.#has(RESUMING);
  }

  /** Whether this node must serve neither strong keys nor any level above `one`. */
  get mayBeInOtherCluster(): boolean {
    return this.#has(UNCONFIRMED);
  }

  /** Whether this node must not have a lease either. */
  get mayRejoin(): boolean {
    return this.#has(MAY_REJOIN);
  }

  setMayBeInOtherCluster(mayBeInOtherCluster: boolean, mayRejoin: boolean): void {
    this.#set(MAY_REJOIN, mayRejoin);
    this.#set(UNCONFIRMED, mayBeInOtherCluster);
  }

  /** Whether a thread that knows of no peers must reject its clients' requests for keys. */
  get isJoining(): boolean {
    return this.#has(JOINING);
  }

  setJoining(isJoining: boolean): void {
    this.#set(JOINING, isJoining);
  }

  /** Whether this node may have lost writes that it acknowledged. */
  get mayHaveLostWrites(): boolean {
    return this.#has(LOST_WRITES);
  }

  /** Whether this node was offline for longer than the tombstone grace period. */
  get isGraceExceeded(): boolean {
    return this.#has(GRACE_EXCEEDED);
  }

  /** Whether this node's disk keeps it from taking writes. */
  get isReadOnly(): boolean {
    return this.#has(READ_ONLY);
  }

  /** Whether this node may have lost its roles in a topology that it could not save. */
  get hasOldTopology(): boolean {
    return this.#has(OLD_TOPOLOGY);
  }

  /** Any thread may set the flag, but only the main thread clears it. */
  setReadOnly(isReadOnly: boolean): void {
    this.#set(READ_ONLY, isReadOnly);
  }

  setOldTopology(isOld: boolean): void {
    this.#set(OLD_TOPOLOGY, isOld);
  }

  setLostWrites(lost: boolean): void {
    this.#set(LOST_WRITES, lost);
  }

  setGraceExceeded(exceeded: boolean): void {
    this.#set(GRACE_EXCEEDED, exceeded);
  }

  /** Clearing the flag also clears REJOINING and RESUMING. */
  setCatchingUp(catchingUp: boolean): void {
    this.#set(catchingUp ? CATCHING_UP : CATCHING_UP | REJOINING | RESUMING, catchingUp);
  }

  /** At startup the cluster may have moved on, and the live members are not known yet. */
  markStarting(): void {
    this.#set(REJOINING | STARTING, true);
  }

  /** After a pause, the latest news of a member may be that it has left, although it is back. */
  markResuming(): void {
    this.#set(STARTING | RESUMING, true);
  }

  /** Called once the live members are known. */
  markStarted(): void {
    this.#set(STARTING, false);
  }

  /** `endMs` is Unix time: 0 without a lease, and infinite for a sole member. */
  setLeaseEnd(endMs: number): void {
    const word = endMs === 0 ? NO_LEASE : Number.isFinite(endMs) ? endMs | 1 : UNLIMITED_LEASE;
    Atomics.store(this.#words, LEASE_END, word);
  }

  /** Whether this node may act as a master at the Unix time `nowMs` (`MasterLease`). */
  hasLease(nowMs: number): boolean {
    const word = Atomics.load(this.#words, LEASE_END);
    return word & 1 ? ((word - nowMs) | 0) > LEASE_MARGIN_MS : word === UNLIMITED_LEASE;
  }

  checkLease(nowMs: number): void {
    this.isLeaseValid = this.hasLease(nowMs);
  }

  #has(flag: number): boolean {
    return (Atomics.load(this.#words, FLAGS) & flag) !== 0;
  }

  #set(flag: number, on: boolean): void {
    if (on) Atomics.or(this.#words, FLAGS, flag);
    else Atomics.and(this.#words, FLAGS, ~flag);
  }
}
