/**
 * Drops the copies that a client's scan could not list. Applications clear a prefix by deleting
 * what a scan lists, and a scan takes each key from its first owner. Each owner evicts on its own,
 * so the others may still have such a key, and would serve it after a failover.
 *
 *   a master that has evicted keys is scanned ─▶ its peers save a doubt about those of its keys
 *   that have the scan's database and prefix ─▶ each drops the copies that the master lacks
 *
 * Only the master knows which keys it has evicted. If it has failed, all copies in doubt go.
 *
 * A doubt is *overdue* once the topology has changed, or its witness has gone. The node then takes
 * over no keys, and is no source of a repair, until the walk has ended. For a peer that it cannot
 * tell, the master records a lost write instead (`forgetting.ts`).
 *
 * The same message spreads the time of the cluster's last writes, which is part of the record.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Futex } from '../../base/futex.js';
import { ANY_PREFIX, matcherOf, mergePrefixes } from '../../base/scannedPrefix.js';
import { all, attempt, interrupt, pause, runTask, type Task } from '../../base/task.js';
import { versionTimeMs } from '../../base/versionTime.js';
import type { Store } from '../../store/store.js';
import type { HintBuffer } from '../replication/hints/hintBuffer.js';
import type { LostWrites } from '../replication/lostWrites.js';
import type { NodeContext } from '../replication/nodeContext.js';
import { keyOf, selectEvicted } from './batches.js';
import type { Doubts } from './doubt.js';
import { selectAll, selectByOwners } from './keySelection.js';
import type { RepairClient } from './repairClient.js';
import type { DoubtNotice, ScanDoubt } from './repairMessage.js';

export interface UnlistedCopiesDeps
  extends Pick<NodeContext, 'view' | 'progress' | 'clock' | 'timers'> {
  readonly store: Pick<Store, 'takeScannedPrefixes' | 'hasEvictedEarly' | 'highestVersion'>;
  readonly client: Pick<RepairClient, 'isConnected' | 'storeOf' | 'request' | 'topology'>;
  readonly doubts: Doubts;
  readonly hints: Pick<HintBuffer, 'markNeedsRepair'>;
  readonly lostWrites: Pick<LostWrites, 'note'>;
  /** `Store.scanSignals`. Without them, the peers learn of a scan only at the next tick. */
  readonly scanSignals?: readonly Futex[] | undefined;
}

/** One doubt stands for the scans of this time, and its walk waits for them. */
const SCAN_MS = 1_000;
/** With more prefixes in that time, or in one saved doubt, all keys are in doubt. */
const PREFIXES_MAX = { announced: 32, saved: 1024 };
/** While scans go on, the pause between two rounds of walks is this many times their duration. */
const PAUSE_FACTOR = 20;
/** For this long after a start, a witness without a link may yet get one. */
const CONNECT_MS = 3_000;
/** For this long, a walk waits for its link to a witness that is alive. */
const RECONNECT_MS = 15_000;
const POLL_MS = 20;

export class UnlistedCopies {
  /** The Unix time of the last scan of a full node that this node knows of. */
  lastScanMs = 0;
  readonly #deps: UnlistedCopiesDeps;
  readonly #startMs: number;
  #announced = { untilMs: 0, topologyVersion: 0, prefixes: [] as readonly number[] };
  /** The peers in whose place this node lists keys. One may return between a scan and its tick. */
  #lastReplaced: readonly string[] = [];
  /** By peer, the run and the `wroteUntilMs` that it has been told. */
  readonly #told = new Map<string, string>();
  /** The monotonic time of the next round of walks. */
  #dueMs = 0;
  /** When a walk first found a doubt's witness alive but without a link, on the monotonic clock. */
  readonly #unlinkedMs = new WeakMap<ScanDoubt, number>();
  /** The doubts whose walks are running. */
  #walked: readonly ScanDoubt[] = [];
  /** Set while this node or a witness waits for the walks in order to stop. */
  #isUrgent = false;
  #isStopped = false;

  constructor(deps: UnlistedCopiesDeps) {
    this.#deps = deps;
    this.#startMs = deps.clock.monotonicMs();
    // Before this node had peers, no scan can have missed a copy.
    deps.store.takeScannedPrefixes();
    for (const signal of deps.scanSignals ?? []) this.#watch(signal);
  }

  #watch(signal: Futex): void {
    signal.waitAsync(signal.value, () => {
      if (this.#isStopped) return;
      this.#watch(signal);
      this.#announceScans();
    });
  }

  #runOf(id: string): string | undefined {
    const { peers } = this.#deps.progress;
    const row = peers.rowOf(id);
    return row === undefined ? undefined : peers.runIdOf(row);
  }

  /** A master that has restarted may have got an unlisted key back, from its log or from a peer. */
  #hasWitness({ witness, run }: ScanDoubt): boolean {
    const { view, client } = this.#deps;
    return view.isAlive(witness) && client.isConnected(witness) && this.#runOf(witness) === run;
  }

  /** Whether a walk should wait for a link, because without its witness it drops every copy. */
  #awaitsLink(scan: ScanDoubt): boolean {
    const { view, client, clock } = this.#deps;
    if (client.isConnected(scan.witness)) return false;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#startMs + CONNECT_MS) return true;
    const sinceMs = this.#unlinkedMs.get(scan) ?? nowMs;
    this.#unlinkedMs.set(scan, sinceMs);
    return view.isAlive(scan.witness) && nowMs < sinceMs + RECONNECT_MS;
  }

  /** A node with a failed disk can drop nothing, and the others must not wait for it. */
  get isOverdue(): boolean {
    const { doubts, view, progress } = this.#deps;
    if (progress.replicaState.isReadOnly) return false;
    return doubts.record.scans.some(
      (it) => it.topologyVersion !== view.topology?.version || !this.#hasWitness(it),
    );
  }

  tick(nowMs: number): void {
    const { view, clock, doubts } = this.#deps;
    this.#announceScans();
    this.#announceWrites();
    if (this.#walked.length > 0 || doubts.record.scans.length === 0) return;
    // A migration may yet bring unlisted copies from another owner.
    const isDue = nowMs >= this.#dueMs && view.topology?.previous === undefined;
    if (!isDue && !this.#isUrgent && !this.isOverdue) return;
    this.#walked = doubts.record.scans;
    this.#isUrgent = false;
    runTask(all(this.#walked.map((it) => attempt(this.#resolve(it)))), () => {
      const endMs = clock.monotonicMs();
      this.#walked = [];
      this.#dueMs = endMs + Math.max(SCAN_MS, PAUSE_FACTOR * (endMs - nowMs));
    });
  }

  #announceScans(): void {
    const { store, view, client, clock, progress } = this.#deps;
    const earlier = this.#lastReplaced;
    const isListing = (id: string): boolean =>
      client.isConnected(id) && view.isAlive(id) && view.isInSync(id);
    this.#lastReplaced = view.peerIds.filter((id) => !isListing(id));
    const scanned = store.takeScannedPrefixes();
    if (scanned.length === 0) return;
    const nowMs = Math.ceil(Math.max(clock.nowMs(), versionTimeMs(store.highestVersion)));
    const { topologyVersion } = client.topology;
    const last = this.#announced;
    const isCurrent = nowMs < last.untilMs && topologyVersion === last.topologyVersion;
    const known = isCurrent ? last.prefixes : [];
    if (known.includes(ANY_PREFIX) || scanned.every((it) => known.includes(it))) return;
    if (!store.hasEvictedEarly(clock.nowMs())) return;
    this.lastScanMs = nowMs;
    const prefixes = mergePrefixes([...known, ...scanned], PREFIXES_MAX.announced);
    const untilMs = isCurrent ? last.untilMs : nowMs + SCAN_MS;
    this.#announced = { untilMs, topologyVersion, prefixes };
    const replaced = [...earlier, ...this.#lastReplaced];
    const { mask } = selectByOwners(
      view,
      ([holders = []]) => holders.find(({ id }) => !replaced.includes(id))?.id === view.self,
    );
    const { ranges, unsharded } = selectAll(view);
    const witness = { witness: view.self, run: progress.runId };
    const scan = { ...this.#announced, ...witness, mask, ranges, unsharded };
    for (const id of view.peerIds) runTask(this.#announce(id, scan));
  }

  /** A datagram may be lost, so each is sent twice before the peer has to repair instead. */
  *#announce(id: string, scan: ScanDoubt): Task {
    const { client, hints, lostWrites } = this.#deps;
    if (((yield* this.#tell(id, scan)) ?? (yield* this.#tell(id, scan))) !== undefined) return;
    if (client.isConnected(id)) hints.markNeedsRepair(id);
    else lostWrites.note(id);
  }

  #announceWrites(): void {
    const { view, client, doubts } = this.#deps;
    const { wroteUntilMs } = doubts.record;
    for (const id of wroteUntilMs === 0 ? [] : view.peerIds) {
      const news = `${this.#runOf(id)} ${wroteUntilMs}`;
      if (this.#told.get(id) === news || !client.isConnected(id)) continue;
      this.#told.set(id, news);
      runTask(this.#tell(id), (answer) => answer ?? this.#told.delete(id));
    }
  }

  /** Returns whether the peer has doubts about this node's scans, or undefined after a failure. */
  *#tell(id: string, scan?: ScanDoubt, isUrgent = false): Task<boolean | undefined> {
    const { client, doubts } = this.#deps;
    if (!client.isConnected(id)) return undefined;
    const notice = { scan, isUrgent, wroteUntilMs: doubts.record.wroteUntilMs };
    const answer = yield* client.request<'doubt'>(id, { kind: 'doubt', ...notice });
    return typeof answer === 'boolean' ? answer : undefined;
  }

  /** The other end of `#tell`. */
  onNotice(from: string, { scan, isUrgent, wroteUntilMs }: DoubtNotice): boolean {
    const { doubts, clock, progress } = this.#deps;
    if (wroteUntilMs > doubts.record.wroteUntilMs) doubts.update({ wroteUntilMs });
    if (scan !== undefined) {
      const { scans } = doubts.record;
      if (scans.length === 0) this.#dueMs = Math.max(this.#dueMs, clock.monotonicMs() + SCAN_MS);
      this.lastScanMs = clock.nowMs();
      const { untilMs, prefixes } = scan;
      // A doubt that is being walked stays apart, so that its prefixes end with that walk.
      const alike = scans.filter(
        (it) => !this.#walked.includes(it) && isDeepStrictEqual({ ...it, untilMs, prefixes }, scan),
      );
      const parts = [...alike, scan];
      const words = parts.flatMap((it) => it.prefixes);
      const merged = {
        ...scan,
        untilMs: Math.max(...parts.map((it) => it.untilMs)),
        prefixes: mergePrefixes(words, PREFIXES_MAX.saved),
      };
      doubts.update({ scans: [...scans.filter((it) => !alike.includes(it)), merged] });
    }
    const hasDoubts = doubts.record.scans.some(({ witness }) => witness === from);
    this.#isUrgent ||= isUrgent && hasDoubts;
    if (hasDoubts) progress.wakeups.requestTick();
    return hasDoubts;
  }

  *#resolve(scan: ScanDoubt): Task {
    const { view, doubts } = this.#deps;
    const { witness: peer, untilMs, mask, ranges, unsharded } = scan;
    if (this.#awaitsLink(scan)) interrupt();
    const selection = { ...selectAll(view), ranges, unsharded, ...(mask && { mask }) };
    const isScanned = matcherOf(scan.prefixes);
    const findUnconfirmed = (offers: Uint8Array[]) => {
      const scanned = offers.filter((it) => isScanned(keyOf(it)));
      return this.#findUnconfirmed(scan, scanned);
    };
    yield* doubts.resolve({ cause: 'scan', peer, selection, untilMs, findUnconfirmed });
    doubts.update({ scans: doubts.record.scans.filter((it) => it !== scan) });
  }

  *#findUnconfirmed(scan: ScanDoubt, offers: Uint8Array[]): Task<Uint8Array[]> {
    if (this.#isStopped || this.#awaitsLink(scan)) interrupt();
    if (!this.#hasWitness(scan)) return offers;
    return yield* selectEvicted(this.#deps.client.storeOf(scan.witness).sendBatch, offers);
  }

  /** Before a stop, waits for the walks that need this node, for at most `timeoutMs`. */
  *finish(timeoutMs: number): Task {
    const { view, clock, timers, doubts } = this.#deps;
    const endMs = clock.monotonicMs() + timeoutMs;
    this.#announceScans();
    while (this.lastScanMs > 0 && clock.monotonicMs() < endMs) {
      this.#isUrgent = true;
      this.tick(clock.monotonicMs());
      yield* pause(timers, POLL_MS);
      const peers = this.#announced.untilMs > 0 ? view.livePeerIds : [];
      const answers = yield* all(peers.map((id) => this.#tell(id, undefined, true)));
      if (!answers.includes(true) && doubts.record.scans.length === 0) return;
    }
  }

  stop(): void {
    this.#isStopped = true;
    // A pending wait would keep the arena's memory alive.
    for (const signal of this.#deps.scanSignals ?? []) signal.notify();
  }
}
