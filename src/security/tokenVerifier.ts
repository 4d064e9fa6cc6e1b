/** Checks a token that all callers share: `auth-token`, or that of the nodes. */
import { createHash, timingSafeEqual } from 'node:crypto';

function digestOf(token: string | Uint8Array): Uint8Array {
  return createHash('sha256').update(token).digest();
}

/**
 * Compares SHA-256 digests in constant time, so timing reveals neither the token nor its length.
 * Threads are given the digest, never the token.
 */
export class TokenVerifier {
  readonly #digest: Uint8Array | undefined;

  /** Without a digest, authentication is disabled and every token is accepted. */
  constructor(digest: Uint8Array | undefined) {
    this.#digest = digest;
  }

  /** The digest to pass to the constructor, on any thread. */
  static digest(token: string | undefined): Uint8Array | undefined {
    return token === undefined ? undefined : digestOf(token);
  }

  get requiresToken(): boolean {
    return this.#digest !== undefined;
  }

  accepts(token: string | Uint8Array): boolean {
    if (this.#digest === undefined) return true;
    return timingSafeEqual(this.#digest, digestOf(token));
  }
}
