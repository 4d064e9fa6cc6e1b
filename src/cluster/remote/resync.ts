/**
 * Resynchronization: this node streams the keys that it holds from each member of a remote cluster,
 * one member at a time. That covers every write that replication did not deliver. It runs hourly,
 * and when `RemoteCluster` schedules it.
 *
 * A *pass* is one scan of a member's keys. An interrupted pass resumes at its cursor, unless the
 * member has restarted. A trigger during a pass may concern keys behind the cursor, so another pass
 * follows.
 *
 * If the member has lost writes of this node, `forgetting.ts` comes before the pass. The member
 * misses keys until that has ended, so it does not wait for the passes of other members.
 *
 * It copies no key that this node has evicted or cleared, and nothing while the clusters are
 * separated (`remoteContacts.ts`).
 */
import { CLEAR_ALL, DATABASES, storedKey } from '../../base/databases.js';
import { attempt, interrupt, pause, runTask, type Task } from '../../base/task.js';
import type { TokenBucket } from '../../base/tokenBucket.js';
import { versionTimeMs } from '../../base/versionTime.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { ask, type Selection } from '../../pipeline/walk.js';
import { STATUS } from '../../protocol/status.js';
import { LEVEL_QUORUM } from '../../protocol/wire.js';
import type { Store } from '../../store/store.js';
import type { Member, Topology } from '../../topology/topology.js';
import type { SendBatch, StoreLink } from '../repair/batches.js';
import type { Doubts } from '../repair/doubt.js';
import { isAmong, selectByOwners } from '../repair/keySelection.js';
import { memberStore } from '../repair/repairClient.js';
import { type TransferDeps, transfer } from '../repair/transfer.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { quorumPeekRequest, readReplica } from '../replication/replicaRequests.js';
import type { ReplicationProgress } from '../shared/replicationProgress.js';
import type { Forwarder } from '../transport/forwarder.js';
import { checksFor, type LostGap } from './forgetting.js';
import type { RemoteContacts } from './remoteContacts.js';
import { withholdRequest } from './withholdRequest.js';

export interface ResyncDeps extends Omit<NodeContext, 'progress'> {
  /** The name of the remote cluster. */
  readonly name: string;
  readonly progress: Pick<ReplicationProgress, 'clocks'>;
  readonly store: Pick<Store, 'clearVersions' | 'isRejectingWrites' | 'hasEvicted'>;
  readonly doubts: Pick<Doubts, 'resolve' | 'record' | 'noteWrites'>;
  readonly maxValueBytes: number;
  readonly sendLocalBatch: SendBatch;
  /** Has links of its own, so that a scan does not delay replicated writes. */
  readonly forwarder: Forwarder;
  readonly bandwidth: TokenBucket;
  readonly lastContact: Pick<RemoteContacts, 'advance' | 'isSeparated'>;
  /** The mask of the databases that this cluster takes from the remote one. */
  readonly databases: () => number;
  /** Returns the remote member if its link is up. */
  readonly connected: (id: string) => Member | undefined;
  /** Undefined unless the member may lack writes that this node has evicted. */
  readonly doubtAbout: (id: string) => LostGap | undefined;
  readonly onForgotten: (id: string, revision: number) => void;
}

/** All times are monotonic, except `deferredUntilMs`. */
interface Pass {
  /** The member's run, for which the cursor is valid. */
  readonly run: string | undefined;
  readonly startedMs: number;
  cursor: bigint;
  /** The first trigger since the start. */
  triggeredMs?: number;
  /** Unix time, as in `Applied`. */
  deferredUntilMs: number;
  unreadableKeys: number;
}

/** The state of resyncing from one member. All times are monotonic. */
interface Source {
  /** When to start or resume a pass. */
  dueMs: number;
  /** The first trigger or failure that no complete pass has made up for. */
  behindSinceMs?: number | undefined;
  /** The member's latest request. The first trigger stands for those to an earlier run. */
  requestedMs?: number;
  /** The start of the last complete pass. */
  syncedMs?: number;
  run?: string;
  pass?: Pass | undefined;
  /** Where the walk for `forgetting.ts` was interrupted. */
  walk?: { readonly revision: number; readonly cursor: bigint };
  isFailureLogged?: boolean;
}

/** Counts from the end of a pass, which may take longer than this. */
const INTERVAL_MS = 3_600_000;
/** Lets several triggers share one resync. */
const DELAY_MS = 1_000;
const RETRY_MS = 2_000;
/** Minimum delay after deferring future timestamps: a wrong clock tends to stay wrong. */
const DEFERRED_MIN_DELAY_MS = 10_000;
const UNREADABLE_RETRY_MS = 60_000;
const REQUEST_TIMEOUT_MS = 30_000;
/** The largest value must get through a slow link. The link itself detects a silent member. */
export const FETCH_TIMEOUT_MS = 600_000;
/** Pause between pages, to limit the impact on client traffic. */
const PAGE_PAUSE_MS = 4;
/** The listed size of a key, as an estimate for the rate limit. */
const LISTED_KEY_BYTES = 48;
/** A key that is not expected to exist: the response to its peek has the clear version. */
const PROBE_KEY = Buffer.from('\0resync');

/**
 * Returns the version up to which all of a member's databases are cleared, or undefined if it
 * cannot serve a resync now. A recovering node, which may hold deleted keys, declines the peeks,
 * because they are at `quorum`.
 */
function* probeClears(send: SendRequest, topologyVersion: number): Task<bigint | undefined> {
  let lowest: bigint | undefined;
  for (let database = 0; database < DATABASES && lowest !== 0n; database++) {
    const key = storedKey(database, PROBE_KEY);
    const replica = yield* readReplica(
      send,
      quorumPeekRequest(key, LEVEL_QUORUM, topologyVersion, false),
    );
    if (replica === undefined) return undefined;
    const { clearVersion = 0n } = replica;
    if (lowest === undefined || clearVersion < lowest) lowest = clearVersion;
  }
  return lowest;
}

export class Resync {
  /** Passes completed, and items and tombstones received, since the node started. */
  readonly stats = { runs: 0, items: 0 };
  readonly #deps: ResyncDeps;
  #sources = new Map<string, Source>();
  #isRunning = false;
  /** The members whose keys are being walked for `forgetting.ts`. */
  readonly #forgetting = new Set<string>();
  #isStopped = false;

  constructor(deps: ResyncDeps) {
    this.#deps = deps;
    deps.forwarder.onRun = (id, run) => {
      const source = this.#sources.get(id);
      if (source !== undefined) source.run = run;
    };
  }

  get #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  get #connectedSources(): [id: string, source: Source][] {
    return [...this.#sources].filter(([id]) => this.#deps.connected(id) !== undefined);
  }

  #isOutstanding({ behindSinceMs, dueMs }: Source): boolean {
    return behindSinceMs !== undefined || dueMs <= this.#nowMs;
  }

  /** Whether a resync from a connected member is running or outstanding. */
  get isPending(): boolean {
    return this.#connectedSources.some(([, source]) => this.#isOutstanding(source));
  }

  /** Whether no complete pass has followed the last trigger for a member. */
  isBehind(id: string): boolean {
    return this.#sources.get(id)?.behindSinceMs !== undefined;
  }

  /** For how long this node may have lacked writes of any member, connected or not. */
  get lagMs(): number {
    const nowMs = this.#nowMs;
    const sources = [...this.#sources.values()];
    return nowMs - Math.min(nowMs, ...sources.map(({ behindSinceMs }) => behindSinceMs ?? nowMs));
  }

  /**
   * How long ago this node is last known to have had all keys of the connected members; Infinity
   * before the first pass.
   */
  get syncedAgoMs(): number {
    let agoMs = 0;
    for (const [, source] of this.#connectedSources) {
      const { syncedMs = Number.NEGATIVE_INFINITY } = source;
      if (this.#isOutstanding(source)) agoMs = Math.max(agoMs, this.#nowMs - syncedMs);
    }
    return agoMs;
  }

  /** Whether this node has fetched the writes for which a member last requested a resync. */
  hasServed(id: string): boolean {
    const { behindSinceMs, requestedMs } = this.#sources.get(id) ?? {};
    return requestedMs !== undefined && (behindSinceMs ?? Number.POSITIVE_INFINITY) > requestedMs;
  }

  setMembers(ids: readonly string[]): void {
    const { lagMs } = this;
    // A new member may have taken over the keys that are still missing from a former one.
    const behindSinceMs = lagMs > 0 ? this.#nowMs - lagMs : undefined;
    const dueMs = this.#nowMs + INTERVAL_MS;
    this.#sources = new Map(
      ids.map((id) => [id, this.#sources.get(id) ?? { dueMs, behindSinceMs }]),
    );
  }

  /** Schedules a pass over all keys of a member, which may have writes that this node lacks. */
  schedule(id: string, isRequested = false): void {
    const source = this.#sources.get(id);
    if (source === undefined) return;
    const nowMs = this.#nowMs;
    source.dueMs = Math.min(source.dueMs, nowMs + DELAY_MS);
    source.behindSinceMs ??= nowMs;
    if (isRequested || source.requestedMs === undefined) source.requestedMs = nowMs;
    if (source.pass !== undefined) source.pass.triggeredMs ??= nowMs;
  }

  /** Starts the walk that removes a member's doubtful keys, unless it is running. */
  startForgetting(id: string): void {
    const { connected, doubtAbout, onForgotten } = this.#deps;
    const member = connected(id);
    const doubt = member && !this.#forgetting.has(id) && doubtAbout(id);
    if (!doubt) return;
    this.#forgetting.add(id);
    this.schedule(id);
    runTask(attempt(this.#forget(member, doubt)), (isComplete) => {
      this.#forgetting.delete(id);
      if (isComplete) onForgotten(id, doubt.revision);
    });
  }

  scheduleAll(): void {
    for (const id of this.#sources.keys()) this.schedule(id);
  }

  /** Runs the pass that has been due longest, unless one is running. `nowMs` is monotonic. */
  tick(nowMs: number, topology: Topology): void {
    if (this.#isRunning || this.#forgetting.size > 0) return;
    const [id, source] = this.#connectedSources.sort(([, a], [, b]) => a.dueMs - b.dueMs)[0] ?? [];
    const member = id === undefined ? undefined : this.#deps.connected(id);
    if (member === undefined || source === undefined || nowMs < source.dueMs) return;
    this.#isRunning = true;
    const task = this.#resyncFrom(member, source, topology);
    // The task ends within a link's callback, so the links are closed only after that has returned.
    void new Promise<string | undefined>((resolve) => runTask(task, resolve)).then((failure) => {
      this.#isRunning = false;
      if (this.#forgetting.size === 0) this.#deps.forwarder.setPeers([]);
      if (failure !== undefined && !this.#isStopped) this.#onFailure(member.id, source, failure);
    });
  }

  #onFailure(peer: string, source: Source, reason: string): void {
    const { name: remote, log } = this.#deps;
    source.behindSinceMs ??= this.#nowMs;
    source.dueMs = this.#nowMs + RETRY_MS;
    if (source.isFailureLogged) return;
    source.isFailureLogged = true;
    log.warn({ remote, peer, reason }, 'a resync from a remote cluster has stopped; retrying');
  }

  /** Returns the reason why the pass is not complete, if any. */
  *#resyncFrom(member: Member, source: Source, topology: Topology): Task<string | undefined> {
    const { cluster: clusterId, version } = topology;
    const { lastContact, store } = this.#deps;
    if (store.isRejectingWrites) return 'this node rejects writes';
    const { send } = this.#storeOf(member, REQUEST_TIMEOUT_MS);
    const remoteClearVersion = yield* probeClears(send, version);
    if (remoteClearVersion === undefined || this.#isStopped)
      return 'the remote node is recovering or does not respond';
    // A cleared cluster neither holds nor accepts an older key, so no earlier delete matters.
    for (const clearVersion of [remoteClearVersion, store.clearVersions[CLEAR_ALL] ?? 0n])
      lastContact.advance({ clusterId, timeMs: versionTimeMs(clearVersion) });
    if (lastContact.isSeparated(clusterId)) return 'the clusters are separated';
    const response = yield* ask(send, withholdRequest());
    if (response === undefined || response.status === STATUS.BUSY)
      return 'the remote node withholds outdated keys';
    const pass = this.#passOf(source);
    if (!(yield* this.#stream(member, source, pass))) return 'a request or the connection failed';
    this.#onComplete(member.id, source, pass);
    return undefined;
  }

  /** Returns the pass to resume, or a new one. The probe has brought `source.run` up to date. */
  #passOf(source: Source): Pass {
    const { pass, run } = source;
    if (pass !== undefined && pass.run === run && pass.cursor !== 0n) return pass;
    const deferredUntilMs = Number.POSITIVE_INFINITY;
    source.pass = { run, startedMs: this.#nowMs, cursor: 0n, deferredUntilMs, unreadableKeys: 0 };
    return source.pass;
  }

  /** Schedules the next pass: early if this one has left anything out. */
  #onComplete(peer: string, source: Source, pass: Pass): void {
    const { name: remote, clock, log } = this.#deps;
    const { startedMs, triggeredMs, deferredUntilMs, unreadableKeys: keys } = pass;
    let delayMs = Math.max(deferredUntilMs - clock.nowMs(), DEFERRED_MIN_DELAY_MS);
    if (keys > 0) {
      log.warn({ remote, peer, keys }, 'a resync skipped keys that could not be read; retrying');
      delayMs = Math.min(delayMs, UNREADABLE_RETRY_MS);
      source.behindSinceMs ??= startedMs;
    } else source.behindSinceMs = Number.isFinite(deferredUntilMs) ? startedMs : triggeredMs;
    if (triggeredMs !== undefined) delayMs = DELAY_MS;
    source.dueMs = this.#nowMs + Math.min(delayMs, INTERVAL_MS);
    source.syncedMs = startedMs;
    source.pass = undefined;
    source.isFailureLogged = false;
    this.stats.runs++;
  }

  #storeOf(member: Member, timeoutMs = FETCH_TIMEOUT_MS): StoreLink {
    return memberStore(this.#deps, () => member, timeoutMs);
  }

  #heldKeys(): Selection {
    const { view } = this.#deps;
    return selectByOwners(view, ([holders]) => isAmong(holders, view.self));
  }

  /** Continues a pass, and returns whether it is complete. */
  *#stream(member: Member, source: Source, pass: Pass): Task<boolean> {
    const { name: remote, log, clock, view, progress } = this.#deps;
    const { bandwidth, connected } = this.#deps;
    const itemsBefore = this.stats.items;
    const deps: TransferDeps = {
      ...this.#deps,
      maxSkewMs: progress.clocks.maxVersionLeadMs(clock.nowMs()),
      isDurable: (key) => view.isDurable(key),
      onUnreadable: () => pass.unreadableKeys++,
      source: this.#storeOf(member),
      target: { sendBatch: this.#deps.sendLocalBatch },
    };
    // The link may reconnect between two requests, to a member that has restarted.
    const isSameRun = (): boolean => connected(member.id) !== undefined && source.run === pass.run;
    const databases = this.#deps.databases();
    const shouldContinue = (): boolean =>
      !this.#isStopped && isSameRun() && databases === this.#deps.databases();
    const task = transfer(deps, {
      selection: { ...this.#heldKeys(), databases },
      cursor: pass.cursor,
      shouldContinue,
      onStep: (step) => {
        this.stats.items += step.repaired;
        pass.cursor = step.cursor;
        pass.deferredUntilMs = Math.min(pass.deferredUntilMs, step.deferredUntilMs);
        const pauseMs = Math.ceil(bandwidth.take(step.bytes + step.keys * LISTED_KEY_BYTES));
        return step.cursor === 0n ? pauseMs : Math.max(PAGE_PAUSE_MS, pauseMs);
      },
    });
    const complete = yield* attempt(task);
    const items = this.stats.items - itemsBefore;
    if (items > 0)
      log.info({ remote, peer: member.id, items }, 'copied missing keys from a remote cluster');
    return complete;
  }

  *#forget(member: Member, gap: LostGap): Task {
    const { name, timers, bandwidth, doubts } = this.#deps;
    const { revision, databases } = gap;
    const source = this.#sources.get(member.id) ?? interrupt();
    yield* doubts.resolve({
      ...checksFor(this.#deps, gap),
      cause: 'lost_backlog',
      peer: `${name}/${member.id}`,
      selection: { ...this.#heldKeys(), databases },
      untilMs: gap.lostUntilMs,
      holder: this.#storeOf(member),
      cursor: source.walk?.revision === revision ? source.walk.cursor : 0n,
      afterPage: ({ cursor, frame }) => {
        if (this.#isStopped) interrupt();
        source.walk = { revision, cursor };
        return pause(timers, Math.max(PAGE_PAUSE_MS, Math.ceil(bandwidth.take(frame.length))));
      },
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#deps.forwarder.stop();
  }
}
