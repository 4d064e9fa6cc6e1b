/**
 * The part of a Raft server that exists only during a term in which it leads: replication (§3.5),
 * the commit rule (§3.6), InstallSnapshot (§5.1), ReadIndex (§6.4) and leadership transfer (§3.10).
 */

import { invariant } from '../../base/invariant.js';
import type { Message, MessageBody, MessageOf } from './codec.js';
import type { RaftLog } from './log.js';
import { Progress } from './progress.js';
import type { Snapshot } from './types.js';

/** The server that leads. */
export interface LeaderHost {
  readonly id: string;
  readonly term: number;
  readonly log: RaftLog;
  readonly commitIndex: number;
  commitTo(index: number): void;
  send(to: string, body: MessageBody): void;
  takeSnapshot(): Snapshot;
  /** A read of `from` has been confirmed. */
  onReadIndex(from: string, context: number, index: number): void;
}

/** The size at which a message of entries or a snapshot chunk ends. */
const MESSAGE_BYTES = 256 * 1024;
/** A leader that has not heard from a majority for this many ticks steps down (§6.2). */
const CHECK_QUORUM_TICKS = 10;
/** A leadership transfer is abandoned after this many ticks. */
const TRANSFER_TICKS = 5;

interface PendingRead {
  readonly from: string;
  readonly context: number;
  /** The first round of heartbeats that is sent after the read has arrived. */
  readonly round: number;
}

export class Leader {
  readonly #host: LeaderHost;
  /** Includes this server, and removed servers until they have learned of their removal. */
  readonly #peers = new Map<string, Progress>();
  #reads: PendingRead[] = [];
  #readRound = 0;
  #transfer: { readonly to: string; ticks: number } | undefined;

  /** Create it before the term's first entry is appended. */
  constructor(host: LeaderHost) {
    this.#host = host;
    this.trackMembers();
  }

  /** Call after a membership change has been appended. */
  trackMembers(): void {
    const { voters, learners } = this.#host.log.configuration;
    for (const id of [...voters, ...learners]) this.track(id);
  }

  /** Starts replicating to a server. One that is not a member is only told of its removal. */
  track(id: string): void {
    if (!this.#peers.has(id)) this.#peers.set(id, new Progress(this.#host.log.lastIndex + 1));
  }

  progressOf(id: string): Readonly<Pick<Progress, 'isActive' | 'matchIndex'>> | undefined {
    return this.#peers.get(id);
  }

  get isTransferring(): boolean {
    return this.#transfer !== undefined;
  }

  /** Until then, the leader does not know which of the earlier entries are committed. */
  get hasCommittedInTerm(): boolean {
    const { log, commitIndex, term } = this.#host;
    return log.termAt(commitIndex) === term;
  }

  /** The last entry that no active server still needs. */
  get replicatedIndex(): number {
    let index = this.#host.log.lastIndex;
    for (const { isActive, transfer, matchIndex } of this.#peers.values()) {
      if (isActive) index = Math.min(index, transfer?.snapshot.index ?? matchIndex);
    }
    return index;
  }

  #isMember(id: string): boolean {
    const { voters, learners } = this.#host.log.configuration;
    return voters.includes(id) || learners.includes(id);
  }

  /** Whether this server and the voters that satisfy `counts` are a majority. */
  #hasQuorum(counts: (peer: Progress, id: string) => boolean): boolean {
    const { log, id: self } = this.#host;
    const { voters } = log.configuration;
    const counted = voters.filter(
      (id) => id === self || counts(this.#peers.get(id) as Progress, id),
    );
    return 2 * counted.length > voters.length;
  }

  /** Returns false if the leader must step down. */
  tick(): boolean {
    for (const [id, peer] of this.#peers) {
      if (id === this.#host.id) continue;
      peer.silentTicks++;
      if (peer.silentTicks >= CHECK_QUORUM_TICKS) {
        peer.transfer = undefined;
        if (!this.#isMember(id)) this.#peers.delete(id);
      }
      this.#sendHeartbeat(id, peer);
      if (!peer.hasAdvanced && peer.isActive) this.#retransmit(id, peer);
      peer.hasAdvanced = false;
    }
    if (this.#transfer && ++this.#transfer.ticks > TRANSFER_TICKS) this.#transfer = undefined;
    return this.#hasQuorum(({ silentTicks }) => silentTicks < CHECK_QUORUM_TICKS);
  }

  #sendHeartbeat(to: string, { matchIndex }: Progress): void {
    // Beyond `matchIndex` the server may have entries of an earlier leader.
    const commitIndex = Math.min(matchIndex, this.#host.commitIndex);
    const readRound = this.#reads.length > 0 ? this.#readRound : 0;
    this.#host.send(to, { type: 'heartbeat', commitIndex, readRound });
  }

  /** An empty message is enough: if entries were lost, its rejection has them sent again. */
  #retransmit(to: string, peer: Progress): void {
    if (peer.matchIndex >= this.#host.log.lastIndex || !this.#mayReplicateTo(to)) return;
    if (peer.transfer !== undefined) this.#sendChunk(to, peer.transfer);
    else this.#sendEntries(to, peer, 0);
  }

  /**
   * A removed server gets the entry that removes it only once that is committed. With a longer log
   * than the remaining voters, it could block their election without being able to win its own.
   */
  #mayReplicateTo(id: string): boolean {
    const { log, commitIndex } = this.#host;
    return log.configurationIndex <= commitIndex || this.#isMember(id);
  }

  /** Sends the entries and heartbeats that the calls since the last flush have made necessary. */
  flush(): void {
    const { log, id: self } = this.#host;
    this.#confirmReads();
    const startsRound = (this.#reads.at(-1)?.round ?? 0) > this.#readRound;
    if (startsRound) this.#startReadRound();
    for (const [id, peer] of this.#peers) {
      if (id === self || !this.#mayReplicateTo(id)) continue;
      while (peer.shouldSend(log.lastIndex)) {
        if (!this.#sendEntries(id, peer, MESSAGE_BYTES)) break;
      }
    }
  }

  /**
   * Asks only as many voters as a majority needs, those that responded last. If one has failed, the
   * heartbeats of the next tick reach the others.
   */
  #startReadRound(): void {
    this.#readRound++;
    const { log, id: self } = this.#host;
    const { voters } = log.configuration;
    const others = voters
      .filter((id) => id !== self)
      .sort()
      .map((id) => [id, this.#peers.get(id) as Progress] as const);
    others.sort(
      ([, a], [, b]) => Number(b.isActive) - Number(a.isActive) || b.readRound - a.readRound,
    );
    for (const [id, peer] of others.slice(0, voters.length >> 1)) this.#sendHeartbeat(id, peer);
  }

  /** Returns false if the server needs a snapshot instead. */
  #sendEntries(to: string, peer: Progress, maxBytes: number): boolean {
    const { log, commitIndex } = this.#host;
    const prevIndex = peer.nextIndex - 1;
    invariant(prevIndex >= peer.matchIndex, 'replication continues after the matched entries');
    if (prevIndex < log.baseIndex) {
      if (!peer.isActive) return false;
      peer.transfer = { snapshot: this.#host.takeSnapshot(), offset: 0 };
      this.#sendChunk(to, peer.transfer);
      return false;
    }
    const entries = log.sliceUpTo(peer.nextIndex, maxBytes);
    const prevTerm = log.termAt(prevIndex);
    this.#host.send(to, { type: 'appendEntries', prevIndex, prevTerm, commitIndex, entries });
    if (maxBytes > 0) peer.onSent(prevIndex + entries.length);
    return true;
  }

  #sendChunk(to: string, { snapshot, offset }: NonNullable<Progress['transfer']>): void {
    const { index: lastIndex, term: lastTerm, configuration, data } = snapshot;
    const chunk = data.subarray(offset, offset + MESSAGE_BYTES);
    const done = offset + chunk.length === data.length;
    const type = 'installSnapshot';
    this.#host.send(to, { type, lastIndex, lastTerm, configuration, offset, done, chunk });
  }

  /** Handles a message of the current term. */
  step(from: string, message: Message): void {
    const peer = this.#peers.get(from);
    if (peer === undefined) return;
    if (message.type === 'appendAccepted') this.#onAccepted(from, peer, message.matchIndex);
    else if (message.type === 'appendRejected')
      peer.onRejected(message.prevIndex, message.hintIndex);
    else if (message.type === 'snapshotResponse') this.#onSnapshotResponse(from, peer, message);
    else if (message.type === 'readIndex') this.readIndex(from, message.context);
    else if (message.type === 'heartbeatResponse')
      peer.readRound = Math.max(peer.readRound, message.readRound);
    else return;
    peer.onResponse();
  }

  #onAccepted(from: string, peer: Progress, matchIndex: number): void {
    const { log, term } = this.#host;
    if (matchIndex > log.lastIndex) return;
    peer.onAccepted(matchIndex);
    const { voters } = log.configuration;
    const indexes = voters.map((id) => this.#peers.get(id)?.matchIndex ?? 0).sort((a, b) => b - a);
    const majorityIndex = indexes[voters.length >> 1] as number;
    // An entry of an earlier term can still be overwritten, even if a majority has it (§3.6.2).
    if (log.termAt(majorityIndex) === term) this.#host.commitTo(majorityIndex);
    if (!this.#isMember(from) && matchIndex >= log.configurationIndex) this.#peers.delete(from);
    if (from === this.#transfer?.to) this.#completeTransfer(from);
  }

  #onSnapshotResponse(from: string, peer: Progress, message: MessageOf<'snapshotResponse'>): void {
    const { transfer } = peer;
    if (transfer?.snapshot.index !== message.lastIndex || transfer.offset === message.offset)
      return;
    transfer.offset = message.offset;
    peer.hasAdvanced = true;
    this.#sendChunk(from, transfer);
  }

  readIndex(from: string, context: number): void {
    this.#reads.push({ from, context, round: this.#readRound + 1 });
  }

  /**
   * A read is confirmed once a majority has accepted this leader after the read began. A follower's
   * request is such an acceptance, so among three voters it needs no heartbeats.
   */
  #confirmReads(): void {
    if (this.#reads.length === 0 || !this.hasCommittedInTerm) return;
    this.#reads = this.#reads.filter(({ from, context, round }) => {
      if (!this.#hasQuorum((peer, id) => id === from || peer.readRound >= round)) return true;
      this.#host.onReadIndex(from, context, this.#host.commitIndex);
      return false;
    });
  }

  /** Stops accepting entries, and has `to` start an election once its log is complete. */
  transferTo(to: string): void {
    if (this.#transfer !== undefined) return;
    this.#transfer = { to, ticks: 0 };
    this.#completeTransfer(to);
  }

  #completeTransfer(to: string): void {
    if (this.#peers.get(to)?.matchIndex === this.#host.log.lastIndex)
      this.#host.send(to, { type: 'timeoutNow' });
  }
}
