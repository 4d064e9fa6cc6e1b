/**
 * One server of a Raft group, as a state machine without I/O or clocks, in the shape of etcd's:
 * the driver calls `tick`, `step` and the proposing methods, and then does what `ready` returns.
 * This file has elections and the follower; `leader.ts` has the leader.
 *
 *   follower ─timeout─▶ pre-candidate ─majority─▶ candidate ─majority─▶ leader
 *       ▲─────────── a higher term, a leader of this term, or no quorum ──┘
 *
 * Section numbers refer to Ongaro, "Consensus: Bridging Theory and Practice" (2014). Timeouts count
 * ticks, so a pause of the process does not expire them. Only votes and acknowledgements wait for
 * the sync, so a leader writes in parallel with its followers (§10.2.1).
 */

import { invariant } from '../../base/invariant.js';
import type { Random } from '../../base/random.js';
import type { Message, MessageBody, MessageOf } from './codec.js';
import { Leader, type LeaderHost } from './leader.js';
import { RaftLog } from './log.js';
import {
  type Configuration,
  type Entry,
  NO_DATA,
  type PersistentState,
  type Snapshot,
  type StateUpdate,
} from './types.js';

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

export interface RaftDeps {
  readonly id: string;
  readonly random: Random;
  /** Serializes the state machine, to which all entries from earlier `ready` calls are applied. */
  readonly serializeState: () => Uint8Array;
  /** Bytes of applied entries to keep for servers that lag, which otherwise need a snapshot. */
  readonly retainedBytes?: number | undefined;
}

export interface Envelope {
  readonly to: string;
  readonly message: Message;
}

/** The read with this context, and all earlier ones, may run once `index` has been applied. */
export interface ReadState {
  readonly context: number;
  readonly index: number;
}

/** The work that a server's driver must do, in the order of these fields. */
export interface Ready {
  /** Replaces the state machine. The whole persistent state must then be saved. */
  readonly snapshot: Snapshot | undefined;
  /** Must be saved. */
  readonly update: StateUpdate | undefined;
  /** May be sent at once: a leader writes to its disk in parallel with its followers (§10.2.1). */
  readonly messages: readonly Envelope[];
  /**
   * Must wait until everything saved so far is durable. Some are addressed to the server itself,
   * whose own vote and log count only then.
   */
  readonly messagesAfterSync: readonly Envelope[];
  /** The index of the first entry in `committed`. */
  readonly committedFrom: number;
  /** Must be applied to the state machine. */
  readonly committed: readonly Entry[];
  readonly readStates: readonly ReadState[];
}

/** A leader sends heartbeats on every tick. A follower waits once to twice this many for one. */
export const ELECTION_TICKS = 5;
const DEFAULT_RETAINED_BYTES = 256 * 1024;
/** A leader keeps this many times more for a server that is catching up. */
const CATCH_UP_FACTOR = 32;

export class Raft implements LeaderHost {
  readonly id: string;
  /** While false, the server starts no elections. */
  mayCampaign = true;
  readonly #deps: RaftDeps;
  #log: RaftLog;
  #term: number;
  #votedFor: string;
  #role: Role = 'follower';
  #leaderId: string | undefined;
  #leader: Leader | undefined;
  #commitIndex: number;
  #appliedIndex: number;
  #elapsedTicks = 0;
  #timeoutTicks = 0;
  #votes = new Set<string>();
  /** The chunks of a snapshot that is arriving. */
  #incoming: { readonly lastIndex: number; chunks: Uint8Array[]; bytes: number } | undefined;

  // The contents of the next `Ready`.
  #installed: Snapshot | undefined;
  #isHardStateChanged = false;
  #unsavedIndex: number;
  #messages: Envelope[] = [];
  #messagesAfterSync: Envelope[] = [];
  #readStates: ReadState[] = [];

  /** The state machine must start from `state.snapshot`. */
  constructor(deps: RaftDeps, state: PersistentState) {
    this.id = deps.id;
    this.#deps = deps;
    this.#log = new RaftLog(state.snapshot, state.entries);
    this.#term = state.term;
    this.#votedFor = state.votedFor;
    this.#commitIndex = state.snapshot.index;
    this.#appliedIndex = state.snapshot.index;
    this.#unsavedIndex = this.#log.lastIndex + 1;
    this.#resetTimeout();
  }

  get role(): Role {
    return this.#role;
  }

  get term(): number {
    return this.#term;
  }

  /** The leader of the current term, unless it is unknown or has been silent for too long. */
  get leaderId(): string | undefined {
    return this.#leaderId;
  }

  /** Set while this server leads. */
  get leader(): Leader | undefined {
    return this.#leader;
  }

  get log(): RaftLog {
    return this.#log;
  }

  get commitIndex(): number {
    return this.#commitIndex;
  }

  get isVoter(): boolean {
    return this.#log.configuration.voters.includes(this.id);
  }

  /** The current state, with a new snapshot of all applied entries. */
  persistentState(): PersistentState {
    const snapshot = this.takeSnapshot();
    const entries = this.#log.slice(snapshot.index + 1);
    return { term: this.#term, votedFor: this.#votedFor, snapshot, entries };
  }

  takeSnapshot(): Snapshot {
    if (this.#installed !== undefined) return this.#installed;
    return { ...this.#log.snapshotInfoAt(this.#appliedIndex), data: this.#deps.serializeState() };
  }

  send(to: string, body: MessageBody, term = this.#term): void {
    invariant(
      body.type !== 'voteGranted' && body.type !== 'appendAccepted',
      'votes and entries are durable before they are confirmed',
    );
    this.#messages.push({ to, message: Object.assign(body, { term }) });
  }

  #sendAfterSync(to: string, body: MessageBody): void {
    this.#messagesAfterSync.push({ to, message: Object.assign(body, { term: this.#term }) });
  }

  commitTo(index: number): void {
    invariant(
      this.#leader === undefined || this.#log.termAt(index) === this.#term,
      'a leader commits only by an entry of its own term',
    );
    this.#commitIndex = Math.max(this.#commitIndex, Math.min(index, this.#log.lastIndex));
  }

  // Elections.

  tick(): void {
    if (this.#leader !== undefined) {
      if (!this.#leader.tick()) this.#becomeFollower(this.#term);
    } else if (++this.#elapsedTicks >= this.#timeoutTicks) {
      this.#becomeFollower(this.#term);
      this.#resetTimeout();
      this.campaign();
    }
  }

  #resetTimeout(): void {
    this.#elapsedTicks = 0;
    this.#timeoutTicks = ELECTION_TICKS + 1 + this.#deps.random.below(ELECTION_TICKS);
  }

  #becomeFollower(term: number): void {
    if (term > this.#term) this.#setHardState(term, '');
    this.#role = 'follower';
    this.#leaderId = undefined;
    this.#leader = undefined;
    this.#incoming = undefined;
  }

  #setHardState(term: number, votedFor: string): void {
    invariant(term >= this.#term, 'the term never decreases');
    invariant(
      term > this.#term || this.#votedFor === '' || this.#votedFor === votedFor,
      'a server votes for one candidate in a term',
    );
    this.#term = term;
    this.#votedFor = votedFor;
    this.#isHardStateChanged = true;
  }

  /** Lets a follower vote before its election timeout, until it hears from its leader again. */
  forgetLeader(): void {
    this.#leaderId = undefined;
  }

  /** Starts a Pre-Vote round, which cannot disturb a working leader. */
  campaign(): void {
    if (!this.isVoter || !this.mayCampaign || this.#leader !== undefined) return;
    this.#becomeFollower(this.#term);
    this.#role = 'pre-candidate';
    this.#votes = new Set();
    const { lastIndex, lastTerm } = this.#log;
    for (const to of this.#otherVoters())
      this.send(to, { type: 'preVote', lastIndex, lastTerm }, this.#term + 1);
    this.#countVote(this.id);
  }

  #otherVoters(): string[] {
    return this.#log.configuration.voters.filter((id) => id !== this.id);
  }

  #startElection(isTransfer: boolean): void {
    this.#becomeFollower(this.#term);
    this.#setHardState(this.#term + 1, this.id);
    this.#role = 'candidate';
    this.#votes = new Set();
    this.#resetTimeout();
    const { lastIndex, lastTerm } = this.#log;
    this.#sendAfterSync(this.id, { type: 'voteGranted' });
    for (const to of this.#otherVoters())
      this.#sendAfterSync(to, { type: 'requestVote', lastIndex, lastTerm, isTransfer });
  }

  #countVote(from: string): void {
    this.#votes.add(from);
    const { voters } = this.#log.configuration;
    if (2 * voters.filter((id) => this.#votes.has(id)).length <= voters.length) return;
    if (this.#role === 'pre-candidate') this.#startElection(false);
    else this.#becomeLeader();
  }

  #becomeLeader(): void {
    invariant(
      this.#role === 'candidate' && this.#votedFor === this.id,
      'only a candidate of this term becomes leader',
    );
    this.#role = 'leader';
    this.#leaderId = this.id;
    this.#elapsedTicks = 0;
    this.#leader = new Leader(this);
    this.propose(NO_DATA);
  }

  /** While a leader is known to work, other servers may not depose it (§4.2.3). */
  get #hasWorkingLeader(): boolean {
    return this.#leaderId !== undefined && this.#elapsedTicks < ELECTION_TICKS;
  }

  /** The election restriction of §3.6.1. */
  #isUpToDate({ lastIndex, lastTerm }: MessageOf<'preVote' | 'requestVote'>): boolean {
    const log = this.#log;
    return lastTerm > log.lastTerm || (lastTerm === log.lastTerm && lastIndex >= log.lastIndex);
  }

  #onPreVote(from: string, message: MessageOf<'preVote'>): void {
    // A removed server campaigns until it learns of its removal.
    this.#leader?.track(from);
    const granted =
      message.term > this.#term && !this.#hasWorkingLeader && this.#isUpToDate(message);
    this.send(from, { type: 'preVoteResponse', granted }, granted ? message.term : this.#term);
  }

  #onRequestVote(from: string, message: MessageOf<'requestVote'>): void {
    const isFree = this.#votedFor === '' || this.#votedFor === from;
    if (!isFree || !this.#isUpToDate(message)) return;
    this.#setHardState(this.#term, from);
    this.#resetTimeout();
    this.#sendAfterSync(from, { type: 'voteGranted' });
  }

  // Messages.

  /** Handles a message. Messages may be lost, duplicated and reordered. */
  step(from: string, message: Message): void {
    if (message.type === 'preVote') this.#onPreVote(from, message);
    else if (message.type === 'preVoteResponse' && message.granted) {
      if (this.#role === 'pre-candidate' && message.term === this.#term + 1) this.#countVote(from);
    } else if (message.term < this.#term) {
      // Tells a deposed leader of the new term.
      if (message.type === 'heartbeat')
        this.send(from, { type: 'heartbeatResponse', readRound: 0 });
    } else if (message.type !== 'requestVote' || message.isTransfer || !this.#hasWorkingLeader) {
      if (message.term > this.#term) this.#becomeFollower(message.term);
      if (this.#leader === undefined) this.#stepAsFollower(from, message);
      else this.#leader.step(from, message);
    }
  }

  #stepAsFollower(from: string, message: Message): void {
    switch (message.type) {
      case 'requestVote':
        this.#onRequestVote(from, message);
        break;
      case 'voteGranted':
        if (this.#role === 'candidate') this.#countVote(from);
        break;
      case 'heartbeat':
        this.#follow(from);
        this.commitTo(message.commitIndex);
        this.send(from, { type: 'heartbeatResponse', readRound: message.readRound });
        break;
      case 'appendEntries':
        this.#follow(from);
        this.#onAppendEntries(from, message);
        break;
      case 'installSnapshot':
        this.#follow(from);
        this.#onInstallSnapshot(from, message);
        break;
      case 'readIndexResponse':
        if (this.#log.termAt(message.commitIndex) === message.commitTerm)
          this.commitTo(message.commitIndex);
        this.#readStates.push({ context: message.context, index: message.commitIndex });
        break;
      case 'timeoutNow':
        if (this.isVoter && this.mayCampaign) this.#startElection(true);
    }
  }

  #follow(leaderId: string): void {
    invariant(this.#leader === undefined, 'a leader steps down before it follows');
    this.#role = 'follower';
    this.#leaderId = leaderId;
    this.#elapsedTicks = 0;
  }

  #accept(leaderId: string, matchIndex: number): void {
    invariant(matchIndex <= this.#log.lastIndex, 'a server confirms only entries that it has');
    this.#sendAfterSync(leaderId, { type: 'appendAccepted', matchIndex });
  }

  #onAppendEntries(from: string, message: MessageOf<'appendEntries'>): void {
    const { prevIndex, prevTerm, entries } = message;
    const log = this.#log;
    if (prevIndex >= log.baseIndex && log.termAt(prevIndex) !== prevTerm) {
      this.send(from, { type: 'appendRejected', prevIndex, hintIndex: this.#hintFor(prevIndex) });
      return;
    }
    let index = prevIndex;
    for (const entry of entries) {
      if (++index <= this.#commitIndex || log.termAt(index) === entry.term) continue;
      if (index <= log.lastIndex) this.#truncate(index);
      this.#unsavedIndex = Math.min(this.#unsavedIndex, index);
      log.append(entry);
    }
    this.commitTo(Math.min(message.commitIndex, index));
    this.#accept(from, Math.max(index, this.#commitIndex));
  }

  #truncate(first: number): void {
    invariant(this.#role === 'follower', 'only a follower removes entries');
    invariant(first > this.#commitIndex, 'a committed entry is never removed');
    this.#log.truncate(first);
  }

  /** Skips the whole term that conflicts at `prevIndex` (§3.5). */
  #hintFor(prevIndex: number): number {
    const log = this.#log;
    if (prevIndex > log.lastIndex) return log.lastIndex;
    let index = prevIndex;
    while (index > this.#commitIndex && log.termAt(index) === log.termAt(prevIndex)) index--;
    return index;
  }

  #onInstallSnapshot(from: string, message: MessageOf<'installSnapshot'>): void {
    const { lastIndex, lastTerm, configuration, offset, chunk } = message;
    if (this.#log.termAt(lastIndex) === lastTerm) this.commitTo(lastIndex);
    if (lastIndex <= this.#commitIndex) {
      this.#incoming = undefined;
      this.#accept(from, this.#commitIndex);
      return;
    }
    if (this.#incoming?.lastIndex !== lastIndex)
      this.#incoming = { lastIndex, chunks: [], bytes: 0 };
    const incoming = this.#incoming;
    const isNext = offset === incoming.bytes;
    if (isNext) {
      incoming.chunks.push(chunk);
      incoming.bytes += chunk.length;
    }
    if (!isNext || !message.done) {
      this.send(from, { type: 'snapshotResponse', lastIndex, offset: incoming.bytes });
      return;
    }
    const data = Buffer.concat(incoming.chunks);
    this.#installed = { index: lastIndex, term: lastTerm, configuration, data };
    this.#incoming = undefined;
    this.#log = new RaftLog(this.#installed);
    this.#commitIndex = lastIndex;
    this.#appliedIndex = lastIndex;
    this.#unsavedIndex = lastIndex + 1;
    this.#accept(from, lastIndex);
  }

  // Requests.

  /** Whether `propose` would succeed. */
  get canPropose(): boolean {
    return this.#leader?.isTransferring === false;
  }

  /**
   * Appends a command and returns its index. It has been applied if the entry that is committed at
   * this index has the current term. Throws unless `canPropose`.
   */
  propose(data: Uint8Array): number {
    return this.#append({ term: this.#term, data, configuration: undefined });
  }

  #append(entry: Entry): number {
    if (!this.canPropose) throw new Error('only a leader can append entries');
    this.#log.append(entry);
    return this.#log.lastIndex;
  }

  /**
   * Whether a membership change may start. The previous one must be committed, and so must an entry
   * of this term, or it could compete with a change of an earlier leader (Ongaro, "bug in
   * single-server membership changes", raft-dev, 2015).
   */
  get canChangeConfiguration(): boolean {
    if (!this.canPropose || !this.#leader?.hasCommittedInTerm) return false;
    return this.#log.configurationIndex <= this.#commitIndex;
  }

  /**
   * Appends a membership change (§4.1), which must add or remove at most one voter and keep this
   * server. Returns false unless `canChangeConfiguration`.
   */
  changeConfiguration(configuration: Configuration): boolean {
    if (!this.canChangeConfiguration) return false;
    const { voters } = configuration;
    const added = voters.length - this.#log.configuration.voters.length;
    invariant(Math.abs(added) <= 1, 'the number of voters changes by at most one');
    invariant(voters.includes(this.id), 'a leader does not remove itself');
    this.#append({ term: this.#term, data: NO_DATA, configuration });
    this.#leader?.trackMembers();
    return true;
  }

  /**
   * Asks for the index that a linearizable read must wait for (§6.4). The request may be lost.
   * `context` must grow, and must not repeat after a restart.
   */
  readIndex(context: number): void {
    if (this.#leader !== undefined) this.#leader.readIndex(this.id, context);
    else if (this.#leaderId !== undefined)
      this.send(this.#leaderId, { type: 'readIndex', context });
  }

  onReadIndex(from: string, context: number, index: number): void {
    const commitTerm = this.#log.termAt(index);
    invariant(commitTerm === this.#term, 'a leader confirms reads after a commit in its term');
    if (from === this.id) this.#readStates.push({ context, index });
    else this.send(from, { type: 'readIndexResponse', context, commitIndex: index, commitTerm });
  }

  /** Returns the work that has collected since the last call. */
  ready(): Ready {
    this.#leader?.flush();
    const update = this.#takeUpdate();
    if (this.#leader !== undefined && update !== undefined)
      this.#accept(this.id, this.#log.lastIndex);
    invariant(this.#log.baseIndex <= this.#appliedIndex, 'only applied entries are compacted');
    invariant(this.#appliedIndex <= this.#commitIndex, 'only committed entries are applied');
    invariant(this.#commitIndex <= this.#log.lastIndex, 'the log has every committed entry');
    const ready = {
      snapshot: this.#installed,
      update,
      messages: this.#messages,
      messagesAfterSync: this.#messagesAfterSync,
      committedFrom: this.#appliedIndex + 1,
      committed: this.#log.slice(this.#appliedIndex + 1, this.#commitIndex),
      readStates: this.#readStates,
    };
    this.#appliedIndex = this.#commitIndex;
    this.#installed = undefined;
    this.#messages = [];
    this.#messagesAfterSync = [];
    this.#readStates = [];
    this.#compact();
    return ready;
  }

  #takeUpdate(): StateUpdate | undefined {
    const firstIndex = this.#unsavedIndex;
    if (!this.#isHardStateChanged && firstIndex > this.#log.lastIndex) return undefined;
    this.#isHardStateChanged = false;
    this.#unsavedIndex = this.#log.lastIndex + 1;
    const entries = this.#log.slice(firstIndex);
    return { term: this.#term, votedFor: this.#votedFor, firstIndex, entries };
  }

  #compact(): void {
    const { retainedBytes = DEFAULT_RETAINED_BYTES } = this.#deps;
    const log = this.#log;
    if (log.bytes <= 2 * retainedBytes) return;
    const mayWait = this.#leader !== undefined && log.bytes < CATCH_UP_FACTOR * retainedBytes;
    const neededAfter = (mayWait ? this.#leader?.replicatedIndex : undefined) ?? log.lastIndex;
    log.compact(Math.min(this.#appliedIndex, neededAfter), retainedBytes);
  }
}
