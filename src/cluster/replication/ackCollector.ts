/**
 * The pipeline stage that acknowledges a peer's direct stream (`directStream.ts`) seldom, because a
 * message for each frame would double the cost of a write. The fence of each frame says whether a
 * client waits. After one that does, all responses leave at once, until the next that does not.
 */
import type { Timer, Timers } from '../../base/timers.js';
import type { Session } from '../../pipeline/sessions/session.js';
import type { Deliver, Stage } from '../../pipeline/stage.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { isUnhurried } from './epochFence.js';

/** The fan-out sends a write again if it stays unconfirmed for several times as long. */
export const ACK_DELAY_MS = 20;
/** The sender's feed keeps these requests until it has their responses. */
const MAX_REQUEST_BYTES = 256 * 1024;

interface Collected {
  readonly responses: FrameWriter;
  requestBytes: number;
  isHurried: boolean;
}

export class AckCollector implements Stage {
  readonly #timers: Timers;
  readonly #deliver: Deliver;
  readonly #sessions = new Map<Session, Collected>();
  #timer: Timer | undefined;

  constructor(timers: Timers, deliver: Deliver) {
    this.#timers = timers;
    this.#deliver = deliver;
  }

  get idle(): boolean {
    return this.#timer === undefined;
  }

  request(session: Session, frame: Uint8Array): Uint8Array {
    if (!session.isPeer) return frame;
    const isHurried = !isUnhurried(frame);
    const collected = this.#sessions.get(session);
    if (collected !== undefined) {
      collected.isHurried = isHurried;
      collected.requestBytes = isHurried ? 0 : collected.requestBytes + frame.length;
      if (isHurried) this.#sendCollected(session, collected);
    } else if (!isHurried) {
      const responses = new FrameWriter();
      this.#sessions.set(session, { responses, requestBytes: frame.length, isHurried });
    }
    return frame;
  }

  response(session: Session, responses: Uint8Array, closeCode: number): boolean {
    const collected = session.isPeer ? this.#sessions.get(session) : undefined;
    if (collected?.isHurried !== false) return this.#deliver(session, responses, closeCode);
    collected.responses.data(responses);
    if (closeCode !== 0 || collected.requestBytes >= MAX_REQUEST_BYTES)
      return this.#send(session, collected, closeCode);
    this.#timer ??= this.#timers.after(ACK_DELAY_MS, this.#sendAll);
    return false;
  }

  readonly #sendAll = (): void => {
    this.#timer = undefined;
    for (const [session, collected] of this.#sessions) this.#sendCollected(session, collected);
  };

  #sendCollected(session: Session, collected: Collected): void {
    if (collected.responses.at > 0 && this.#send(session, collected, 0)) session.pause();
  }

  #send(session: Session, collected: Collected, closeCode: number): boolean {
    const responses = collected.responses.frame();
    collected.responses.clear(MAX_REQUEST_BYTES);
    collected.requestBytes = 0;
    return this.#deliver(session, responses, closeCode);
  }

  close(session: Session): void {
    this.#sessions.delete(session);
  }

  stop(): void {
    this.#timer?.cancel();
  }
}
