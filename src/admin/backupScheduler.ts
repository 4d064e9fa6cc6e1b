/**
 * Decides when a scheduled backup is due, and which node takes it.
 *
 * Every node with a target sleeps until the next backup is due, and then polls the reports of its
 * live peers until one of them names a newer backup. While no backup is running, the first idle
 * node takes it, in the order of their last failures and then of their names. So a node that dies,
 * or that alone cannot write to the target, is followed by the next.
 *
 * This needs no consensus. Nodes that cannot see each other may both take a backup, which costs
 * only work: each has its own file, and a node without a majority of the owners fails.
 *
 * Nothing is saved. A starting node learns the last backup from the target and from its peers.
 */
import { formatDuration, MINUTE_MS } from '../base/durations.js';
import { messageOf } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import { sumOf } from '../base/sum.js';
import type { Timer } from '../base/timers.js';
import { nextBackupMs } from '../config/backupSettings.js';
import type { BackupConfig } from '../config/config.js';
import type { SavedBackup } from '../persistence/backup/backupSeries.js';
import type { BackupReport } from './nodeStatsSchemas.js';

/** A poll asks every peer, so a larger cluster polls less often. */
const POLL_MS_PER_NODE = 500;
/** A live peer that does not respond may be taking the backup, so it is awaited this often. */
const MAX_SILENT_POLLS = 5;
/** The delay after the cluster's first failure. It doubles with each further one. */
const FIRST_RETRY_MS = 5_000;
const MAX_RETRY_MS = 15 * MINUTE_MS;
/** Timers do not follow a step of the clock, so a long sleep is divided. */
const MAX_SLEEP_MS = 10 * MINUTE_MS;
/** A backup that seems to come from further in the future must not suspend the schedule. */
const MAX_SKEW_MS = MINUTE_MS;
/** Reports travel in datagrams, and a server's message may be a whole web page. */
const MAX_REASON_CHARS = 300;

export interface PeerReports {
  /** By id, the reports of the live peers that have a target. */
  readonly reports: ReadonlyMap<string, BackupReport>;
  /** The number of live peers that did not respond. */
  readonly silent: number;
}

export interface BackupSchedulerDeps extends Pick<Runtime, 'clock' | 'timers'> {
  readonly log: Logger;
  /** This node's id, or undefined while it is no member of its cluster. */
  readonly self: () => string | undefined;
  readonly fetchPeers: () => Promise<PeerReports>;
  readonly findNewest: (signal: AbortSignal) => Promise<SavedBackup | undefined>;
  readonly take: (keep: number, signal: AbortSignal) => Promise<SavedBackup>;
  /**
   * Whether the node started with keys. Only then does it make up for a backup that the whole
   * cluster has missed: the newest backup of an emptied cluster should be one worth restoring.
   */
  readonly hadData: boolean;
}

const failedMs = ({ failure }: BackupReport): number => failure?.atMs ?? 0;

export class BackupScheduler {
  readonly #deps: BackupSchedulerDeps;
  #config: BackupConfig;
  #dueMs: number;
  #last: SavedBackup | undefined;
  /** This node's failed attempts since the last backup. */
  #failure: BackupReport['failure'];
  /** Why the target could not be listed yet. */
  #targetProblem: string | undefined;
  #hasListed = false;
  #isTaking = false;
  /** Set while a call uses the target. After a timeout, that can be for good. */
  #access: AbortController | undefined;
  #silentPolls = 0;
  /** Set only between steps. */
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(config: BackupConfig, deps: BackupSchedulerDeps) {
    this.#deps = deps;
    this.#config = config;
    this.#dueMs = nextBackupMs(config, deps.clock.nowMs());
    this.#sleep(0);
  }

  /** A backup that is already due stays so. */
  configure(config: BackupConfig): void {
    const nowMs = this.#deps.clock.nowMs();
    this.#config = config;
    if (this.#dueMs > nowMs) this.#dueMs = nextBackupMs(config, nowMs);
    if (this.#timer !== undefined) this.#sleep(0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#access?.abort(new Error('the node is stopping'));
  }

  report(): BackupReport {
    const isIdle = this.#access === undefined && !this.#isStopped;
    return {
      state: this.#isTaking ? 'running' : isIdle ? 'idle' : 'unavailable',
      dueMs: this.#dueMs,
      last: this.#last,
      failure: this.#failure,
      problem: this.#failure?.reason ?? this.#targetProblem,
    };
  }

  #sleep(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#isStopped) return;
    const wake = async (): Promise<void> => {
      this.#timer = undefined;
      const nextMs = await this.#step().catch((error: unknown) => {
        this.#fail(error);
        return FIRST_RETRY_MS;
      });
      this.#sleep(nextMs);
    };
    this.#timer = this.#deps.timers.after(Math.min(delayMs, MAX_SLEEP_MS), wake).unref();
  }

  /** Resolves to the delay until the next step. */
  async #step(): Promise<number> {
    const { clock, fetchPeers } = this.#deps;
    const self = this.#deps.self();
    if (self === undefined) return POLL_MS_PER_NODE;
    const newest = this.#hasListed || this.#access !== undefined ? undefined : await this.#list();
    const peers = await fetchPeers();
    if (newest !== undefined) this.#adoptListed(newest, peers);
    for (const report of peers.reports.values()) this.#adopt(report);
    const waitMs = this.#dueMs - clock.nowMs();
    if (waitMs > 0) return this.#hasListed ? waitMs : Math.min(waitMs, MINUTE_MS);
    if (!this.#isOwnTurn(self, peers))
      return POLL_MS_PER_NODE * (1 + peers.reports.size + peers.silent);
    await this.#take();
    return 0;
  }

  /** Resolves to the newest backup in the target. This also shows a wrong target at the start. */
  async #list(): Promise<SavedBackup | undefined> {
    const { findNewest, log } = this.#deps;
    try {
      const timeoutMs = Math.min(MINUTE_MS, this.#config.timeoutMs);
      const newest = await this.#withTarget(timeoutMs, findNewest);
      this.#hasListed = true;
      this.#targetProblem = undefined;
      return newest;
    } catch (error) {
      const reason = messageOf(error).slice(0, MAX_REASON_CHARS);
      const isNew = this.#targetProblem === undefined && !this.#isStopped;
      if (isNew) log.warn({ reason }, 'cannot list the backup target');
      this.#targetProblem = reason;
      return undefined;
    }
  }

  #adoptListed(backup: SavedBackup, { reports }: PeerReports): void {
    const isUnverified = [...reports.values()].some(
      ({ dueMs, state, failure }) => dueMs <= backup.startedMs && (state === 'running' || failure),
    );
    if (isUnverified || !this.#recordSuccess(backup) || !this.#deps.hadData) return;
    this.#dueMs = nextBackupMs(this.#config, backup.startedMs);
  }

  #adopt({ last, dueMs }: BackupReport): void {
    if (last !== undefined) this.#recordSuccess(last);
    // A node that has just started joins the wait for a backup that is overdue.
    const isOverdue = dueMs <= this.#deps.clock.nowMs() && dueMs > (this.#last?.startedMs ?? 0);
    if (isOverdue) this.#dueMs = Math.min(this.#dueMs, dueMs);
  }

  /** Returns whether the backup is the newest that this node knows. */
  #recordSuccess(backup: SavedBackup): boolean {
    const limitMs = this.#deps.clock.nowMs() + MAX_SKEW_MS;
    const { startedMs } = backup;
    if (startedMs <= (this.#last?.startedMs ?? 0) || startedMs > limitMs) return false;
    this.#last = backup;
    if (startedMs < this.#dueMs) return true;
    this.#dueMs = nextBackupMs(this.#config, startedMs);
    this.#failure = undefined;
    return true;
  }

  #isOwnTurn(self: string, { reports, silent }: PeerReports): boolean {
    this.#silentPolls = silent === 0 ? 0 : this.#silentPolls + 1;
    if (silent > 0 && this.#silentPolls <= MAX_SILENT_POLLS) return false;
    const all = [...reports, [self, this.report()] as const];
    if (all.some(([, { state }]) => state === 'running')) return false;
    const [first] = all
      .filter(([, { state }]) => state === 'idle')
      .sort(([a, ofA], [b, ofB]) => failedMs(ofA) - failedMs(ofB) || (a < b ? -1 : 1));
    return first?.[0] === self && this.#mayRetry(all.map(([, report]) => report));
  }

  /** The nodes back off together, because an attempt may read the whole cluster. */
  #mayRetry(reports: readonly BackupReport[]): boolean {
    const nowMs = this.#deps.clock.nowMs();
    const failures = sumOf(reports, ({ failure }) => failure?.count ?? 0);
    const latestMs = Math.max(...reports.map(failedMs));
    if (failures === 0 || latestMs > nowMs + MAX_SKEW_MS) return true;
    const delayMs = Math.min(MAX_RETRY_MS, FIRST_RETRY_MS * 2 ** (failures - 1));
    return nowMs >= Math.min(latestMs + delayMs, nextBackupMs(this.#config, latestMs));
  }

  async #take(): Promise<void> {
    const { take, clock, log } = this.#deps;
    const { keep, timeoutMs } = this.#config;
    const startMs = clock.monotonicMs();
    this.#isTaking = true;
    this.#silentPolls = 0;
    try {
      const backup = await this.#withTarget(timeoutMs, (signal) => take(keep, signal));
      // This node's own backup counts even if its clock has been set back.
      this.#last = backup;
      this.#dueMs = nextBackupMs(this.#config, backup.startedMs);
      this.#failure = undefined;
      this.#targetProblem = undefined;
      const { location, bytes } = backup;
      const durationMs = Math.round(clock.monotonicMs() - startMs);
      log.info({ location, bytes, durationMs }, 'scheduled backup written and verified');
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#isTaking = false;
    }
  }

  #fail(error: unknown): void {
    if (this.#isStopped) return;
    const reason = messageOf(error).slice(0, MAX_REASON_CHARS);
    const count = 1 + (this.#failure?.count ?? 0);
    this.#failure = { atMs: this.#deps.clock.nowMs(), count, reason };
    this.#deps.log.warn({ reason }, 'scheduled backup failed; it will be tried again');
  }

  /**
   * Rejects after `timeoutMs`, also if `work` hangs on a remote file system. The node is then
   * unavailable until it returns, because each such call holds a thread of Node's small pool.
   */
  #withTarget<Result>(timeoutMs: number, work: (signal: AbortSignal) => Promise<Result>) {
    const access = new AbortController();
    const { signal } = access;
    this.#access = access;
    const timer = this.#deps.timers.after(timeoutMs, () =>
      access.abort(new Error(`timed out after ${formatDuration(timeoutMs)}`)),
    );
    timer.unref();
    return new Promise<Result>((resolve, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason));
      const release = (): void => {
        timer.cancel();
        this.#access = undefined;
      };
      work(signal).finally(release).then(resolve, reject);
    });
  }
}
