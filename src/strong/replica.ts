/**
 * This node's replica of one shard: it drives a Raft server, applies its entries to the state
 * machine, and responds to the requests that wait for them.
 *
 * Every node has a replica of every shard, which is empty until a leader adds it to the group. A
 * replica that is removed keeps its state. Without it, it could vote twice in a term, or found its
 * shard a second time.
 */

import { invariant } from '../base/invariant.js';
import type { Runtime } from '../base/runtime.js';
import { isWithinShare, Usage } from '../base/sharedPool.js';
import type { Timer } from '../base/timers.js';
import { LOCK_GRACE_MS, MAX_LOCK_TTL_MS } from '../protocol/lock.js';
import { STATUS } from '../protocol/status.js';
import {
  FLAG_IF_PRESENT,
  FLAG_NO_VALUE,
  FLAG_TTL,
  FLAG_VERSION,
  OP_DELETE,
  OP_DUMP_SHARD,
  OP_LOCK,
  OP_SCAN,
  OP_UNLOCK,
  RESPONSE_CURSOR,
} from '../protocol/wire.js';
import { NO_AUTHOR } from './authors.js';
import type { LeaseLedger } from './leaseLedger.js';
import type { Waiter } from './lockQueues.js';
import { type Envelope, Raft, type RaftDeps, type ReadState } from './raft/raft.js';
import type { Entry } from './raft/types.js';
import { replay } from './savedReplicas.js';
import { scanShard } from './scan.js';
import {
  lockOf,
  mayStoreKey,
  type OnLease,
  type Outcome,
  StateMachine,
  TIME_BYTES,
  timeOf,
  valueBytesOf,
  WALL_CLOCK_AT,
} from './stateMachine.js';
import type { RaftStorage, SavedReplica } from './storage.js';
import type { StrongRequest } from './strongRequest.js';
import type { RaftTransport } from './transport.js';

export interface ReplicaDeps extends Runtime, Pick<RaftDeps, 'retainedBytes'> {
  readonly shard: number;
  readonly shardCount: number;
  readonly quotaBytes: number;
  readonly storage: RaftStorage;
  readonly transport: RaftTransport;
  /** Present if `storage` may end with the process, and clients can find the next one. */
  readonly leases?: LeaseLedger | undefined;
  /** Has `flush` called at the end of this tick. */
  readonly scheduleFlush: (replica: Replica) => void;
  /** Takes back a request that certainly has had no effect. */
  readonly retry: (request: StrongRequest) => void;
}

/**
 * The totals of one term's proposals that have not been applied. Those of an earlier term do not
 * count: if their entries were overwritten, the log may never reach their indexes again.
 */
interface Backlog {
  readonly term: number;
  /** Their approximate memory. */
  bytes: number;
  /** Their growth by author, which counts against the quota before they are applied. */
  readonly growth: Usage<number>;
}

interface Proposal {
  readonly request: StrongRequest;
  readonly term: number;
  readonly growthBytes: number;
}

/** Reads that share one ReadIndex request. */
interface ReadBatch extends ReadState {
  requests: StrongRequest[];
  /** The index to wait for; infinite until the leader has confirmed it. */
  index: number;
}

/** While any key has a TTL, the time is logged this often, which bounds what an election loses. */
const CLOCK_ENTRY_MS = 1_000;
/** Commands are allocated from buffers of this size, in the order in which they are discarded. */
const SLAB_BYTES = 16 * 1024;
/** An entry outlives its request's deadline, so with slow disks the log could grow without end. */
const MAX_BACKLOG_BYTES = 4 * 1024 * 1024;
/** The approximate memory of a proposal and its entry, besides the request's bytes. */
const PROPOSAL_OVERHEAD_BYTES = 400;
const NO_REQUEST = new Uint8Array(0);

export class Replica {
  readonly shard: number;
  readonly generation: number;
  readonly raft: Raft;
  #machine: StateMachine;
  readonly #deps: ReplicaDeps;
  readonly #cluster: string;
  /** By log index. */
  readonly #proposals = new Map<number, Proposal>();
  /** The latest request of each waiter, if this replica proposed it. It need not lead any more. */
  readonly #held = new WeakMap<Waiter, StrongRequest>();
  #backlog: Backlog = { term: -1, bytes: 0, growth: new Usage() };
  #newReads: StrongRequest[] = [];
  #reads: ReadBatch[] = [];
  #readContext: number;
  #appliedIndex: number;
  /** The cluster time minus the monotonic time, fixed for each term that this replica leads. */
  #clock = { term: -1, offsetMs: 0 };
  #clockEntry: { readonly timer: Timer; readonly dueMs: number } | undefined;
  #slab = new DataView(new ArrayBuffer(0));
  #slabAt = 0;
  /** The monotonic time until which it grants no lock. */
  #graceEndMs = Number.NEGATIVE_INFINITY;
  #isStopped = false;

  constructor(deps: ReplicaDeps, { cluster, generation, id, state }: SavedReplica) {
    const { shard, random, retainedBytes } = deps;
    this.#deps = deps;
    this.shard = shard;
    this.generation = generation;
    this.#cluster = cluster;
    this.#machine = this.#createMachine(state.snapshot.data);
    this.#appliedIndex = state.snapshot.index;
    const serializeState = (): Uint8Array => this.#machine.serialize();
    this.raft = new Raft({ id, random, retainedBytes, serializeState }, state);
    // A response to the previous process must not confirm a read of this one.
    this.#readContext = random.below(2 ** 32) * 2 ** 20;
  }

  #createMachine(snapshot: Uint8Array): StateMachine {
    const { leases, clock } = this.#deps;
    const { generation } = this;
    const onLease: OnLease = (key, owner, wallMs, ttlMs) => {
      // A TOUCH can take a lock's TTL away, but its holder counts on no more than the longest.
      const endMs = ttlMs > 0 ? Math.ceil(clock.nowMs() + Math.min(ttlMs, MAX_LOCK_TTL_MS)) : 0;
      leases?.record({ key, owner, generation, wallMs, endMs });
    };
    return new StateMachine(generation, snapshot, leases && onLease);
  }

  get machine(): Pick<StateMachine, 'keys' | 'bytes' | 'waiters'> {
    return this.#machine;
  }

  /** Whether the replica has keys, or will have once its log is applied. */
  get holdsKeys(): boolean {
    if (this.#machine.keys > 0) return true;
    return this.#appliedIndex < this.raft.log.lastIndex && replay(this.capture()).keys > 0;
  }

  /** Whether this replica leads, and waits for entries to be committed. */
  get isReplicating(): boolean {
    const { leader, commitIndex, log } = this.raft;
    return leader !== undefined && commitIndex < log.lastIndex;
  }

  get awaitsReadIndex(): boolean {
    return this.#reads.at(-1)?.index === Number.POSITIVE_INFINITY;
  }

  readonly capture = (): SavedReplica => ({
    cluster: this.#cluster,
    generation: this.generation,
    id: this.raft.id,
    state: this.raft.persistentState(),
  });

  /** Whether the backlog has room for a proposal. Other writes cannot use up that of locks. */
  hasRoomFor({ isControl }: StrongRequest): boolean {
    // Until a new leader has applied the entries of earlier terms, it does not know what is free.
    if (this.raft.log.termAt(this.#appliedIndex) !== this.raft.term) return false;
    const { term, bytes } = this.#backlog;
    return term !== this.raft.term || bytes < (isControl ? 2 : 1) * MAX_BACKLOG_BYTES;
  }

  /** Proposes a write, or rejects it for the quota. Requires `raft.canPropose` and room. */
  write(request: StrongRequest): void {
    if (!this.#canKeep(request)) {
      request.respondWithStatus(STATUS.NOT_PERSISTENT);
      return;
    }
    if (this.#withholds(request)) return;
    const { term } = this.raft;
    if (this.#backlog.term !== term) this.#backlog = { term, bytes: 0, growth: new Usage() };
    const growthBytes = this.#machine.growthOf(request.bytes);
    if (growthBytes > 0 && !this.#fitsQuota(request.author, growthBytes)) {
      request.respondWithStatus(STATUS.NO_SPACE);
      return;
    }
    const index = this.#propose(request.bytes);
    // Another server may still have the entry that was proposed at this index in an earlier term.
    this.#takeProposal(index)?.request.fail();
    this.#proposals.set(index, { request, term, growthBytes });
    this.#backlog.bytes += PROPOSAL_OVERHEAD_BYTES + request.bytes.length;
    this.#backlog.growth.add(request.author, growthBytes);
    request.mayBeApplied = true;
  }

  /** Whether the node's next process would honour what a request writes. */
  #canKeep({ opcode, bytes }: StrongRequest): boolean {
    const { storage, leases } = this.#deps;
    if (mayStoreKey(opcode)) return storage.keep?.() ?? true;
    if (opcode !== OP_LOCK || leases === undefined) return true;
    return Number(lockOf(bytes).field(FLAG_TTL)) <= LOCK_GRACE_MS || leases.canRecord();
  }

  /** Gives the holders of locks that the shard has lost, `ageMs` ago, the time to find out. */
  beginGrace(ageMs = 0): void {
    // A clock that has been set far back must not withhold all locks for that long.
    if (ageMs <= -LOCK_GRACE_MS) return;
    this.#graceEndMs = this.#deps.clock.monotonicMs() + LOCK_GRACE_MS - ageMs;
  }

  /** Treats a lock as taken if an earlier generation of the shard may have granted it. */
  #withholds(request: StrongRequest): boolean {
    const { leases, clock } = this.#deps;
    const { opcode, flags, bytes } = request;
    const { generation } = this;
    // Its holder's UNLOCK and a DELETE end such a lease, as they would any other.
    if (opcode === OP_UNLOCK)
      leases?.forget(lockOf(bytes).keyText, generation, lockOf(bytes).owner);
    if (opcode === OP_DELETE && !(flags & FLAG_VERSION))
      leases?.forget(lockOf(bytes).keyText, generation);
    if (opcode !== OP_LOCK || flags & FLAG_IF_PRESENT) return false;
    request.isHeld =
      clock.monotonicMs() < this.#graceEndMs ||
      leases?.mayBeHeld(lockOf(bytes).keyText, generation) === true;
    return request.isHeld;
  }

  #fitsQuota(author: number, growthBytes: number): boolean {
    const { bytes, usage } = this.#machine;
    const { growth } = this.#backlog;
    const freeBytes = this.#deps.quotaBytes - bytes - growth.totalBytes - growthBytes;
    if (author === NO_AUTHOR) return freeBytes >= 0;
    return isWithinShare(usage.of(author) + growth.of(author) + growthBytes, freeBytes);
  }

  #propose(request: Uint8Array): number {
    const size = TIME_BYTES + request.length;
    if (this.#slabAt + size > this.#slab.byteLength) {
      this.#slab = new DataView(new ArrayBuffer(Math.max(size, SLAB_BYTES)));
      this.#slabAt = 0;
    }
    const command = new Uint8Array(this.#slab.buffer, this.#slabAt, size);
    const timeMs = this.#deps.clock.monotonicMs() + this.#clockOffsetMs();
    this.#slab.setFloat64(this.#slabAt, timeMs, true);
    const wallMs = Math.max(
      Math.floor(this.#deps.clock.nowMs()),
      this.#deps.leases?.minWallMs ?? 0,
    );
    this.#slab.setFloat64(this.#slabAt + WALL_CLOCK_AT, wallMs, true);
    this.#slabAt += size;
    command.set(request, TIME_BYTES);
    this.#deps.scheduleFlush(this);
    return this.raft.propose(command);
  }

  /** A new leader continues from the time in its log, so the cluster time never runs fast. */
  #clockOffsetMs(): number {
    const { term, log } = this.raft;
    if (this.#clock.term !== term) {
      const unapplied = log.slice(Math.max(log.baseIndex, this.#appliedIndex) + 1);
      const last = unapplied.filter(({ data }) => data.length > 0).at(-1);
      const timeMs = last === undefined ? this.#machine.timeMs : timeOf(last.data);
      this.#clock = { term, offsetMs: timeMs - this.#deps.clock.monotonicMs() };
    }
    return this.#clock.offsetMs;
  }

  #takeProposal(index: number): Proposal | undefined {
    const proposal = this.#proposals.get(index);
    if (proposal === undefined) return undefined;
    this.#proposals.delete(index);
    if (proposal.term === this.#backlog.term) {
      this.#backlog.bytes -= PROPOSAL_OVERHEAD_BYTES + proposal.request.bytes.length;
      this.#backlog.growth.add(proposal.request.author, -proposal.growthBytes);
    }
    return proposal;
  }

  /** Responds to a read once the leader has confirmed that this replica is up to date. */
  read(request: StrongRequest): void {
    this.#newReads.push(request);
    this.#deps.scheduleFlush(this);
  }

  tick(): void {
    this.raft.tick();
    for (const batch of this.#reads)
      batch.requests = batch.requests.filter(({ isDone }) => !isDone);
    this.#reads = this.#reads.filter(({ requests }) => requests.length > 0);
    // The request may have been lost. Its confirmation covers all earlier reads.
    if (this.awaitsReadIndex) this.raft.readIndex(this.#readContext);
    this.#deps.scheduleFlush(this);
  }

  /** Does the work of the Raft server. */
  flush(): void {
    if (this.#isStopped) return;
    const { storage, shard } = this.#deps;
    if (this.#newReads.length > 0) {
      const context = ++this.#readContext;
      this.#reads.push({ context, requests: this.#newReads, index: Number.POSITIVE_INFINITY });
      this.#newReads = [];
      this.raft.readIndex(context);
    }
    const ready = this.raft.ready();
    if (ready.snapshot !== undefined) this.#install(ready.snapshot.index, ready.snapshot.data);
    for (const [at, entry] of ready.committed.entries())
      this.#apply(ready.committedFrom + at, entry);
    if (ready.snapshot !== undefined) storage.saveState(shard, this.capture());
    else if (ready.update !== undefined) storage.saveUpdate(shard, ready.update);
    this.#send(ready.messages);
    const { messagesAfterSync } = ready;
    if (messagesAfterSync.length > 0) {
      storage.whenSynced(() => {
        this.#send(messagesAfterSync);
        this.#deps.scheduleFlush(this);
      });
    }
    if (this.#reads.length > 0) this.#serveReads(ready.readStates);
    this.#scheduleClockEntry();
  }

  #send(envelopes: readonly Envelope[]): void {
    if (this.#isStopped) return;
    const { shard, generation, raft } = this;
    for (const { to, message } of envelopes) {
      if (to !== raft.id) this.#deps.transport.send(to, { shard, generation, message });
      else raft.step(to, message);
    }
  }

  #install(index: number, data: Uint8Array): void {
    this.#machine = this.#createMachine(data);
    this.#appliedIndex = index;
    for (const proposed of [...this.#proposals.keys()])
      if (proposed <= index) this.#takeProposal(proposed)?.request.fail();
  }

  #apply(index: number, { term, data }: Entry): void {
    invariant(index === this.#appliedIndex + 1, 'entries are applied once and in order');
    const outcome = data.length > 0 ? this.#machine.apply(index, data) : undefined;
    this.#appliedIndex = index;
    const proposal = this.#takeProposal(index);
    if (proposal !== undefined) this.#settle(proposal, term, outcome);
    if (data.length === 0) return;
    for (const ended of this.#machine.endedWaits) {
      const request = this.#held.get(ended.waiter);
      if (request !== undefined) this.#respond(request, ended.outcome);
    }
  }

  #settle(proposal: Proposal, term: number, outcome: Outcome | undefined): void {
    const { request } = proposal;
    if (proposal.term !== term || outcome === undefined) {
      request.mayBeApplied = false;
      this.#deps.retry(request);
    } else if (request.opcode === OP_LOCK && !this.#canKeep(request)) {
      // The record of this very lease has failed.
      request.fail();
    } else this.#respond(request, outcome);
  }

  /** Small requests can ask for large values, which are copied only if they will be sent. */
  #respond(request: StrongRequest, outcome: Outcome): void {
    const { id, opcode, flags } = request;
    if (outcome.waiter !== undefined) {
      request.isHeld = true;
      this.#held.set(outcome.waiter, request);
    } else if (request.ensureRoom(valueBytesOf(outcome)))
      request.respond(this.#machine.responseFor(id, opcode, flags, outcome));
  }

  #serveReads(readStates: readonly ReadState[]): void {
    for (const { context, index } of readStates) {
      if (context > this.#readContext) continue;
      for (const batch of this.#reads)
        if (batch.context <= context) batch.index = Math.min(batch.index, index);
    }
    this.#reads = this.#reads.filter(({ index, requests }) => {
      if (index > this.#appliedIndex) return true;
      for (const request of requests) if (!request.isDone) this.#serveRead(request);
      return false;
    });
  }

  #serveRead(request: StrongRequest): void {
    const { id, opcode, flags, bytes } = request;
    const machine = this.#machine;
    if (opcode === OP_DUMP_SHARD) {
      const cursor = BigInt((this.shard + 1) % this.#deps.shardCount);
      const body = flags & FLAG_NO_VALUE ? new Uint8Array(0) : machine.dump();
      request.respond({ id, opcode, status: STATUS.OK, flags: RESPONSE_CURSOR, cursor, body });
    } else if (opcode === OP_SCAN) this.#serveScan(request);
    else this.#respond(request, machine.read(bytes));
  }

  #serveScan(request: StrongRequest): void {
    if (request.mayScanNow) {
      const { response, work } = scanShard(this.#machine, request.bytes, this.#deps.shardCount);
      request.chargeScan(work);
      request.respond(response);
    } else this.#deps.retry(request);
  }

  /** Keys expire only while an entry is applied, so the leader appends one when a key is due. */
  #scheduleClockEntry(): void {
    const { nextExpiryMs } = this.#machine;
    if (nextExpiryMs === Number.POSITIVE_INFINITY || !this.raft.canPropose) return;
    // Each entry that is applied leads here again, so one in flight is enough.
    if (this.raft.log.lastIndex > this.#appliedIndex) return;
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    // On whole seconds, the entries of all shards share one sync.
    const nextSecondMs = (Math.floor(nowMs / CLOCK_ENTRY_MS) + 1) * CLOCK_ENTRY_MS;
    const dueMs = Math.min(nextExpiryMs - this.#clockOffsetMs(), nextSecondMs);
    if (dueMs >= (this.#clockEntry?.dueMs ?? Number.POSITIVE_INFINITY)) return;
    this.#clockEntry?.timer.cancel();
    const timer = timers.after(Math.max(0, Math.ceil(dueMs - nowMs)) + 1, () => {
      this.#clockEntry = undefined;
      if (this.raft.canPropose) this.#propose(NO_REQUEST);
    });
    this.#clockEntry = { timer: timer.unref(), dueMs };
  }

  /** Fails all waiting requests. */
  stop(): void {
    this.#isStopped = true;
    this.#clockEntry?.timer.cancel();
    for (const { request } of this.#proposals.values()) request.fail();
    for (const request of [...this.#newReads, ...this.#reads.flatMap(({ requests }) => requests)])
      request.fail();
  }
}
