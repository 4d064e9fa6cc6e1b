/**
 * The writes for a remote cluster that are in no sender's queue: the hints of each member, and the
 * writes that were made before the remote topology was known. With a data directory they are saved
 * in `cluster.backlog.NAME`, like the hints for peers.
 */
import { FrameWriter } from '../../protocol/frameWriter.js';
import { HINT_LIMITS, HintStore, type HintStoreDeps } from '../replication/hints/hintedHandoff.js';
import type { HintLocation } from '../replication/hints/hintFile.js';
import { encodeReplicatedWrite, type FeedRecord } from '../replication/replicatedWrite.js';
import { type Gaps, UNKNOWN_MEMBERS } from './gaps.js';

export interface BacklogDeps extends Omit<HintStoreDeps, 'limits' | 'location'> {
  /** The name of the remote cluster. */
  readonly name: string;
  /** The memory for hints, over all members. */
  readonly hintBytes: number;
  /** Absent without a data directory. */
  readonly hints?: HintLocation | undefined;
}

const FRAME_BYTES = 4096;

export class Backlog {
  readonly hintStore: HintStore;
  readonly #deps: BacklogDeps;
  readonly #gaps: Gaps;
  readonly #frame = new FrameWriter(FRAME_BYTES);

  constructor(deps: BacklogDeps, gaps: Gaps) {
    this.#deps = deps;
    this.#gaps = gaps;
    const limits = { ...HINT_LIMITS, memoryBytes: deps.hintBytes };
    const location = deps.hints && { ...deps.hints, fileName: `cluster.backlog.${deps.name}` };
    this.hintStore = new HintStore({ ...deps, limits, location });
  }

  /** Keeps a write until its owners are known. `nowMs` is Unix time. */
  putUnrouted(record: FeedRecord, nowMs: number): void {
    if (!this.#gaps.isLost(UNKNOWN_MEMBERS)) {
      encodeReplicatedWrite(this.#frame, 0, record, nowMs);
      const frames = [this.#frame.frame()];
      this.hintStore.addFrames(UNKNOWN_MEMBERS, frames, this.#deps.clock.monotonicMs());
      this.#frame.clear(FRAME_BYTES);
    }
    this.#checkUnrouted();
  }

  /** Once one write is lost, the others may be outdated. */
  #checkUnrouted(): void {
    const { hints } = this.hintStore;
    if (!hints.needsRepair(UNKNOWN_MEMBERS) && !this.#gaps.isLost(UNKNOWN_MEMBERS)) return;
    this.#gaps.lose(UNKNOWN_MEMBERS);
    hints.discardFor(UNKNOWN_MEMBERS);
  }

  /** Discards the hints of former members, and gives the unrouted writes to their owners. */
  setMembers(ids: readonly string[], ownersOf: (key: Uint8Array) => readonly string[]): void {
    const { hints } = this.hintStore;
    this.hintStore.onPeers(ids);
    this.#checkUnrouted();
    const others = [...hints.all()].filter(([id]) => !ids.includes(id));
    const nowMs = this.#deps.clock.monotonicMs();
    for (const id of new Set(others.map(([id]) => id))) {
      if (id === UNKNOWN_MEMBERS && ids.length === 0) continue;
      if (id !== UNKNOWN_MEMBERS) this.#gaps.lose(id);
      hints.discardFor(id);
    }
    for (const [id, hint] of others) {
      if (id !== UNKNOWN_MEMBERS) continue;
      // A write that has outlived the limit of a hint could outlive a later tombstone, too.
      const isExpired = nowMs - hint.sinceMs >= HINT_LIMITS.ageMs;
      for (const owner of ownersOf(Buffer.from(hint.key, 'latin1')))
        if (isExpired) hints.markNeedsRepair(owner);
        else hints.add(owner, hint, nowMs);
    }
  }
}
