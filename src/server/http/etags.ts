/**
 * Entity tags (RFC 9110, section 8.8.3). An item's tag is its version in quotes.
 *
 * A proxy that compresses a response changes its tag: nginx makes it weak, and Apache appends the
 * coding. The tag still names the version, whatever the representation, so both forms count as it.
 * The strong comparison that the RFC wants for `If-Match` would fail every write behind them.
 */

/** A parsed `If-Match` or `If-None-Match` header. */
export interface Etags {
  /** The header is `*`, which matches any version. */
  readonly any: boolean;
  readonly versions: readonly bigint[];
}

const LIST =
  /^\s*(?:W\/)?"[\x21\x23-\x7e\x80-\xff]*"(?:\s*,\s*(?:W\/)?"[\x21\x23-\x7e\x80-\xff]*")*\s*$/;
const TAG = /"([^"]*)"/g;
const VERSION = /^(0|[1-9]\d{0,19})(?:-(?:gzip|br|zstd|deflate))?$/;
const MAX_VERSION = 2n ** 64n - 1n;

export function etagOf(version: bigint): string {
  return `"${version}"`;
}

/** Returns undefined if the header is malformed. Tags that are not versions are dropped. */
export function parseEtags(header: string): Etags | undefined {
  if (header.trim() === '*') return { any: true, versions: [] };
  if (!LIST.test(header)) return undefined;
  const versions = new Set<bigint>();
  for (const [, text = ''] of header.matchAll(TAG)) {
    const digits = VERSION.exec(text)?.[1];
    if (digits !== undefined && BigInt(digits) <= MAX_VERSION) versions.add(BigInt(digits));
  }
  return { any: false, versions: [...versions] };
}

export function matches(etags: Etags, version: bigint): boolean {
  return etags.any || etags.versions.includes(version);
}
