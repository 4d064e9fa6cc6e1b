/** Entity tags (RFC 9110, section 8.8.3). An item's tag is its version in quotes. */

/** A parsed `If-Match` or `If-None-Match` header. */
export interface Etags {
  /** The header is `*`, which matches any version. */
  readonly any: boolean;
  /** Strong tags that are valid versions. */
  readonly strong: readonly bigint[];
  /** Weak tags that are valid versions. */
  readonly weak: readonly bigint[];
}

const LIST =
  /^\s*(?:W\/)?"[\x21\x23-\x7e\x80-\xff]*"(?:\s*,\s*(?:W\/)?"[\x21\x23-\x7e\x80-\xff]*")*\s*$/;
const TAG = /(W\/)?"([^"]*)"/g;
const VERSION = /^(?:0|[1-9]\d{0,19})$/;
const MAX_VERSION = 2n ** 64n - 1n;

export function etagOf(version: bigint): string {
  return `"${version}"`;
}

/** Returns undefined if the header is malformed. Tags that are not versions are dropped. */
export function parseEtags(header: string): Etags | undefined {
  if (header.trim() === '*') return { any: true, strong: [], weak: [] };
  if (!LIST.test(header)) return undefined;
  const strong: bigint[] = [];
  const weak: bigint[] = [];
  for (const [, weakPrefix, text = ''] of header.matchAll(TAG)) {
    if (!VERSION.test(text) || BigInt(text) > MAX_VERSION) continue;
    (weakPrefix === undefined ? strong : weak).push(BigInt(text));
  }
  return { any: false, strong, weak };
}

/** The strong comparison, used by `If-Match`. */
export function matchesStrongly(etags: Etags, version: bigint): boolean {
  return etags.any || etags.strong.includes(version);
}

/** The weak comparison, used by `If-None-Match`. */
export function matchesWeakly(etags: Etags, version: bigint): boolean {
  return etags.any || etags.strong.includes(version) || etags.weak.includes(version);
}
