/**
 * For each member of a remote cluster, the time in which this node's writes may not have reached
 * it. A gap opens with an outage or a backlog, and closes once both sides have resynced. It is
 * *lost* if some of its writes will never be sent, and only then may the member have to forget keys
 * (`forgetting.ts`).
 *
 *   ───────┬──────────┬───────────────┬───────────────┬──────▶ time
 *       sinceMs     cutMs            upMs         lostUntilMs
 *                     └ the member's writes of this time may be on no other cluster
 *
 * The gaps are saved in `cluster.gaps.NAME`. A crash loses the queues, and so every open gap.
 */
import { messageOf } from '../../base/errors.js';
import { versionTimeMs } from '../../base/versionTime.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import type { Store } from '../../store/store.js';
import type { RemoteContactsDeps } from './remoteContacts.js';

/** All times are Unix milliseconds. */
export interface Gap {
  /** The member has all earlier writes. */
  sinceMs: number;
  /** From the start of the first outage to the end of the last. Both are 0 if there was none. */
  cutMs: number;
  upMs: number;
  /** No later write is lost; 0 if none is. */
  lostUntilMs: number;
}

export interface GapsDeps extends Omit<RemoteContactsDeps, 'fetchPeerContacts'> {
  readonly store: Pick<Store, 'highestVersion'>;
}

/** In place of a member's id: the members that this node does not know yet. */
export const UNKNOWN_MEMBERS = '';
const STILL_DOWN = Number.MAX_SAFE_INTEGER;
const LINE = /^(running|stopped)( \S*(,\d{1,16}){4})*$/;

export class Gaps {
  /** Whether the last run may have ended with writes in its queues. */
  readonly hasCrashed: boolean;
  readonly #deps: GapsDeps;
  readonly #fileName: string;
  readonly #gaps = new Map<string, Gap>();
  #isSaved = false;

  /**
   * `contactMs` is the last known contact with the remote cluster, or 0. Throws if the file cannot
   * be read.
   */
  constructor(deps: GapsDeps, contactMs: number) {
    const { name, location, clock, store } = deps;
    this.#deps = deps;
    this.#fileName = `cluster.gaps.${name}`;
    const line = location && readLine(location.device, location.folder, this.#fileName);
    const [state, ...entries] = line !== undefined && LINE.test(line) ? line.split(' ') : [];
    this.hasCrashed = line !== undefined && state !== 'stopped';
    for (const [id = '', ...times] of entries.map((entry) => entry.split(','))) {
      const [sinceMs = 0, cutMs = 0, upMs = 0, lostUntilMs = 0] = times.map(Number);
      this.#gaps.set(id, { sinceMs, cutMs, upMs, lostUntilMs });
      if (this.hasCrashed) this.lose(id);
    }
    // After a crash, the newest version in the log tells when this node last heard of a write.
    const crashMs = Math.min(versionTimeMs(store.highestVersion), clock.nowMs());
    const cutMs = state === 'running' ? Math.max(contactMs, crashMs) : contactMs;
    this.open(UNKNOWN_MEMBERS, this.hasCrashed ? cutMs : clock.nowMs());
    for (const id of this.#gaps.keys()) this.#cut(id, cutMs);
  }

  get(id: string): Readonly<Gap> | undefined {
    return this.#gaps.get(id);
  }

  isLost(id: string): boolean {
    return (this.#gaps.get(id)?.lostUntilMs ?? 0) > 0;
  }

  /** Records that the member lacks the writes from `sinceMs` on. */
  open(id: string, sinceMs: number): Gap {
    const gap = this.#gaps.get(id) ?? { sinceMs, cutMs: 0, upMs: 0, lostUntilMs: 0 };
    if (!this.#gaps.has(id)) this.#isSaved = false;
    gap.sinceMs = Math.min(gap.sinceMs, sinceMs);
    this.#gaps.set(id, gap);
    return gap;
  }

  /** Records that nothing has been heard from the member since `cutMs`. */
  onDown(id: string, cutMs: number): void {
    this.open(id, cutMs);
    this.#cut(id, cutMs);
  }

  #cut(id: string, cutMs: number): void {
    const gap = this.#gaps.get(id) as Gap;
    if (gap.upMs === 0) gap.cutMs = cutMs;
    gap.upMs = STILL_DOWN;
    this.#isSaved = false;
  }

  onUp(id: string): void {
    const gap = this.#gaps.get(id);
    if (gap?.upMs === STILL_DOWN) gap.upMs = this.#deps.clock.nowMs();
  }

  /** Records that some of the writes so far will never be sent to the member. */
  lose(id: string): void {
    const nowMs = this.#deps.clock.nowMs();
    this.open(id, nowMs).lostUntilMs = nowMs;
  }

  close(id: string): void {
    if (this.#gaps.delete(id)) this.#isSaved = false;
  }

  /**
   * Follows a new topology. A member that is new to this node takes over the gaps of those that are
   * gone, whose keys it may have, and that of the unknown members.
   */
  setMembers(ids: readonly string[], newIds: readonly string[]): void {
    const heirs = newIds.filter((id) => !this.#gaps.has(id));
    for (const [id, former] of [...this.#gaps]) {
      const isUnknown = id === UNKNOWN_MEMBERS;
      if (ids.includes(id) || (isUnknown && ids.length === 0)) continue;
      this.close(id);
      const lostHeirs = isUnknown && former.lostUntilMs > 0 ? newIds : heirs;
      for (const heir of ids.length === 0 ? [UNKNOWN_MEMBERS] : lostHeirs) {
        this.onDown(heir, former.cutMs);
        this.open(heir, former.sinceMs);
        if (former.lostUntilMs > 0) this.lose(heir);
      }
    }
  }

  /** Saves the gaps if one has opened or closed. The other changes matter only to `stop`. */
  flush(): void {
    if (!this.#isSaved) this.#save('running');
  }

  /** Call once all undelivered writes are saved as hints, or are recorded as lost. */
  stop(): void {
    this.#save('stopped');
  }

  #save(state: 'running' | 'stopped'): void {
    const { name: remote, location, log } = this.#deps;
    this.#isSaved = true;
    if (location === undefined) return;
    const entries = [...this.#gaps].map(([id, { sinceMs, cutMs, upMs, lostUntilMs }]) =>
      [id, ...[sinceMs, cutMs, upMs, lostUntilMs].map(Math.floor)].join(),
    );
    try {
      writeLine(location.device, location.folder, this.#fileName, [state, ...entries].join(' '));
    } catch (error) {
      const fields = { remote, reason: messageOf(error) };
      log.warn(fields, 'failed to save which writes a remote cluster lacks');
    }
  }
}
