/**
 * The reaper finds connections that hold resources without getting anywhere:
 *
 * - those that do not say hello within the frame timeout, or leave pongs unread before it. Nobody
 *   knows them, and each may send a frame as long as the longest value: where many wait, they have
 *   much less time;
 * - those with a frame begun and not finished. The listener does not tell of half frames, and its
 *   idle timer starts anew with every byte, so that one byte now and then holds a socket for ever.
 *   But no WebSocket can answer a ping in the middle of a frame: whoever is silent for half the
 *   timeout is pinged, and whoever has completed neither pong nor frame one timeout later is
 *   closed. A healthy client answers pings by itself and may stay idle for as long as it likes. A
 *   frame always has the whole timeout, and never twice of it;
 * - those that do not read: their pong is stuck behind what they leave unread, or they are paused.
 *   As long as the unread bytes get fewer, they are alive.
 *
 * One thing it can't see: a message in several frames may be left unfinished while pongs go
 * between them. That holds at most one frame's bytes, and only who has the token can do it for
 * longer than the hello may take.
 *
 * Each tick looks at all who have not said hello, and at a part of the others, so that thousands of
 * idle ones are not pinged at once.
 */
import type { Clock } from '../../base/clock.js';
import { MAX_STRANGE_UNREAD_BYTES } from '../../pipeline/limits.js';
import type { Party } from '../../pipeline/session.js';
import { Conversation } from './conversation.js';

/** Every connection is looked at once in this many ticks. */
const SHARES = 4;
/** Looks at each connection within one frame timeout. */
const LOOKS_PER_TIMEOUT = 8;
const MIN_TICK_MS = 10;
const MAX_TICK_MS = 1000;
/** So many connections of a thread may take their time with the hello ... */
const PATIENT_STRANGERS = 16;
/** ... and where there are more, each has this long. */
const CROWDED_HELLO_MS = 2000;

/** Milliseconds between two ticks of a reaper. */
export function tickMs(frameTimeoutMs: number): number {
  const wantedMs = Math.floor(frameTimeoutMs / (LOOKS_PER_TIMEOUT * SHARES));
  return Math.min(MAX_TICK_MS, Math.max(MIN_TICK_MS, wantedMs));
}

function isStranger(party: Party | undefined): party is Conversation {
  return party instanceof Conversation && !party.greeted;
}

/** Watches over the connections of one thread; see the top of this file. */
export class Reaper {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  #share = 0;

  constructor(clock: Clock, frameTimeoutMs: number) {
    this.#clock = clock;
    this.#timeoutMs = frameTimeoutMs;
  }

  /** Looks at the strangers among `parties`, and at the next share of the others. */
  tick(parties: readonly (Party | undefined)[]): void {
    const nowMs = this.#clock.monotonicMs();
    this.#lookAtStrangers(parties.filter(isStranger), nowMs);
    this.#share = (this.#share + 1) % SHARES;
    for (let slot = this.#share; slot < parties.length; slot += SHARES) {
      const party = parties[slot];
      if (party instanceof Conversation && party.greeted) this.#look(party, nowMs);
    }
  }

  #lookAtStrangers(strangers: readonly Conversation[], nowMs: number): void {
    const isCrowded = strangers.length > PATIENT_STRANGERS;
    const timeoutMs = isCrowded ? Math.min(CROWDED_HELLO_MS, this.#timeoutMs) : this.#timeoutMs;
    for (const stranger of strangers) {
      const unreadBytes = stranger.wire?.getBufferedAmount() ?? 0;
      if (unreadBytes > MAX_STRANGE_UNREAD_BYTES) stranger.expire(true);
      else if (nowMs - stranger.heardMs >= timeoutMs) stranger.expire(false);
    }
  }

  #look(conversation: Conversation, nowMs: number): void {
    const wire = conversation.wire;
    if (wire === undefined) return;
    const unreadBytes = wire.getBufferedAmount();
    const reads = unreadBytes < conversation.unreadBytes;
    conversation.unreadBytes = unreadBytes;
    if (reads || (conversation.heard && !conversation.paused)) {
      this.#note(conversation, nowMs);
    } else {
      this.#doubt(conversation, nowMs, unreadBytes);
    }
  }

  #note(conversation: Conversation, nowMs: number): void {
    conversation.heard = false;
    conversation.pinged = false;
    conversation.heardMs = nowMs;
  }

  #doubt(conversation: Conversation, nowMs: number, unreadBytes: number): void {
    const silentMs = nowMs - conversation.heardMs;
    if (silentMs >= this.#timeoutMs * 1.5) conversation.expire(unreadBytes > 0);
    else if (silentMs >= this.#timeoutMs / 2 && !conversation.pinged) {
      conversation.pinged = true;
      conversation.wire?.ping();
    }
  }
}
