/**
 * Has the peers check the watermarks that this thread issues, without waiting for a read. Only the
 * issuer can confirm a watermark, so otherwise its failure would stop the reads of sessions whose
 * writes were replicated long before.
 */
import type { Timer } from '../../../base/timers.js';
import type { ResponseCallback } from '../../../pipeline/sessions/localClient.js';
import type { Watermark } from '../../../protocol/sessionToken.js';
import { STATUS } from '../../../protocol/status.js';
import type { Member } from '../../../topology/topology.js';
import { canReach } from '../peerHealth.js';
import type { ReplicaAccess } from '../quorum/quorumRead.js';

export interface WatermarkAnnouncerDeps
  extends Pick<ReplicaAccess, 'view' | 'forwarder' | 'timers'> {
  /** Asks a member whether it has reached a watermark. Calls back once, asynchronously. */
  readonly ask: (member: Member, watermark: Watermark, callback: ResponseCallback) => void;
}

/** The pause between two announcements. */
const PAUSE_MS = 100;

export class WatermarkAnnouncer {
  readonly #deps: WatermarkAnnouncerDeps;
  /** By peer id, the latest round that it has confirmed. */
  readonly #confirmed = new Map<string, number>();
  readonly #unsubscribe: () => void;
  #latest: Watermark | undefined;
  /** Set from an announcement to the end of the pause after it. */
  #isBusy = false;
  #isStopped = false;
  #timer: Timer | undefined;

  constructor(deps: WatermarkAnnouncerDeps) {
    this.#deps = deps;
    this.#unsubscribe = deps.view.onLiveness(() => this.#announce());
  }

  onIssued(watermark: Watermark): void {
    this.#latest = watermark;
    this.#announce();
  }

  /** Announces the watermark to a peer again, because the peer may have restarted. */
  onConnected(id: string): void {
    this.#confirmed.delete(id);
    this.#announce();
  }

  /** Announces the latest watermark now, and resolves once the peers have responded. */
  flush(): Promise<void> {
    return new Promise((resolve) => {
      if (!this.#askPeers(resolve)) resolve();
    });
  }

  #announce(): void {
    if (this.#isBusy || this.#isStopped) return;
    // Set first, because opening a link may call `onConnected`.
    this.#isBusy = true;
    this.#isBusy = this.#askPeers(() => {
      if (this.#isStopped) return;
      this.#timer = this.#deps.timers.after(PAUSE_MS, () => {
        this.#isBusy = false;
        this.#announce();
      });
    });
  }

  /** Returns false, and never calls `done`, if all reachable peers have confirmed. */
  #askPeers(done: () => void): boolean {
    const { view, ask } = this.#deps;
    const watermark = this.#latest;
    if (watermark === undefined) return false;
    const peers = view.peers.filter(
      (member) =>
        (this.#confirmed.get(member.id) ?? 0) < watermark.round && canReach(this.#deps, member),
    );
    let remaining = peers.length;
    for (const member of peers) {
      ask(member, watermark, (response) => {
        if (response?.status === STATUS.OK) this.#confirmed.set(member.id, watermark.round);
        if (--remaining === 0) done();
      });
    }
    return peers.length > 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#unsubscribe();
    this.#timer?.cancel();
  }
}
