/** Single-use, expiring challenges for the handshake of `EncryptedChannel`. */
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';

/** Size of a cookie. */
export const COOKIE_BYTES = 16;
/** How long a cookie can be redeemed. */
const TTL_MS = 3_000;
/** Maximum outstanding cookies. Further handshakes wait for one to expire. */
const COOKIES_MAX = 512;

interface Cookie {
  readonly hex: string;
  readonly expiresMs: number;
}

/** Issues and redeems random cookies. */
export class Cookies {
  readonly #clock: Clock;
  readonly #random: Random;
  /** Keyed by recipient. */
  readonly #outstanding = new Map<string, Cookie>();

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Returns the recipient's outstanding cookie or a new one; undefined if at capacity. */
  issue(recipient: string): string | undefined {
    const nowMs = this.#clock.monotonicMs();
    const existing = this.#outstanding.get(recipient);
    if (existing !== undefined && nowMs < existing.expiresMs) return existing.hex;
    this.#outstanding.delete(recipient);
    if (this.#outstanding.size >= COOKIES_MAX) this.#expire(nowMs);
    if (this.#outstanding.size >= COOKIES_MAX) return undefined;
    const hex = Buffer.from(this.#random.bytes(COOKIE_BYTES)).toString('hex');
    this.#outstanding.set(recipient, { hex, expiresMs: nowMs + TTL_MS });
    return hex;
  }

  /** Consumes the cookie if it is valid for one of the recipients, and returns whether it was. */
  redeem(hex: string, ...recipients: string[]): boolean {
    const nowMs = this.#clock.monotonicMs();
    const owner = recipients.find((name) => {
      const cookie = this.#outstanding.get(name);
      return cookie !== undefined && cookie.hex === hex && nowMs < cookie.expiresMs;
    });
    return owner !== undefined && this.#outstanding.delete(owner);
  }

  #expire(nowMs: number): void {
    for (const [recipient, { expiresMs }] of this.#outstanding)
      if (nowMs >= expiresMs) this.#outstanding.delete(recipient);
  }
}
