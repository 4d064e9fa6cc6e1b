/** Counts keys and their memory by prefix: one level of the tree of `GET /v1/prefixes`. */
import { isUtf8 } from 'node:buffer';
import type { KeyTotals, PrefixPage } from '../../protocol/http/diagnostics.js';

/** The prefixes of a page. With the examples, they fit an RPC response. */
const MAX_PREFIXES = 200;
/** The longest part of a name up to its next separator. With a longer one, the key is a leaf. */
const MAX_PART_BYTES = 128;
/** Fewer keys in a sample give no useful estimate. */
const MIN_SAMPLED_KEYS = 10;

type Totals = { -readonly [Name in keyof KeyTotals]: number };
type Level = Pick<PrefixPage, 'prefixes' | 'other' | 'leaves'>;

/** The totals of one page of one node. */
export interface PrefixTotals extends Omit<Level, 'prefixes'> {
  /** The start that all of its keys have, which is sent only once. */
  readonly parent: string;
  /** Each prefix without `parent`, in base64, which bounds its size in JSON. */
  readonly parts: readonly (readonly [string, KeyTotals])[];
}

interface CountedPage {
  readonly totals?: PrefixTotals | undefined;
  readonly progress: number;
}

const none = (): Totals => ({ count: 0, memory_bytes: 0 });

function addTo(sum: Totals, { count, memory_bytes }: KeyTotals, weight = 1): void {
  sum.count += Math.round(count * weight);
  sum.memory_bytes += Math.round(memory_bytes * weight);
}

function totalsIn(map: Map<string, Totals>, name: string): Totals {
  const known = map.get(name);
  if (known !== undefined) return known;
  const totals = none();
  map.set(name, totals);
  return totals;
}

/** The entries with the most memory, the largest first. The rest is added to `other`. */
function largest(map: ReadonlyMap<string, Totals>, other: Totals): [string, Totals][] {
  const ranked = [...map].sort((a, b) => b[1].memory_bytes - a[1].memory_bytes);
  for (const [, totals] of ranked.splice(MAX_PREFIXES)) addTo(other, totals);
  return ranked;
}

export class PrefixCounter {
  readonly #parent: string;
  readonly #parentBytes: number;
  /** NaN without a separator. */
  readonly #separator: number;
  /** The names have one character for each byte. */
  readonly #parts = new Map<string, Totals>();
  readonly #leaves = none();

  constructor(parent: string, separator: string) {
    this.#parent = parent;
    this.#parentBytes = Buffer.byteLength(parent);
    this.#separator = separator.charCodeAt(0);
  }

  /** Counts the name `bytes[at, end)`, which starts with the parent. Returns true for a leaf. */
  add(bytes: Buffer, at: number, end: number, memoryBytes: number): boolean {
    const part = this.#partOf(bytes, at + this.#parentBytes, end);
    const totals = part === undefined ? this.#leaves : totalsIn(this.#parts, part);
    totals.count++;
    totals.memory_bytes += memoryBytes;
    return part === undefined;
  }

  #partOf(bytes: Buffer, start: number, end: number): string | undefined {
    let bits = 0;
    for (let at = start; at < Math.min(end, start + MAX_PART_BYTES); at++) {
      bits |= bytes[at] as number;
      if (bytes[at] !== this.#separator) continue;
      // No request could name a prefix that is not text.
      const isText = bits < 0x80 || isUtf8(bytes.subarray(start, at));
      return isText ? bytes.toString('latin1', start, at + 1) : undefined;
    }
    return undefined;
  }

  totals(): PrefixTotals {
    const other = none();
    const parts = largest(this.#parts, other).map(
      ([part, totals]) => [Buffer.from(part, 'latin1').toString('base64'), totals] as const,
    );
    return { parent: this.#parent, parts, other, leaves: this.#leaves };
  }
}

function merge(pages: readonly CountedPage[], weightOf: (page: CountedPage) => number): Level {
  const other = none();
  const leaves = none();
  const byPrefix = new Map<string, Totals>();
  for (const page of pages) {
    const { totals } = page;
    if (totals === undefined) continue;
    const weight = weightOf(page);
    // One large value among a few keys must not be multiplied.
    const weightFor = ({ count }: KeyTotals): number => (count < MIN_SAMPLED_KEYS ? 1 : weight);
    const rest = { ...totals.other };
    for (const [part, counted] of totals.parts) {
      const prefix = totals.parent + Buffer.from(part, 'base64').toString();
      if (weightFor(counted) === weight) addTo(totalsIn(byPrefix, prefix), counted, weight);
      else addTo(rest, counted);
    }
    addTo(other, rest, weightFor(rest));
    addTo(leaves, totals.leaves, weightFor(totals.leaves));
  }
  const prefixes = largest(byPrefix, other).map(([prefix, totals]) => ({ prefix, ...totals }));
  return { prefixes, other, leaves };
}

export const sumTotals = (pages: readonly CountedPage[]): Level => merge(pages, () => 1);

/** Each page must be the first one of its node. */
export const estimateTotals = (pages: readonly CountedPage[]): Level =>
  merge(pages, ({ progress }) => 1 / progress);
