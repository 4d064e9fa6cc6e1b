/**
 * For each member of a remote cluster, the time in which this node's writes may not have reached
 * it. A gap opens with an outage or a backlog, and closes once both sides have resynced. It is
 * *lost* if some of its writes will never be sent, and only then may the member have to forget keys
 * (`forgetting.ts`).
 *
 * The gaps are saved in `cluster.gaps.NAME`. A crash loses the queues, and so every open gap.
 * The file holds the state of the deliveries, and most gaps close without any doubt. The previous
 * release needs it after a rollback.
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
  /** No later write is lost; 0 if none is. */
  lostUntilMs: number;
  /** Changes with each event that may leave the member with other outdated keys; not saved. */
  revision: number;
  /** The revision at which the last complete walk of `forgetting.ts` began. */
  forgotten?: number;
}

export interface GapsDeps extends Omit<RemoteContactsDeps, 'fetchPeerContacts'> {
  readonly store: Pick<Store, 'highestVersion'>;
}

/** In place of a member's id: the members that this node does not know yet. */
export const UNKNOWN_MEMBERS = '';
/** An entry has an id and four times, of which the middle two are unused. */
const LINE = /^(running|stopped)( \S*(,\d{1,16}){4})*$/;

export class Gaps {
  /** Whether the last run may have ended with writes in its queues. */
  readonly hasCrashed: boolean;
  readonly #deps: GapsDeps;
  readonly #fileName: string;
  readonly #gaps = new Map<string, Gap>();
  #revision = 0;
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
      const [sinceMs = 0, , , lostUntilMs = 0] = times.map(Number);
      this.#gaps.set(id, { sinceMs, lostUntilMs, revision: 0 });
      if (this.hasCrashed) this.lose(id);
    }
    // After a crash, the newest version in the log tells when this node last heard of a write.
    const crashMs = Math.min(versionTimeMs(store.highestVersion), clock.nowMs());
    const cutMs = state === 'running' ? Math.max(contactMs, crashMs) : contactMs;
    this.open(UNKNOWN_MEMBERS, this.hasCrashed ? cutMs : clock.nowMs());
  }

  get(id: string): Readonly<Gap> | undefined {
    return this.#gaps.get(id);
  }

  /** The start of the oldest gap; infinite without any. */
  get sinceMs(): number {
    return Math.min(...Array.from(this.#gaps.values(), ({ sinceMs }) => sinceMs));
  }

  isLost(id: string): boolean {
    return (this.#gaps.get(id)?.lostUntilMs ?? 0) > 0;
  }

  /** Records that the member lacks the writes from `sinceMs` on. */
  open(id: string, sinceMs: number): Gap {
    const gap = this.#gaps.get(id) ?? { sinceMs, lostUntilMs: 0, revision: 0 };
    if (!this.#gaps.has(id)) this.#isSaved = false;
    gap.sinceMs = Math.min(gap.sinceMs, sinceMs);
    this.#gaps.set(id, gap);
    return gap;
  }

  /** Lets every open gap begin at `sinceMs`, unless it has begun earlier. */
  backdate(sinceMs: number): void {
    for (const id of this.#gaps.keys()) this.open(id, sinceMs);
  }

  /** Records that some of the writes so far will never be sent to the member. */
  lose(id: string): void {
    const nowMs = this.#deps.clock.nowMs();
    this.open(id, nowMs).lostUntilMs = nowMs;
    this.revise(id);
  }

  /** Makes the walks over the member's keys so far count for nothing. */
  revise(id: string): void {
    const gap = this.#gaps.get(id);
    if (gap !== undefined) gap.revision = ++this.#revision;
  }

  setForgotten(id: string, revision: number): void {
    const gap = this.#gaps.get(id);
    if (gap !== undefined) gap.forgotten = revision;
  }

  close(id: string): void {
    if (this.#gaps.delete(id)) this.#isSaved = false;
  }

  /**
   * Follows a new topology. A member that is new to this node may have its keys from any other, so
   * it takes over their gaps. Keys may also have moved behind a walk that has ended.
   */
  setMembers(ids: readonly string[], newIds: readonly string[]): void {
    const strangers = newIds.filter((id) => !this.#gaps.has(id));
    for (const [id, former] of [...this.#gaps]) {
      this.revise(id);
      const isUnknown = id === UNKNOWN_MEMBERS;
      if (isUnknown && ids.length === 0) continue;
      if (!ids.includes(id)) this.close(id);
      const heirs = isUnknown && former.lostUntilMs > 0 ? newIds : strangers;
      for (const heir of ids.length === 0 ? [UNKNOWN_MEMBERS] : heirs) {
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
    const entries = [...this.#gaps].map(([id, { sinceMs, lostUntilMs }]) =>
      [id, Math.floor(sinceMs), 0, 0, Math.floor(lostUntilMs)].join(),
    );
    try {
      writeLine(location.device, location.folder, this.#fileName, [state, ...entries].join(' '));
    } catch (error) {
      const fields = { remote, reason: messageOf(error) };
      log.warn(fields, 'failed to save which writes a remote cluster lacks');
    }
  }
}
