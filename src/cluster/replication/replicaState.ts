/**
 * Flags that say why this replica's data cannot be fully trusted, shared by all its threads.
 *
 *   0 flags i32 | 4 heartbeat i32, ms
 *
 *    1 LOST_WRITES     may have lost acknowledged writes (`RecoveryGate`)
 *    2 GRACE_EXCEEDED  may hold keys deleted while it was offline (`StaleReplicaCheck`)
 *    4 CATCHING_UP     may have missed read-modify-writes run elsewhere (`CatchUpGate`)
 *    8 REJOINING       has not completed its first repair since it started
 *   16 STARTING        may not know yet which members are alive; not reported to peers
 *   32 READ_ONLY       its disk is full or has failed, so it misses writes (`CatchUpGate`)
 *   64 OLD_TOPOLOGY    the disk had no space for the latest topology; implies READ_ONLY
 *  128 UNCONFIRMED     may belong to another cluster than its own (`Controller`); not reported
 *  256 JOINING         must stay empty until another cluster admits it (`JoinCheck`); not reported
 *
 * The main thread stores a heartbeat so that any thread can detect a process pause.
 */
import { FAILURE_TIMEOUT_MS } from '../../config/config.js';

const LOST_WRITES = 1;
const GRACE_EXCEEDED = 2;
const CATCHING_UP = 4;
const REJOINING = 8;
const STARTING = 16;
const READ_ONLY = 32;
const OLD_TOPOLOGY = 64;
const UNCONFIRMED = 128;
const JOINING = 256;

const FLAGS = 0;
const HEARTBEAT = 1;

/** A pause up to this long cannot get a node declared dead. */
export const MAX_PAUSE_MS = FAILURE_TIMEOUT_MS;

/** Whether a replica with these flags is excluded from quorum reads. */
export const hasRecoveringFlags = (flags: number): boolean =>
  (flags & (LOST_WRITES | GRACE_EXCEEDED)) !== 0;

/** Whether requests should avoid a replica with these flags because of its disk. */
export const hasReadOnlyFlag = (flags: number): boolean => (flags & READ_ONLY) !== 0;

export class ReplicaState {
  readonly #words: Int32Array<SharedArrayBuffer>;

  /** `words` must have two elements. */
  constructor(words: Int32Array<SharedArrayBuffer>) {
    this.#words = words;
  }

  /** The flags reported to peers; 0 for a healthy replica. */
  get flags(): number {
    return Atomics.load(this.#words, FLAGS) & ~(STARTING | UNCONFIRMED | JOINING);
  }

  /**
   * Whether this replica is excluded from quorum reads: it may miss writes or hold deleted keys.
   */
  get isRecovering(): boolean {
    return hasRecoveringFlags(this.flags);
  }

  /** Whether another owner should run read-modify-writes, because local values may be stale. */
  get isCatchingUp(): boolean {
    return this.flags !== 0;
  }

  /** Whether the first repair since startup is still outstanding. */
  get isRejoining(): boolean {
    return this.#has(REJOINING);
  }

  get isStarting(): boolean {
    return this.#has(STARTING);
  }

  /** Whether this node must serve neither strong keys nor any level above `one`. */
  get isUnconfirmed(): boolean {
    return this.#has(UNCONFIRMED);
  }

  setUnconfirmed(isUnconfirmed: boolean): void {
    this.#set(UNCONFIRMED, isUnconfirmed);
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

  /** Clearing the flag also clears REJOINING. */
  setCatchingUp(catchingUp: boolean): void {
    this.#set(catchingUp ? CATCHING_UP : CATCHING_UP | REJOINING, catchingUp);
  }

  /** At startup the cluster may have moved on, and the live members are not known yet. */
  markStarting(): void {
    this.#set(REJOINING | STARTING, true);
  }

  /** Called once the live members are known. */
  markStarted(): void {
    this.#set(STARTING, false);
  }

  /** Records that the main thread is running. `nowMs` is Unix time. */
  heartbeat(nowMs: number): void {
    Atomics.store(this.#words, HEARTBEAT, nowMs | 0);
  }

  /**
   * Returns true, and sets CATCHING_UP, if the heartbeat is overdue, which means that the whole
   * process was paused. Callable from any thread.
   */
  detectPause(nowMs: number): boolean {
    const heartbeat = Atomics.load(this.#words, HEARTBEAT);
    const wasPaused = heartbeat !== 0 && ((nowMs - heartbeat) | 0) > MAX_PAUSE_MS;
    if (wasPaused) this.setCatchingUp(true);
    return wasPaused;
  }

  #has(flag: number): boolean {
    return (Atomics.load(this.#words, FLAGS) & flag) !== 0;
  }

  #set(flag: number, on: boolean): void {
    if (on) Atomics.or(this.#words, FLAGS, flag);
    else Atomics.and(this.#words, FLAGS, ~flag);
  }
}
