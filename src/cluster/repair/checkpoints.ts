/**
 * For each peer, the checkpoint of its store up to which this node has the keys that both own. A
 * repair then asks only for the changes since, like Redis' partial resynchronization.
 *
 * A completed repair sets a checkpoint. Between repairs they advance without any walk:
 *
 *   take a checkpoint of every peer ─▶ wait for the writes that every peer has made so far
 *
 * Whatever a peer had at its checkpoint was written by some member. So this node has it too, if no
 * member's stream has had a gap since the last repair from that member.
 *
 * Checkpoints are saved once the data log has synced the keys that they stand for.
 */
import { messageOf } from '../../base/errors.js';
import { invariant } from '../../base/invariant.js';
import { all, attempt, interrupt, runTask, type Task } from '../../base/task.js';
import type { WalState } from '../../persistence/wal/walState.js';
import { CHECKPOINT_UNIT_MS } from '../../store/store.js';
import type { NodeContext } from '../replication/nodeContext.js';
import type { RepairClient } from './repairClient.js';

export interface Checkpoint {
  /** The peer's run id, and a result of its `Store.takeCheckpoint`. */
  readonly run: string;
  readonly checkpoint: number;
}

export interface SavedCheckpoints {
  /** Names the keys that the node owned. */
  readonly scope: string;
  readonly peers: readonly (Checkpoint & { readonly id: string })[];
}

export interface CheckpointStore {
  /** Returns undefined if there are none, or they are unreadable. */
  load(): SavedCheckpoints | undefined;
  /** Throws on an I/O error. */
  save(checkpoints: SavedCheckpoints): void;
}

export interface CheckpointsDeps extends Pick<NodeContext, 'clock' | 'log' | 'view' | 'progress'> {
  readonly client: Pick<RepairClient, 'isConnected' | 'requestStatus' | 'checkWatermark'>;
  /** Both are absent without a data directory. */
  readonly checkpointStore?: CheckpointStore | undefined;
  readonly walState?:
    | Pick<WalState, 'fsync' | 'syncSequence' | 'isDurable' | 'requestSync'>
    | undefined;
  /** Whether the store has started with the keys that the node had, or counts them as evicted. */
  readonly hasKeptKeys: boolean;
  /** Whether the store had no keys at the start, and so no outdated ones. */
  readonly isEmpty: boolean;
  readonly changeCount: () => number;
  /** Whether no repair is running, or waits to run because of an event. */
  readonly isRepaired: () => boolean;
  readonly repair: (peer: string) => void;
}

interface Entry extends Checkpoint {
  /** The checkpoint to use once the peer has restarted. Absent if this node has restarted too. */
  readonly afterRestart?: number;
}

const INTERVAL_MS = 2_000;
/** Keeps a node's messages per second from growing with the cluster. */
const INTERVAL_PER_PEER_MS = 500;
/** Without writes, they only have to stay within the range of the change stamps. */
const IDLE_INTERVAL_MS = 600_000;
/** Allows for a write that took its version a while before it reached the table. */
const VERSION_MARGIN_MS = 2_000;

export class Checkpoints {
  readonly #deps: CheckpointsDeps;
  readonly #entries = new Map<string, Entry>();
  /** By peer, the time of `completeUntilMs`. It stays true when the checkpoints are dropped. */
  readonly #completeUntilMs = new Map<string, number>();
  readonly #startMs: number;
  #scope = '';
  /** Increases when checkpoints are dropped, which also voids those that are being taken. */
  #epoch = 0;
  #isAdvancing = false;
  #dueMs = 0;
  #advancedMs = 0;
  /** The latest change count, and when it was first seen. */
  #lastChange = { count: -1, seenMs: 0 };
  /** The stream generation of each peer in the last attempt to advance. */
  readonly #generations = new Map<string, number>();
  #hasChanged = false;
  #unsynced: { readonly saved: SavedCheckpoints; readonly sequence: number } | undefined;
  #isSaveErrorLogged = false;

  constructor(deps: CheckpointsDeps) {
    this.#deps = deps;
    const saved = deps.checkpointStore?.load();
    this.#scope = saved?.scope ?? '';
    this.#startMs = deps.isEmpty ? Math.floor(deps.clock.nowMs()) : 0;
    for (const { id, ...entry } of saved?.peers ?? []) {
      this.#entries.set(id, entry);
      this.#completeUntilMs.set(id, entry.checkpoint * CHECKPOINT_UNIT_MS - this.#marginMs);
    }
    if (!deps.hasKeptKeys) this.drop();
  }

  /** By how much the version of a write may lie before its arrival. */
  get #marginMs(): number {
    return VERSION_MARGIN_MS + 2 * this.#deps.progress.clocks.maxSkewMs;
  }

  get epoch(): number {
    return this.#epoch;
  }

  /**
   * The checkpoint for a run of a peer. A peer that has restarted has stamped its items by their
   * versions. That finds its own last writes, but not every copy that this node may have lost.
   */
  of(id: string, run: string): number | undefined {
    const entry = this.#entries.get(id);
    return entry?.run === run ? entry.checkpoint : entry?.afterRestart;
  }

  /** The peers of which this node has had a checkpoint, in this run or the last. */
  get peers(): string[] {
    return [...this.#completeUntilMs.keys()];
  }

  /** The Unix time up to which no write that a peer has had can have left a stale copy here. */
  completeUntilMs(id: string): number {
    return Math.floor(Math.max(this.#startMs, this.#completeUntilMs.get(id) ?? 0));
  }

  /** The Unix time from which this node has had the same partitions, and the same items. */
  get quietSinceMs(): number {
    const { clock, changeCount } = this.#deps;
    const { count, seenMs } = this.#lastChange;
    return clock.nowMs() - (count === changeCount() ? clock.monotonicMs() - seenMs : 0);
  }

  /** `epoch` and the Unix time `beganMs` are from before the peer took the checkpoint. */
  set(id: string, { run, checkpoint }: Checkpoint, epoch: number, beganMs: number): void {
    invariant(epoch <= this.#epoch, 'a checkpoint is from this epoch or an earlier one');
    if (epoch !== this.#epoch) return;
    const timeMs = Math.min(checkpoint * CHECKPOINT_UNIT_MS, beganMs) - this.#marginMs;
    const afterRestart = Math.max(0, Math.floor(timeMs / CHECKPOINT_UNIT_MS));
    invariant(
      afterRestart <= checkpoint,
      'a peer that has restarted is asked for no fewer changes',
    );
    this.#entries.set(id, { run, checkpoint, afterRestart });
    this.#completeUntilMs.set(id, timeMs);
    this.#hasChanged = true;
  }

  /** Drops all checkpoints but those of `kept` if this node's keys have another scope. */
  setScope(scope: string, kept: readonly string[]): void {
    if (scope === this.#scope) return;
    this.#scope = scope;
    this.#lastChange.count = -1;
    this.drop(kept);
  }

  /** Makes the next repair from each peer but those of `kept` compare all keys. */
  drop(kept: readonly string[] = []): void {
    this.#epoch++;
    if (this.#entries.size === 0) return;
    for (const id of [...this.#entries.keys()]) if (!kept.includes(id)) this.#entries.delete(id);
    this.#unsynced = undefined;
    this.#hasChanged = this.#entries.size > 0;
    this.#save({ scope: this.#scope, peers: [] });
  }

  /** `nowMs` is monotonic. */
  tick(nowMs: number): void {
    this.#saveWhenSynced();
    if (this.#isAdvancing || nowMs < this.#dueMs) return;
    const { view, changeCount } = this.#deps;
    this.#dueMs = nowMs + Math.max(INTERVAL_MS, INTERVAL_PER_PEER_MS * view.peerIds.length);
    const count = changeCount();
    if (count !== this.#lastChange.count) this.#lastChange = { count, seenMs: nowMs };
    // Even a peer that restarts should not offer the last writes again.
    const isPastWrites =
      this.#advancedMs > this.#lastChange.seenMs + this.#marginMs + 2 * CHECKPOINT_UNIT_MS;
    const isIdle = isPastWrites && nowMs - this.#advancedMs < IDLE_INTERVAL_MS;
    if (isIdle || !this.#mayAdvance()) return;
    this.#isAdvancing = true;
    runTask(attempt(this.#advance()), (hasAdvanced) => {
      this.#isAdvancing = false;
      if (hasAdvanced) this.#advancedMs = nowMs;
    });
  }

  #mayAdvance(): boolean {
    const { view, client, isRepaired } = this.#deps;
    if (view.previousPlacement !== undefined || !isRepaired()) return false;
    return view.peerIds.every((id) => this.#entries.has(id) && client.isConnected(id));
  }

  *#advance(): Task {
    const { view, client, clock } = this.#deps;
    const { peerIds, topology } = view;
    const epoch = this.#epoch;
    const beganMs = clock.nowMs();
    const taken = yield* all(peerIds.map((id) => client.requestStatus(id)));
    yield* all(taken.map(({ run }, n) => this.#awaitWrites(peerIds[n] as string, run)));
    if (view.topology !== topology || !this.#mayAdvance()) interrupt();
    for (const [n, id] of peerIds.entries()) this.set(id, taken[n] as Checkpoint, epoch, beganMs);
  }

  *#awaitWrites(id: string, run: string): Task {
    const { client, progress, repair } = this.#deps;
    const { current } = (yield* client.checkWatermark(id, undefined)) ?? interrupt();
    const { generation } = (yield* client.checkWatermark(id, current)) ?? interrupt();
    if (
      current.run === run &&
      progress.peers.isRepaired(progress.peers.rowOf(id) ?? interrupt(), run, generation)
    )
      return;
    // While the peer keeps dropping writes, a repair would only add to the overload.
    if (this.#generations.get(id) === generation) repair(id);
    this.#generations.set(id, generation);
    interrupt();
  }

  #saveWhenSynced(): void {
    const { walState } = this.#deps;
    if (this.#unsynced !== undefined) {
      if (walState?.isDurable(this.#unsynced.sequence) === false) return;
      invariant(
        this.#unsynced.saved.scope === this.#scope || this.#unsynced.saved.peers.length === 0,
        'checkpoints are saved only for the current scope',
      );
      this.#save(this.#unsynced.saved);
      this.#unsynced = undefined;
    }
    if (!this.#hasChanged) return;
    this.#hasChanged = false;
    this.#unsynced = { saved: this.#snapshot(), sequence: walState?.syncSequence() ?? 0 };
    if (walState?.fsync !== 'never') walState?.requestSync();
  }

  /** Call at shutdown, once all writes are on disk. */
  onCleanShutdown(): void {
    if (this.#hasChanged || this.#unsynced !== undefined) this.#save(this.#snapshot());
  }

  #snapshot(): SavedCheckpoints {
    const peers = [...this.#entries].map(([id, { run, checkpoint }]) => ({ id, run, checkpoint }));
    return { scope: this.#scope, peers };
  }

  #save(saved: SavedCheckpoints): void {
    try {
      this.#deps.checkpointStore?.save(saved);
    } catch (error) {
      if (!this.#isSaveErrorLogged)
        this.#deps.log.warn({ reason: messageOf(error) }, 'failed to save the repair checkpoints');
      this.#isSaveErrorLogged = true;
    }
  }
}
