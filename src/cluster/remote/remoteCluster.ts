/**
 * Replication with one remote cluster: a second topology, whose members get this node's writes but
 * have no vote and count towards no consistency level.
 *
 *   fan-out ─▶ one `RemoteMember` per owner of the key ─▶ MERGE, which the owner does not pass on
 *   `Resync` ◀─ the keys that this node holds, from each remote member
 *
 * The last write wins, which would lose acknowledged edits of a durable database. So a database
 * that is durable on either side moves only to a cluster whose topology says that it follows.
 */

import { SUPPORTED_VERSIONS } from '../../base/clusterVersion.js';
import { ALL_DATABASES, databaseOf, isInMask } from '../../base/databases.js';
import { parseHostPort } from '../../base/hosts.js';
import { sumOf } from '../../base/sum.js';
import { selectsNothing } from '../../pipeline/walk.js';
import type { RemoteState } from '../../protocol/remoteStates.js';
import { STATUS } from '../../protocol/status.js';
import type { FeedReader } from '../../store/feedReader.js';
import type { Store } from '../../store/store.js';
import {
  durableDatabasesOf,
  followingOf,
  idsOf,
  type Member,
  membersOf,
  type Topology,
} from '../../topology/topology.js';
import { hasFeature, highestCommonVersion } from '../../topology/versions.js';
import { ClusterView } from '../../topology/view.js';
import { throttledWarning } from '../discovery/provider.js';
import { isAmong, selectByOwners } from '../repair/keySelection.js';
import { ReadNotifier } from '../repair/readNotifier.js';
import { memberStore } from '../repair/repairClient.js';
import type { OutboxLimits } from '../replication/outbox.js';
import { OwnerRoutes } from '../replication/ownerRoutes.js';
import { dividedOutboxLimits } from '../replication/peerState.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';
import { Forwarder } from '../transport/forwarder.js';
import { Backlog, type BacklogDeps } from './backlog.js';
import { firstVersionOf, isClearIn, type LostGap } from './forgetting.js';
import { Gaps, type GapsDeps, UNKNOWN_MEMBERS } from './gaps.js';
import { type Contact, RemoteContacts, type RemoteContactsDeps } from './remoteContacts.js';
import { RemoteMember, type RemoteMemberDeps } from './remoteMember.js';
import { FETCH_TIMEOUT_MS, Resync, type ResyncDeps } from './resync.js';
import { resyncRequest } from './resyncRequest.js';
import { TopologyWatch, type TopologyWatchDeps } from './topologyWatch.js';

export interface RemoteClusterDeps
  extends Omit<TopologyWatchDeps, 'onTopology'>,
    Omit<
      ResyncDeps,
      'forwarder' | 'lastContact' | 'connected' | 'doubtAbout' | 'onForgotten' | 'databases'
    >,
    BacklogDeps,
    RemoteContactsDeps,
    Pick<RemoteMemberDeps, 'clocks'> {
  /** The name of the local cluster. */
  readonly localName: string;
  readonly progress: Pick<ReplicationProgress, 'clocks' | 'wakeups' | 'replicaState'>;
  readonly store: ResyncDeps['store'] &
    GapsDeps['store'] &
    Pick<Store, 'highestEvictedVersion' | 'hasEvictedEarly' | 'distrustRemoteCopies'>;
  /** The memory for queued writes, over all members. */
  readonly queueBytes: number;
}

/** One node's view of a remote cluster. Sent between nodes as JSON. */
export interface RemoteReport {
  readonly name: string;
  readonly state: RemoteState;
  /** The members in the remote topology, and those that this node is connected to. */
  readonly members: number;
  readonly connected: number;
  /** Of the member that is furthest behind. */
  readonly lagRecords: number;
  /** The age of the oldest undelivered write, or of this node's oldest outstanding resync. */
  readonly lagMs: number;
  /** Totals since the node started. */
  readonly sentWrites: number;
  readonly sentWholeValues: number;
  readonly rejectedWrites: number;
  readonly resyncs: number;
  readonly resyncedItems: number;
  readonly contact?: Contact | undefined;
}

/** The last writes before a crash are the newest, so a resync within this time still finds them. */
const CRASH_RESYNC_MS = 10_000;
/** A link that holds a copy back for longer is dropped. */
const COPY_TRANSIT_MS = 7_000;
const DISTRUST_STEP_MS = 1_000;

/** Uses the client address, because a remote member's peer address may be unreachable from here. */
function withClientAddress(member: Member): Member {
  return { ...member, ...parseHostPort(member.clientAddress ?? '') };
}

export class RemoteCluster {
  /** Without it, a standby cluster would evict the hot keys as unread. */
  readonly notifier: ReadNotifier;
  readonly #deps: RemoteClusterDeps;
  readonly #remoteView = new ClusterView();
  readonly #members = new Map<string, RemoteMember>();
  readonly #routes = new OwnerRoutes(this.#remoteView, (ids) =>
    ids.flatMap((id) => this.#members.get(id) ?? []),
  );
  readonly #gaps: Gaps;
  readonly #backlog: Backlog;
  readonly #lastContact: RemoteContacts;
  readonly #resync: Resync;
  readonly #topologyWatch: TopologyWatch;
  readonly #unsubscribes: (() => void)[];
  readonly #limits: OutboxLimits;
  /** Set before the links are opened, so that each starts with its final share of the memory. */
  #memberCount = 0;
  /** The monotonic time of the oldest write that is queued for no member. */
  #behindSinceMs: number | undefined;
  #sentWrites = 0;
  /** The whole values that were sent to former members. */
  #formerWholeValues = 0;
  #rejectedWrites = 0;
  readonly #warnOfRejection: ReturnType<typeof throttledWarning>;
  #wasSeparated = false;
  /** The masks of the databases that are durable on neither side, and of all that are sent. */
  #cached = 0;
  #sent = 0;
  #distrustedUntilMs = 0;
  /** The peers that may hold a backlog for the remote cluster, with their instance ids. */
  #writers: readonly string[] = [];
  /** Whether this node gains partitions in the running migration. */
  #isReceiving = false;
  /** After a crash, the monotonic time by which the members have to be connected. */
  #crashDeadlineMs: number;

  constructor(deps: RemoteClusterDeps) {
    this.#deps = deps;
    this.#limits = dividedOutboxLimits(
      () => deps.queueBytes,
      () => this.#memberCount,
    );
    this.#warnOfRejection = throttledWarning({ log: deps.log, runtime: deps });
    this.#lastContact = new RemoteContacts(deps);
    this.#gaps = new Gaps(deps, this.#lastContact.contact?.timeMs ?? 0);
    this.#gaps.flush();
    this.#backlog = new Backlog(deps, this.#gaps);
    const crashResyncMs = this.#gaps.hasCrashed ? CRASH_RESYNC_MS : Number.POSITIVE_INFINITY;
    this.#crashDeadlineMs = deps.clock.monotonicMs() + crashResyncMs;
    this.#selectDatabases();
    this.#checkWriters();
    this.#checkPartitions();
    const forwarder = new Forwarder({ ...deps, self: () => `of ${deps.localName}` });
    this.notifier = new ReadNotifier({
      ...deps,
      view: this.#remoteView,
      // In any other state, this node may have values that are outdated there.
      isConnected: (id) => this.#members.has(id) && this.#state === 'replicating',
      senderTo: (id) =>
        memberStore({ ...deps, forwarder }, () => this.#members.get(id)?.member, FETCH_TIMEOUT_MS)
          .sendBatch,
    });
    this.#resync = new Resync({
      ...deps,
      forwarder,
      lastContact: this.#lastContact,
      databases: () => this.#cached | followingOf(deps.view.topology, deps.name),
      doubtAbout: (id) => this.#doubtAbout(id),
      onForgotten: (id, revision) => this.#gaps.setForgotten(id, revision),
      connected: (id) => {
        const remoteMember = this.#members.get(id);
        return remoteMember?.isConnected ? remoteMember.member : undefined;
      },
    });
    const onTopology = (topology: Topology): void => this.#onRemoteTopology(topology);
    this.#topologyWatch = new TopologyWatch({ ...deps, onTopology });
    const onLocalTopology = (): void => {
      // Remote nodes may have sent writes to the previous owners.
      this.#resync.scheduleAll();
      this.#syncMembers();
      this.#checkWriters();
      this.#checkPartitions();
    };
    this.#unsubscribes = [
      deps.view.onTopology(onLocalTopology),
      deps.view.onLiveness(() => this.#checkWriters()),
    ];
  }

  #selectDatabases(): void {
    const { view, localName } = this.#deps;
    const durable = durableDatabasesOf(view.topology) | durableDatabasesOf(this.topology);
    this.#cached = ALL_DATABASES & ~durable;
    const sent = this.#cached | followingOf(this.topology, localName);
    // The members' own resyncs may have begun before this node has learned of the change.
    if ((sent & ~this.#sent) !== 0) for (const it of this.#members.values()) it.requestResync();
    this.#sent = sent;
  }

  /** A peer that is gone takes its backlog along. With a data directory, it may bring it back. */
  #checkWriters(): void {
    const { view } = this.#deps;
    const { isPersistent } = this.#backlog.hintStore;
    const peers = view.peers.filter(({ id }) => isPersistent || view.isAlive(id));
    const writers = peers.map(({ id, instanceId }) => `${id} ${instanceId}`);
    if (this.#writers.some((writer) => !writers.includes(writer))) this.#loseBacklogs();
    this.#writers = writers;
  }

  /** The previous owners of a partition may have lost its writes, and no longer check its keys. */
  #checkPartitions(): void {
    const { view } = this.#deps;
    const gained = selectByOwners(
      view,
      ([holders, target]) => isAmong(target, view.self) && !isAmong(holders, view.self),
    );
    const isReceiving = !selectsNothing(gained);
    if (this.#isReceiving && !isReceiving) this.#loseBacklogs();
    this.#isReceiving = isReceiving;
  }

  /** A peer that is down by now cannot deliver its own backlog in time. */
  #onBacklogEnd(id: string): void {
    this.#resync.schedule(id);
    if (!this.#gaps.isLost(id) && this.#deps.view.down.length > 0)
      this.#members.get(id)?.loseBacklog();
  }

  /** For writes that were lost outside this node's queues. A member that keeps up resyncs them. */
  #loseBacklogs(): void {
    if (this.#members.size === 0) this.#gaps.lose(UNKNOWN_MEMBERS);
    for (const member of this.#members.values()) if (member.hasBacklog) member.loseBacklog();
  }

  /** Whether any node of this cluster may have taken a write that belongs in a gap. */
  #hasWrittenIn({ sinceMs }: { readonly sinceMs: number }): boolean {
    const { doubts, view } = this.#deps;
    if (view.topology !== undefined && !hasFeature(view.topology, 'savedDoubts')) return true;
    return doubts.record.wroteUntilMs > Math.max(0, sinceMs);
  }

  #doubtAbout(id: string): LostGap | undefined {
    const { store, clock } = this.#deps;
    const gap = this.#gaps.get(id);
    if (gap === undefined || gap.lostUntilMs === 0 || gap.forgotten === gap.revision)
      return undefined;
    if (!this.#hasWrittenIn(gap)) return undefined;
    const mustWithhold =
      store.highestEvictedVersion >= firstVersionOf(gap) ||
      store.clearVersions.some((version) => isClearIn(gap, version));
    // Without any eviction or clear, a resync tells the member of each lost write.
    if (!mustWithhold && !store.hasEvictedEarly(clock.nowMs())) return undefined;
    const isShared = (key: Uint8Array): boolean =>
      this.#ownerIdsOf(key).every((owner) => this.#gaps.isLost(owner));
    return { ...gap, databases: this.#cached, mustWithhold, isShared };
  }

  #ownerIdsOf(key: Uint8Array): string[] {
    return idsOf(this.#remoteView.route(key));
  }

  /**
   * A gap closes once both sides have resynced, and no keys are moving between remote members. This
   * node may have evicted a write before the member could fetch it, so it looks for doubt again.
   */
  #closeGapIfDone(id: string, member: RemoteMember): void {
    if (this.#gaps.get(id) === undefined || !member.isCaughtUp || this.#resync.isBehind(id)) return;
    if (this.topology?.previous !== undefined) return;
    if (this.#doubtAbout(id) === undefined) this.#gaps.close(id);
    else this.#resync.startForgetting(id);
  }

  /** Undefined until a remote node has reported it. */
  get topology(): Topology | undefined {
    return this.#remoteView.topology;
  }

  /** With primaries, each key has one writer, and a second cluster would be another. */
  get #isIncompatible(): boolean {
    return this.#remoteView.hasPrimaries || this.#deps.view.hasPrimaries;
  }

  #onRemoteTopology(topology: Topology): void {
    const { name: remote, log } = this.#deps;
    this.#remoteView.setTopology(topology);
    if (highestCommonVersion(membersOf(topology)) < SUPPORTED_VERSIONS.lowest)
      log.error({ remote }, 'a remote cluster runs a release that is too old; upgrade it');
    if (this.#isIncompatible)
      log.error({ remote }, 'not replicating to a remote cluster: both must be multi-master');
    this.#syncMembers();
    this.#resync.scheduleAll();
  }

  /** Opens and closes links to match the remote topology. */
  #syncMembers(): void {
    this.#selectDatabases();
    const listed = this.#isIncompatible ? [] : membersOf(this.#remoteView.topology);
    const members = new Map(listed.map((member) => [member.id, withClientAddress(member)]));
    for (const [id, known] of [...this.#members]) {
      const member = members.get(id);
      if (member?.host === known.member.host && member.port === known.member.port) {
        known.member = member;
        continue;
      }
      this.#inheritLag(known);
      this.#formerWholeValues += known.sender.sentWholeValues;
      known.stop();
      known.saveBacklog();
      this.#topologyWatch.remove(known);
      this.#members.delete(id);
    }
    const ids = [...members.keys()];
    this.#resync.setMembers(ids);
    // The hints and gaps of the last run wait for the remote topology.
    if (this.#remoteView.topology !== undefined) {
      this.#backlog.setMembers(ids, (key) => (ids.length > 0 ? this.#ownerIdsOf(key) : []));
      this.#gaps.setMembers(
        ids,
        ids.filter((id) => !this.#members.has(id)),
      );
    }
    this.#memberCount = members.size;
    for (const [id, member] of members)
      if (!this.#members.has(id)) this.#members.set(id, this.#open(member));
    if (members.size > 0) this.#behindSinceMs = undefined;
    this.#routes.clear();
  }

  /** The writes that a former member has not received are missing from its successor, too. */
  #inheritLag(former: RemoteMember): void {
    const nowMs = this.#deps.clock.monotonicMs();
    const lagMs = former.lagMs(nowMs);
    if (lagMs > 0) this.#behindSinceMs = Math.min(this.#behindSinceMs ?? nowMs, nowMs - lagMs);
  }

  #open(member: Member): RemoteMember {
    const { localName, view, progress } = this.#deps;
    const deps: RemoteMemberDeps = {
      ...this.#deps,
      limits: this.#limits,
      hintStore: this.#backlog.hintStore,
      gaps: this.#gaps,
      topologyWatch: this.#topologyWatch,
      resyncRequest: (isCheck) => resyncRequest(localName, view.self, isCheck),
      onConnectionChange: (id, isUp) => {
        if (isUp) this.#resync.schedule(id);
        // A node that failed may have delivered its last writes only to its own cluster.
        else this.#resync.scheduleAll();
        progress.wakeups.requestTick();
      },
      onBacklogEnd: (id) => this.#onBacklogEnd(id),
      doubtAbout: (id) => this.#doubtAbout(id),
      onDoubt: (id) => this.#resync.startForgetting(id),
      isDurable: (key) => isInMask(durableDatabasesOf(this.topology), databaseOf(key)),
      onRejected: (status) => this.#onRejected(member.id, status),
    };
    return new RemoteMember(deps, member, this.#behindSinceMs);
  }

  #onRejected(peer: string, status: number): void {
    this.#rejectedWrites++;
    const cause =
      status === STATUS.TOO_LARGE ? ': the value exceeds its max-value and its spare memory' : '';
    const message = `a remote cluster permanently rejected a replicated write${cause}`;
    this.#warnOfRejection({ remote: this.#deps.name, peer, status }, message);
  }

  /**
   * Queues the feed's current record, a local write, for its remote owners. `nowMs` is Unix time.
   */
  put(feed: FeedReader, nowMs: number): void {
    if (!isInMask(this.#sent, databaseOf(feed.memory, feed.keyAt, feed.valueAt))) return;
    this.#distrustCopies(nowMs);
    this.#deps.doubts.noteWrites(nowMs);
    if (this.#members.size === 0) {
      this.#behindSinceMs ??= this.#deps.clock.monotonicMs();
      this.#backlog.putUnrouted(feed, nowMs);
      return;
    }
    this.#sentWrites++;
    for (const owner of this.#routes.of(feed)) owner.put(feed, nowMs);
  }

  /**
   * The remote cluster sends copies of its hot keys. One that it reads before it has a write of
   * this node could replace that write, once evicted. A standby writes nothing, and takes all.
   */
  #distrustCopies(nowMs: number): void {
    if (nowMs + COPY_TRANSIT_MS < this.#distrustedUntilMs) return;
    this.#distrustedUntilMs = Math.floor(nowMs) + COPY_TRANSIT_MS + DISTRUST_STEP_MS;
    this.#deps.store.distrustRemoteCopies(this.#distrustedUntilMs);
  }

  /** Whether writes are on their way to a connected member. */
  get isSending(): boolean {
    for (const { isSending } of this.#members.values()) if (isSending) return true;
    return false;
  }

  get #connectedCount(): number {
    let count = 0;
    for (const { isConnected } of this.#members.values()) if (isConnected) count++;
    return count;
  }

  /** `nowMs` is monotonic. `resyncRequests` has the bits of `resyncRequest.ts`. */
  tick(nowMs: number, resyncRequests: number): void {
    const { view } = this.#deps;
    for (const [id, member] of this.#members) {
      member.tick(nowMs);
      if (member.lagMs(nowMs) > 0) this.#distrustCopies(this.#deps.clock.nowMs());
      if (resyncRequests & member.resyncBit) this.#resync.schedule(id, true);
      this.#closeGapIfDone(id, member);
    }
    if (nowMs >= this.#crashDeadlineMs) {
      this.#crashDeadlineMs = Number.POSITIVE_INFINITY;
      this.#loseBacklogs();
    }
    this.#backlog.hintStore.flush();
    this.#gaps.flush();
    // A node that starts during the outage dates its gaps from then, and must learn of the writes.
    if (this.#hasWrittenIn(this.#gaps)) this.#deps.doubts.noteWrites(this.#deps.clock.nowMs());
    if (view.selfIndex < 0) return;
    this.#lastContact.tick(nowMs);
    // A node that has started during a separation learns from its peers when that began.
    const { contact } = this.#lastContact;
    if (contact && this.#lastContact.isSeparated(this.topology?.cluster))
      this.#gaps.backdate(contact.timeMs);
    const { topology } = this.#remoteView;
    if (topology === undefined || !this.#lastContact.isKnown) return;
    this.#updateContact(topology.cluster);
    this.#resync.tick(nowMs, topology);
  }

  /** The bits of the connected members, by the state of the resync that each has requested. */
  get resyncBits(): { readonly done: number; readonly pending: number } {
    const bits = { done: 0, pending: 0 };
    for (const [id, { isConnected, resyncBit }] of this.#members)
      if (isConnected) bits[this.#resync.hasServed(id) ? 'done' : 'pending'] |= resyncBit;
    return bits;
  }

  #updateContact(clusterId: string): void {
    const { name: remote, clock, log } = this.#deps;
    const connected = this.#connectedCount;
    if (connected === 0) return;
    this.#lastContact.onConnected(clusterId);
    const isSeparated = this.#lastContact.isSeparated(clusterId);
    if (isSeparated && !this.#wasSeparated) {
      log.error(
        { remote },
        'a remote cluster was out of contact for longer than the tombstone grace period (24h); ' +
          'a resync could bring deleted keys back, so it waits until one cluster is cleared',
      );
    }
    this.#wasSeparated = isSeparated;
    if (isSeparated) this.#resync.scheduleAll();
    else if (2 * connected >= this.#members.size)
      this.#lastContact.advance({ clusterId, timeMs: clock.nowMs() - this.#resync.syncedAgoMs });
  }

  get #state(): RemoteState {
    const connected = this.#connectedCount;
    if (this.#isIncompatible) return 'incompatible';
    if (connected === 0 && this.#topologyWatch.isKeyRejected) return 'key_rejected';
    if (this.#lastContact.isSeparated(this.#remoteView.topology?.cluster)) return 'separated';
    if (connected === 0) return 'disconnected';
    if (connected < this.#members.size) return 'degraded';
    return this.#resync.isPending ? 'resyncing' : 'replicating';
  }

  report(): RemoteReport {
    const nowMs = this.#deps.clock.monotonicMs();
    const members = [...this.#members.values()];
    const behindMs = nowMs - (this.#behindSinceMs ?? nowMs);
    // A node that is about to join or to leave does not resync.
    const resyncLagMs = this.#deps.view.selfIndex < 0 ? 0 : this.#resync.lagMs;
    return {
      name: this.#deps.name,
      state: this.#state,
      members: membersOf(this.#remoteView.topology).length,
      connected: this.#connectedCount,
      lagRecords: Math.max(0, ...members.map(({ lagRecords }) => lagRecords)),
      lagMs: Math.max(behindMs, resyncLagMs, ...members.map((member) => member.lagMs(nowMs))),
      sentWrites: this.#sentWrites,
      sentWholeValues:
        this.#formerWholeValues + sumOf(members, ({ sender }) => sender.sentWholeValues),
      rejectedWrites: this.#rejectedWrites,
      resyncs: this.#resync.stats.runs,
      resyncedItems: this.#resync.stats.items,
      contact: this.#lastContact.contact,
    };
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
    this.#topologyWatch.stop();
    this.#resync.stop();
    const { hintStore } = this.#backlog;
    if (Number.isFinite(this.#crashDeadlineMs)) this.#loseBacklogs();
    for (const member of this.#members.values()) {
      member.stop();
      if (hintStore.isPersistent) member.saveBacklog();
    }
    hintStore.close();
    this.#gaps.stop();
  }
}
