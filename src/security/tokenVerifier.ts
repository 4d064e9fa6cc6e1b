/** Checks a token that all callers share: `auth-token`, or that of the nodes. */
import { createHash, timingSafeEqual } from 'node:crypto';

/** Threads are given the digest, never the token. */
export function digestToken(token: string | Uint8Array): Uint8Array {
  return createHash('sha256').update(token).digest();
}

/**
 * Compares SHA-256 digests in constant time, so timing reveals neither the token nor its length.
 * Without a digest, no token is valid.
 */
export function verifyToken(token: string | Uint8Array, digest: Uint8Array | undefined): boolean {
  return digest !== undefined && timingSafeEqual(digest, digestToken(token));
}
