/**
 * The Raft log and the cluster state of a node whose state folder does not exist yet. Both are in
 * memory, and the node is a member that leaves its cluster when it stops, until the cluster gets
 * its first strong key. From then on they are in the folder, as in a data directory:
 *
 *   in memory ─▶ lock the folder ─▶ write the Raft log ─▶ write the cluster state ─▶ saved
 *
 * Nothing counts as synced before the last step. After a crash before it, the node returns with a
 * new instance id, so the votes that it has cast in memory are not taken for its own.
 */

import { messageOf } from '../base/errors.js';
import { invariant } from '../base/invariant.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import { hardStateStoreIn } from '../cluster/metadata/controllerSetup.js';
import type { HardStateStore } from '../cluster/metadata/metadataService.js';
import type { Config } from '../config/config.js';
import { STATE_ADVICE, stateFolderOf } from '../config/stateFolder.js';
import { systemDevice } from '../persistence/disk/device.js';
import type { FolderLock } from '../persistence/disk/lock.js';
import { openFolder } from '../persistence/recovery/open.js';
import { openRaftStorage } from '../strong/openRaftStorage.js';
import type { StateUpdate } from '../strong/raft/types.js';
import { storesKey } from '../strong/stateMachine.js';
import type { FileStorage, RaftStorage, SavedReplica } from '../strong/storage.js';

export interface DeferredStateDeps extends Runtime {
  readonly config: Config;
  readonly log: Logger;
  /** Called once, when the node begins to use its state folder. */
  readonly onKept: () => void;
}

const RETRY_MS = 1_000;

export class DeferredState implements RaftStorage {
  readonly recovered = new Map<number, SavedReplica>();
  readonly #deps: DeferredStateDeps;
  #replicas: readonly (() => SavedReplica)[] = [];
  #lock: FolderLock | undefined;
  #raftFile: FileStorage | undefined;
  #stateFile: HardStateStore | undefined;
  /** The latest cluster state, until the folder has it. */
  #unsaved:
    | { readonly bytes: Uint8Array; readonly clusterVersion?: number | undefined }
    | undefined;
  /** The callbacks of `whenSynced` that wait for the cluster state. */
  #waiting: (() => void)[] | undefined;
  #failedMs: number | undefined;
  #isClosed = false;

  constructor(deps: DeferredStateDeps) {
    this.#deps = deps;
  }

  readonly hardStateStore: HardStateStore = {
    load: () => undefined,
    save: (bytes, done, clusterVersion) => {
      const file = this.#stateFile;
      if (file === undefined || this.#waiting !== undefined)
        this.#unsaved = { bytes, clusterVersion };
      if (file === undefined) done();
      else file.save(bytes, done, clusterVersion);
    },
  };

  get isKept(): boolean {
    return this.#raftFile !== undefined;
  }

  /** Begins to use the state folder. Returns false if that is impossible. */
  keep(): boolean {
    const { clock, log, onKept } = this.#deps;
    if (this.isKept || this.#isClosed) return this.isKept;
    const nowMs = clock.monotonicMs();
    if (this.#failedMs !== undefined && nowMs - this.#failedMs < RETRY_MS) return false;
    try {
      log.info({ folder: this.#open() }, 'keeping strong keys in the state folder');
    } catch (error) {
      const message = `cannot keep strong keys: ${STATE_ADVICE}`;
      if (this.#failedMs === undefined) log.warn({ reason: messageOf(error) }, message);
      this.#failedMs = nowMs;
      this.#lock?.release();
      this.#lock = undefined;
      return false;
    }
    onKept();
    return true;
  }

  #open(): string {
    const { config, log, timers, random } = this.#deps;
    const folder = stateFolderOf(config);
    // With an empty log, the folder can later take a durable database, or become a data directory.
    this.#lock = openFolder({ device: systemDevice, random }, folder).lock;
    const file = openRaftStorage(folder, config, this.#deps, log);
    if (file.recovered.size > 0) throw new Error(`another node has used ${folder} meanwhile`);
    this.#raftFile = file;
    this.#waiting = [];
    file.track(this.#replicas);
    file.whenOpen(() => {
      if (this.#stateFile !== undefined) return;
      this.#stateFile = hardStateStoreIn(folder, config);
      this.#saveClusterState(this.#stateFile);
    });
    timers.soon(() => file.flush());
    return folder;
  }

  #saveClusterState(file: HardStateStore): void {
    if (this.#isClosed) return;
    const onSaved = (error?: Error): void => {
      if (error !== undefined) {
        this.#deps.timers.after(RETRY_MS, () => this.#saveClusterState(file)).unref();
        return;
      }
      const waiting = this.#waiting ?? [];
      this.#waiting = this.#unsaved = undefined;
      for (const callback of waiting) this.whenSynced(callback);
      this.flush();
    };
    invariant(this.isKept, 'the cluster state is saved only beside a Raft log');
    if (this.#unsaved === undefined) onSaved();
    else file.save(this.#unsaved.bytes, onSaved, this.#unsaved.clusterVersion);
  }

  get failure(): number {
    return this.#raftFile?.failure ?? 0;
  }

  track(replicas: readonly (() => SavedReplica)[]): void {
    this.#replicas = replicas;
    this.#raftFile?.track(replicas);
  }

  saveState(shard: number, replica: SavedReplica): void {
    this.#raftFile?.saveState(shard, replica);
  }

  /** A follower must not acknowledge the first strong key from its memory. */
  saveUpdate(shard: number, update: StateUpdate): void {
    if (!this.isKept && update.entries.some(({ data }) => storesKey(data))) this.keep();
    this.#raftFile?.saveUpdate(shard, update);
  }

  whenSynced(callback: () => void): void {
    if (this.#waiting !== undefined) this.#waiting.push(callback);
    else if (this.#raftFile === undefined) callback();
    else this.#raftFile.whenSynced(callback);
  }

  flush(): void {
    this.#raftFile?.flush();
  }

  setAside(dumps: readonly Uint8Array[]): string | undefined {
    return this.#raftFile?.setAside(dumps);
  }

  close(done: () => void): void {
    this.#isClosed = true;
    if (this.#raftFile === undefined) done();
    else this.#raftFile.close(done);
  }

  /** Call it once nothing writes to the folder any more. */
  release(): void {
    this.#lock?.release();
    this.#lock = undefined;
  }
}
