/**
 * A serving thread's side of the delegation (`shared/delegation.ts`). At the end of a burst of
 * durable writes, the thread takes the cut itself, sends the entries over links of its own, and
 * counts the acknowledgements. So neither the writes nor their replies wait for another thread.
 *
 * Cuts order the entries of all threads. While another thread has entries under way, that one is
 * asked for the cut, and the writes of both share it. Anything unusual goes to the main thread.
 */
import { coalesceBurst } from '../../base/coalesce.js';
import { invariant } from '../../base/invariant.js';
import { sumOf } from '../../base/sum.js';
import type { Timer } from '../../base/timers.js';
import type { PositionTable } from '../../persistence/wal/positionTable.js';
import type { Stage } from '../../pipeline/stage.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { StoreLane } from '../../store/lane.js';
import type { Store } from '../../store/store.js';
import { replicaSetsOf } from '../../topology/replicaSets.js';
import type { Member, Topology } from '../../topology/topology.js';
import type { DirectOptions } from '../replication/directStream.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { DELIVERED, type Delegation, MAX_DELEGATED_BYTES } from '../shared/delegation.js';
import { Forwarder } from '../transport/forwarder.js';
import { CutReader } from './cutReader.js';
import { EntryStream } from './entryStream.js';
import type { Follower } from './follower.js';
import { PartitionLogs } from './partitionLogs.js';

export interface DelegatedStreamDeps
  extends Pick<NodeContext, 'clock' | 'timers' | 'view' | 'progress'> {
  readonly store: Pick<Store, 'openAllFeeds' | 'clearVersions'>;
  readonly lane: Pick<StoreLane, 'index' | 'arenaLanes'>;
  readonly positions: PositionTable;
  /** Without it, the thread leaves all cuts to the main thread. */
  readonly direct?: Pick<DirectOptions, 'links'> | undefined;
}

/** The stream and reader that a thread builds for one grant of the main thread. */
interface Grant {
  readonly number: number;
  readonly stream: EntryStream;
  readonly reader: CutReader;
  readonly feeds: readonly FeedReader[];
  /** The peers that own one of this node's partitions. */
  readonly rows: readonly Row[];
}

interface Row {
  readonly index: number;
  readonly member: Member;
  readonly follower: Follower;
  /** The value that this thread has last given the shared row. */
  undelivered: number;
}

const RETRY_MS = 1;

export class DelegatedStream implements Stage {
  /** Has the writes so far sent to the followers, at the end of the burst that they are part of. */
  readonly requestCut: () => void;
  readonly #deps: DelegatedStreamDeps;
  readonly #shared: Delegation;
  readonly #listeners: (() => void)[] = [];
  #forwarder: Forwarder | undefined;
  #grant: Grant | undefined;
  #retry: Timer | undefined;
  #isListening = false;
  #isStopped = false;

  constructor(deps: DelegatedStreamDeps) {
    this.#deps = deps;
    this.#shared = deps.progress.delegation;
    this.requestCut = coalesceBurst(deps, () => this.#pump());
    deps.view.onTopology(() => this.#forwarder?.setPeers(deps.view.peers));
  }

  /** Calls `listener` whenever this thread may have raised the committed round. */
  onCommit(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Takes a cut, or passes the request to the thread that has to. */
  #pump(): void {
    const { progress, lane, direct } = this.#deps;
    const shared = this.#shared;
    if (this.#isStopped) return;
    if (direct === undefined || shared.isRecalled) this.#leaveToMainThread();
    else if (this.#isOtherSending()) {
      shared.cutRequests.notify();
      // The main thread must be awake to notice a sender that is stuck.
      progress.wakeups.wakeIfAsleep();
    } else if (shared.beginCut(lane.index)) this.#cut(direct);
    else this.#retrySoon();
  }

  #isOtherSending(): boolean {
    return !this.#isSender() && this.#shared.isSending;
  }

  /** The lane alone does not tell, because this thread may have replaced one that has failed. */
  #isSender(): boolean {
    const { sender, cutRound } = this.#shared;
    return sender === this.#deps.lane.index && cutRound === this.#grant?.stream.cutRound;
  }

  #retrySoon(): void {
    this.#retry?.cancel();
    this.#retry = this.#deps.timers.after(RETRY_MS, () => this.#pump());
  }

  #leaveToMainThread(): void {
    const { progress, lane } = this.#deps;
    if (this.#isSender()) {
      this.#shared.confirmRecall(lane.index);
      for (const { follower } of this.#grant?.rows ?? []) follower.resume();
    }
    progress.wakeups.wakeReplicator(true);
  }

  /** Must follow a successful `beginCut`. */
  #cut(direct: Pick<DirectOptions, 'links'>): void {
    const { index: lane } = this.#deps.lane;
    const shared = this.#shared;
    // Another thread may have made entries since `#pump` has looked.
    if (this.#isOtherSending()) {
      shared.endCut(lane);
      this.#pump();
      return;
    }
    const grant = this.#currentGrant(direct);
    if (grant === undefined || !this.#canSend(grant)) {
      shared.giveBack();
      this.#leaveToMainThread();
      return;
    }
    const { stream, reader } = grant;
    if (!this.#isSender()) {
      invariant(!stream.isSending(), 'the stream passes between threads only at rest');
      const { mark } = shared;
      reader.continueFrom(mark);
      stream.cutRound = mark.round;
    }
    this.#listen();
    const isCut = stream.replicate(reader);
    this.#publish(grant);
    shared.endCut(lane, isCut ? reader.markOf(stream.cutRound) : undefined);
    if (!isCut) this.#retrySoon();
    else if (!stream.isSending(stream.cutRound)) this.#notifyListeners();
  }

  /** Whether all links are up, no follower has failed, and the cut and the queues stay small. */
  #canSend({ rows, feeds }: Grant): boolean {
    const isUsable = ({ member, undelivered }: Row): boolean =>
      this.#forwarder?.isConnected(member) === true && undelivered >= DELIVERED;
    let bytes = sumOf(rows, ({ follower }) => follower.queuedBytes) / (rows.length || 1);
    for (const [n, feed] of feeds.entries()) bytes += feed.bytesAfter(this.#shared.positionOf(n));
    // All links are visited, because asking for one opens it.
    return rows.filter(isUsable).length === rows.length && bytes <= MAX_DELEGATED_BYTES;
  }

  /** Wakes this thread for the next request of another. It must precede each cut. */
  #listen(): void {
    if (this.#isListening) return;
    this.#isListening = true;
    const { cutRequests } = this.#shared;
    cutRequests.waitAsync(cutRequests.value, () => {
      this.#isListening = false;
      this.#pump();
    });
  }

  /** Shows the other threads which entries the followers lack. */
  #publish({ rows }: Grant): void {
    for (const row of rows) {
      const { awaitedRound, missedRound } = row.follower;
      const awaited = Number.isFinite(awaitedRound) ? awaitedRound : DELIVERED;
      const undelivered = Number.isFinite(missedRound) ? -missedRound : awaited;
      if (undelivered === row.undelivered) continue;
      this.#shared.replaceUndelivered(row.index, row.undelivered, undelivered);
      row.undelivered = undelivered;
    }
  }

  #onProgress(grant: Grant, hasFailed: boolean): void {
    if (grant !== this.#grant) return;
    this.#publish(grant);
    if (hasFailed || this.#shared.isRecalled) this.#deps.progress.wakeups.wakeReplicator(true);
    if (!hasFailed) this.#notifyListeners();
  }

  #notifyListeners(): void {
    for (const listener of this.#listeners) listener();
  }

  /** Undefined if the main thread has withdrawn its grant, or this thread lacks its topology. */
  #currentGrant(direct: Pick<DirectOptions, 'links'>): Grant | undefined {
    const { topology } = this.#deps.view;
    const { grant: number, topologyVersion } = this.#shared;
    if (number === 0 || topology?.version !== topologyVersion) return undefined;
    if (this.#grant?.number !== number) {
      this.#dropGrant();
      this.#grant = this.#createGrant(number, topology, direct);
    }
    return this.#grant;
  }

  #createGrant(number: number, topology: Topology, { links }: Pick<DirectOptions, 'links'>): Grant {
    const deps = this.#deps;
    const { view, progress, store, positions, lane } = deps;
    const shared = this.#shared;
    const isBusy = (id: string): boolean => progress.peers.isBusy(id, view.self);
    this.#forwarder ??= new Forwarder({ ...deps, ...links, self: () => view.self, isBusy });
    const context = {
      ...deps,
      random: links.random,
      logs: new PartitionLogs(progress.durable.logMemory, positions, lane),
      forwarder: this.#forwarder,
      limits: { capacity: Number.POSITIVE_INFINITY },
      clears: () => reader.clears,
      isUrgent: () => shared.isUrgent,
    };
    const stream = new EntryStream(context, {
      onChange: () => this.#onProgress(grant, true),
      onAck: () => this.#onProgress(grant, false),
      mayDefer: () => !shared.isRecalled,
    });
    for (const [partition, set] of replicaSetsOf(topology, view.durable))
      if (set.master === view.self) stream.sets.set(partition, set);
    const rows = view.peers.flatMap((member, index): Row[] => {
      const owned = [...stream.sets].filter(([, { owners }]) => owners.includes(member.id));
      if (owned.length === 0) return [];
      const follower = stream.followerOf(member.id);
      follower.adopt(shared.claimOf(index), new Map(owned).keys());
      return [{ index, member, follower, undelivered: DELIVERED }];
    });
    const feeds = store.openAllFeeds('peers');
    const reader: CutReader = new CutReader({
      ...deps,
      feeds,
      topology,
      databases: view.durable,
      sets: stream.sets,
      clearVersions: () => store.clearVersions,
    });
    const grant: Grant = { number, stream, reader, feeds, rows };
    return grant;
  }

  #dropGrant(): void {
    const rows = this.#grant?.rows ?? [];
    this.#grant = undefined;
    for (const { follower } of rows) follower.unlinkAll();
  }

  stop(): void {
    this.#isStopped = true;
    this.#retry?.cancel();
    for (const { follower } of this.#grant?.rows ?? []) follower.unlinkAll();
    this.#forwarder?.stop();
    this.#forwarder = undefined;
  }
}
