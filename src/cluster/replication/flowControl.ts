/**
 * Decides whether a peer keeps up with the fan-out, and tells when its writes have left this
 * process. Answers wait for a peer that keeps up, which slows the writers to its pace.
 *
 *   down ─connected─▶ streaming ─stalled, lagging or overflowing─▶ behind
 *                         ▲                                          │
 *                         └──── its queue and hints are replayed ────┘
 *
 * A short queue has left once the kernel has it. A long one must be acknowledged, because the
 * kernel discards what it still has to send if a killed process leaves responses unread.
 */
import type { Clock } from '../../base/clock.js';
import { invariant } from '../../base/invariant.js';
import type { Link } from '../transport/peerLink.js';
import type { Sender } from './sender.js';

export type FlowState = 'down' | 'streaming' | 'behind';

export interface FlowControlDeps {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly link: Pick<Link, 'writtenBytes' | 'whenSent'>;
  readonly sender: Pick<Sender, 'connected' | 'idle' | 'bytes' | 'hasUnsent' | 'isCopying'> &
    Pick<Sender, 'lagMs' | 'whenApplied'>;
  readonly hasHints: () => boolean;
  /** Whether the peer has reported that its disk keeps it from taking writes. */
  readonly isReadOnly: () => boolean;
  readonly onChange: (state: FlowState) => void;
}

/** A peer is behind if it has neither responded nor taken a byte for this long. */
export const MAX_STALL_MS = 1_000;
/** A peer is also behind if a write is this old, so that no answer outlasts a client's timeout. */
const MAX_LAG_MS = 4_000;
const SHORT_QUEUE_BYTES = 256 * 1024;

export class FlowControl {
  #state: FlowState = 'down';
  readonly #deps: FlowControlDeps;
  /** The callbacks of `whenSent`, oldest first. */
  readonly #waits: (() => void)[] = [];
  #writtenBytes = 0;
  #progressMs = 0;
  #updatedMs = 0;

  constructor(deps: FlowControlDeps) {
    this.#deps = deps;
  }

  get state(): FlowState {
    return this.#state;
  }

  /** Whether answers wait for the peer. Only `update` limits how long they do. */
  get isAwaited(): boolean {
    return this.#waits.length > 0;
  }

  /** Returns true if no write in the queue needs waiting for. Otherwise it calls back later. */
  whenSent(done: () => void): boolean {
    const { link, sender } = this.#deps;
    if (this.#state !== 'streaming' || (sender.idle && !this.isAwaited)) return true;
    // The writes leave in order, so the end of one wait ends all earlier ones.
    const onSent = (): void => this.#release(this.#waits.indexOf(done) + 1);
    const isLong = sender.hasUnsent || sender.bytes > SHORT_QUEUE_BYTES;
    if (isLong) sender.whenApplied(onSent);
    else if (link.whenSent?.(onSent) ?? true) {
      this.#release(this.#waits.length);
      return true;
    }
    this.#waits.push(done);
    return false;
  }

  #release(count: number): void {
    for (const done of this.#waits.splice(0, count)) done();
  }

  onResponse(nowMs: number): void {
    this.#progressMs = nowMs;
  }

  /** Must be called when the link goes up or down, and several times in `MAX_STALL_MS`. */
  update(): void {
    const { clock, link } = this.#deps;
    const nowMs = clock.monotonicMs();
    const { writtenBytes = 0 } = link;
    // A pause of this process says nothing about the peer.
    const wasPaused = nowMs - this.#updatedMs >= MAX_STALL_MS;
    if (wasPaused || this.#state === 'down' || writtenBytes !== this.#writtenBytes)
      this.#progressMs = nowMs;
    this.#writtenBytes = writtenBytes;
    this.#updatedMs = nowMs;
    this.#enter(this.#nextState(nowMs));
  }

  /** The peer's backlog has filled its sender and a feed, whose thread must not wait for it. */
  onOverflow(): void {
    invariant(this.#state === 'streaming', 'only a peer that keeps up holds records in a feed');
    this.#enter('behind');
  }

  #enter(state: FlowState): void {
    if (state !== this.#state) {
      this.#state = state;
      this.#deps.onChange(state);
      if (state !== 'streaming') this.#release(this.#waits.length);
    }
    invariant(state === 'streaming' || !this.isAwaited, 'only a peer that keeps up is awaited');
  }

  #nextState(nowMs: number): FlowState {
    const { sender, hasHints, isReadOnly } = this.#deps;
    if (!sender.connected) return 'down';
    // The acknowledgements of these peers can take any time.
    if (sender.isCopying || isReadOnly()) return 'behind';
    const lagMs = sender.lagMs(nowMs);
    if (this.#state === 'behind')
      return lagMs < MAX_STALL_MS && !hasHints() ? 'streaming' : 'behind';
    const isStalled = Math.min(lagMs, nowMs - this.#progressMs) >= MAX_STALL_MS;
    return isStalled || lagMs >= MAX_LAG_MS ? 'behind' : 'streaming';
  }
}
