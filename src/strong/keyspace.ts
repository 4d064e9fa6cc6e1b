/**
 * The strong keyspace of a node: takes the requests of all server threads and gets each to a
 * replica that can run it.
 *
 *   write ─▶ this node leads ─▶ propose       read ─▶ this node votes ─▶ ReadIndex, local read
 *            the leader is known ─▶ forward to it
 *            this node votes ─▶ wait for an election
 *            otherwise ─▶ forward to a member of the group, which may forward once more
 *
 * A request is tried again only while it is certain to have had no effect, so a write runs at most
 * once. Only the node that received it from the client waits and retries, and not if it knows that
 * it is cut off from the majority of the shard's voters.
 */
import { slotOf } from '../base/slot.js';
import type { Timer } from '../base/timers.js';
import { RequestReader } from '../protocol/requestReader.js';
import { STATUS } from '../protocol/status.js';
import { OP_DUMP_SHARD, OP_RAFT, OP_SCAN, REQUEST_LEVEL_AT } from '../protocol/wire.js';
import type { Member } from '../topology/topology.js';
import { Batcher } from './batcher.js';
import { RaftGroups, type RaftGroupsDeps } from './raftGroups.js';
import type { Replica } from './replica.js';
import { shardOf } from './scan.js';
import { ResponseBatch, StrongRequest } from './strongRequest.js';

/** Takes a frame of validated requests, which it may keep and modify. */
export type SubmitStrong = (frame: Uint8Array<ArrayBuffer>) => void;
/** Connects a server thread, given the function that receives its responses. */
export type ConnectStrong = (deliver: (responses: Uint8Array<ArrayBuffer>) => void) => SubmitStrong;

/** How often waiting requests are retried and deadlines are checked. */
const POLL_MS = 20;
const MAX_HOPS = 2;

const isForShard = (opcode: number): boolean => opcode === OP_DUMP_SHARD || opcode === OP_SCAN;

export class StrongKeyspace {
  readonly groups: RaftGroups;
  readonly #deps: RaftGroupsDeps;
  readonly #writes: Batcher<StrongRequest>;
  readonly #reads: Batcher<StrongRequest>;
  /** All requests that may lack a response. */
  #requests: StrongRequest[] = [];
  /** The requests that have no replica to go to yet. */
  #waiting: StrongRequest[] = [];
  #batches: ResponseBatch[] = [];
  /** By shard, how many members have failed to serve this node, which is not in the group. */
  readonly #failedMembers: number[] = [];
  #timer: Timer | undefined;
  #isStopped = false;

  /** Call `groups.start` before the cluster services start. */
  constructor(deps: RaftGroupsDeps) {
    this.#deps = deps;
    this.groups = new RaftGroups(deps, {
      retry: (request) => this.#retryLater(request),
      onIdle: () => {
        this.#writes.release();
        this.#reads.release();
      },
      onFlushed: () => this.#flushResponses(),
    });
    this.#writes = this.#createBatcher((replica) => replica.isReplicating);
    this.#reads = this.#createBatcher((replica) => replica.awaitsReadIndex);
  }

  #createBatcher(isInRound: (replica: Replica) => boolean): Batcher<StrongRequest> {
    return new Batcher({
      timers: this.#deps.timers,
      isRoundInFlight: () => this.groups.replicas.some(isInRound),
      start: (request) => this.#route(request),
      wake: () => this.groups.scheduleFlush(),
    });
  }

  readonly connect: ConnectStrong = (deliver) => {
    const batch = new ResponseBatch(deliver, () => {
      this.#batches.push(batch);
      this.groups.scheduleFlush();
    });
    return (frame) => this.#submit(frame, batch);
  };

  #flushResponses(): void {
    if (this.#batches.length > 0) for (const batch of this.#batches.splice(0)) batch.flush();
  }

  #submit(frame: Uint8Array, batch: ResponseBatch): void {
    if (this.#isStopped) return;
    const { clock, timers } = this.#deps;
    const nowMs = clock.monotonicMs();
    for (const reader = new RequestReader(frame); reader.next(); ) {
      const { opcode, at, keyAt, valueAt, end } = reader;
      if (opcode === OP_RAFT) {
        this.groups.receive(frame.subarray(valueAt, end));
        continue;
      }
      const slot = isForShard(opcode) ? shardOf(reader) : slotOf(frame, keyAt, valueAt);
      const request = new StrongRequest(frame.subarray(at, end), reader, slot, batch, nowMs);
      this.#requests.push(request);
      this.groups.wake();
      this.#timer ??= timers.every(POLL_MS, () => this.#poll());
      (request.isRead ? this.#reads : this.#writes).add(request);
    }
  }

  #route(request: StrongRequest): void {
    if (request.isDone) return;
    const { replicas } = this.groups;
    const replica = replicas[request.slot % replicas.length];
    const mayServe = replica !== undefined && !this.#deps.mayBeInOtherCluster?.();
    // Backups and lists still work, and find no keys.
    if (mayServe && !isForShard(request.opcode) && this.#deps.needsBootstrap?.())
      request.respondWithStatus(STATUS.NOT_BOOTSTRAPPED);
    else if (!mayServe || !this.#tryRoute(request, replica)) this.#retryLater(request);
  }

  /** Returns false if no node can take the request now. */
  #tryRoute(request: StrongRequest, replica: Replica): boolean {
    const { raft } = replica;
    const leaderId = this.groups.mayBeCutFromLeader(replica) ? undefined : raft.leaderId;
    const { failure } = this.#deps.storage;
    if (request.isRead && raft.isVoter && leaderId !== undefined) replica.read(request);
    else if (leaderId === raft.id) {
      if (!raft.canPropose) return false;
      // With other voters, the write can be committed without this node's disk.
      const isAlone = raft.log.configuration.voters.length === 1;
      if (failure !== 0 && isAlone) request.respondWithStatus(failure);
      else if (replica.hasRoomFor(request)) replica.write(request);
      // It joins the next batch ahead of newer writes, which could otherwise starve it.
      else this.#writes.add(request);
    } else {
      const { members } = this.groups;
      const target =
        leaderId === undefined ? this.#memberFor(request, replica) : members.get(leaderId);
      if (target === undefined || request.hops >= MAX_HOPS) return false;
      if (!this.#forwarderFor(request)?.canReach(target)) return false;
      this.#forward(request, replica, target);
    }
    return true;
  }

  /**
   * A node to ask if this one is not in the group, or has no link to its leader: a wanted voter, or
   * else any other member.
   */
  #memberFor(request: StrongRequest, replica: Replica): Member | undefined {
    const { raft, shard } = replica;
    const { groups } = this;
    const { view, forwarder, storage } = this.#deps;
    const wanted = groups.wantedIn(shard);
    const votes = raft.isVoter && wanted.includes(raft.id) && storage.failure === 0;
    const awaitsElection = votes && !groups.mayBeCutFromLeader(replica);
    if (request.hops > 0 || awaitsElection) return undefined;
    const candidates = [...new Set([...wanted, ...groups.members.keys()])].flatMap((id) => {
      const member = id === raft.id ? undefined : groups.members.get(id);
      return member && view.isAlive(member.id) && forwarder()?.canReach(member) ? [member] : [];
    });
    return candidates[(this.#failedMembers[shard] ?? 0) % candidates.length];
  }

  #forwarderFor({ isControl }: StrongRequest): ReturnType<RaftGroupsDeps['forwarder']> {
    return isControl ? this.#deps.forwarder() : this.#deps.dataForwarder();
  }

  #forward(request: StrongRequest, { shard }: Replica, target: Member): void {
    const failedBefore = this.#failedMembers[shard] ?? 0;
    request.bytes[REQUEST_LEVEL_AT] = request.hops + 1;
    request.mayBeApplied = !request.isRead;
    this.#forwarderFor(request)?.request(target, request.bytes, request.expiryMs, (response) => {
      const wasRefused = response?.status === STATUS.UNAVAILABLE;
      if (response !== undefined && !wasRefused) return request.relay(response);
      this.#failedMembers[shard] = failedBefore + 1;
      // Without a response, a write may have reached the leader, and must not be sent again.
      if (!wasRefused && request.mayBeApplied) return request.fail();
      request.mayBeApplied = false;
      this.#retryLater(request);
    });
  }

  #retryLater(request: StrongRequest): void {
    if (request.hops > 0 || this.#isCutOff(request)) request.fail();
    else this.#waiting.push(request);
  }

  /**
   * Whether too few voters are in reach for waiting to help. Gossip and the link must agree: a node
   * that has just started has heard no gossip yet, and a link may be about to reconnect.
   */
  #isCutOff({ slot }: StrongRequest): boolean {
    const { groups } = this;
    const { view, forwarder } = this.#deps;
    const replica = groups.replicas[slot % groups.replicas.length];
    // Outside the group, a node knows only the wanted voters, which may not be the actual ones yet.
    if (replica === undefined || !(replica.raft.isVoter || view.isInMinority)) return false;
    const { raft, shard } = replica;
    const voters = raft.isVoter ? raft.log.configuration.voters : groups.wantedIn(shard);
    const lost = voters.filter((id) => {
      const member = id === raft.id ? undefined : groups.members.get(id);
      return member && !view.isAlive(member.id) && forwarder()?.canReach(member) === false;
    });
    return lost.length > 0 && 2 * lost.length >= voters.length;
  }

  #poll(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const request of this.#requests) if (nowMs >= request.expiryMs) request.fail();
    for (const request of this.#waiting.splice(0)) this.#route(request);
    this.#requests = this.#requests.filter(({ isDone }) => !isDone);
    if (this.#requests.length > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Fails all requests, and stops the groups without telling other nodes. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.groups.stop();
    for (const request of this.#requests) request.fail();
    this.#flushResponses();
  }
}
