/** Checks a token that all callers share: `auth-token`, or that of the nodes. */
import { createHash, timingSafeEqual } from 'node:crypto';

/**
 * Compares SHA-256 digests in constant time, so timing reveals neither the token nor its length.
 * Threads are given the digest, never the token.
 */
export class TokenVerifier {
  readonly #digest: Uint8Array;

  constructor(digest: Uint8Array) {
    this.#digest = digest;
  }

  /** The digest to pass to the constructor, on any thread. */
  static digest(token: string | Uint8Array): Uint8Array {
    return createHash('sha256').update(token).digest();
  }

  accepts(token: string | Uint8Array): boolean {
    return timingSafeEqual(this.#digest, TokenVerifier.digest(token));
  }
}
