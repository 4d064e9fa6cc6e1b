/** The in-memory Raft log. Indexes start at 1; a prefix has been replaced by a snapshot. */
import type { Configuration, Entry, SnapshotInfo } from './types.js';

/** The approximate memory of an entry besides its data. */
const ENTRY_OVERHEAD_BYTES = 160;

const bytesOf = ({ data }: Entry): number => ENTRY_OVERHEAD_BYTES + data.length;

export class RaftLog {
  #base: SnapshotInfo;
  #entries: Entry[] = [];
  #bytes = 0;
  /** The membership changes among the entries, oldest first. */
  #changes: { readonly index: number; readonly configuration: Configuration }[] = [];

  constructor({ index, term, configuration }: SnapshotInfo, entries: readonly Entry[] = []) {
    this.#base = { index, term, configuration };
    for (const entry of entries) this.append(entry);
  }

  /** The index of the last discarded entry. */
  get baseIndex(): number {
    return this.#base.index;
  }

  get lastIndex(): number {
    return this.#base.index + this.#entries.length;
  }

  get lastTerm(): number {
    return this.termAt(this.lastIndex);
  }

  /** The approximate memory of the entries. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The latest configuration, which is in effect whether or not it is committed (§4.1). */
  get configuration(): Configuration {
    return (this.#changes.at(-1) ?? this.#base).configuration;
  }

  /** The index from which `configuration` is known to apply. */
  get configurationIndex(): number {
    return (this.#changes.at(-1) ?? this.#base).index;
  }

  /** Returns -1 for an index that is not in the log or its base. */
  termAt(index: number): number {
    if (index === this.#base.index) return this.#base.term;
    return this.#entries[index - this.#base.index - 1]?.term ?? -1;
  }

  /** Describes a snapshot that ends at `index`. */
  snapshotInfoAt(index: number): SnapshotInfo {
    const { configuration } = this.#changes.findLast((it) => it.index <= index) ?? this.#base;
    return { index, term: this.termAt(index), configuration };
  }

  /** The entries from `first` to `last` inclusive. */
  slice(first: number, last = this.lastIndex): Entry[] {
    return this.#entries.slice(first - this.#base.index - 1, last - this.#base.index);
  }

  /** The entries from `first` on, up to the one that reaches `maxBytes`. */
  sliceUpTo(first: number, maxBytes: number): Entry[] {
    const from = first - this.#base.index - 1;
    let end = from;
    for (let bytes = 0; end < this.#entries.length && bytes < maxBytes; end++)
      bytes += bytesOf(this.#entries[end] as Entry);
    return this.#entries.slice(from, end);
  }

  append(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += bytesOf(entry);
    const { configuration } = entry;
    if (configuration !== undefined) this.#changes.push({ index: this.lastIndex, configuration });
  }

  /** Removes the entries from `first` on, and with them their membership changes. */
  truncate(first: number): void {
    for (const entry of this.#entries.splice(first - this.#base.index - 1))
      this.#bytes -= bytesOf(entry);
    this.#changes = this.#changes.filter(({ index }) => index < first);
  }

  /** Discards the oldest entries, up to `last` at most, until only `keepBytes` remain. */
  compact(last: number, keepBytes: number): void {
    let count = 0;
    for (; this.#bytes > keepBytes && this.#base.index + count < last; count++)
      this.#bytes -= bytesOf(this.#entries[count] as Entry);
    if (count === 0) return;
    this.#base = this.snapshotInfoAt(this.#base.index + count);
    this.#entries = this.#entries.slice(count);
    this.#changes = this.#changes.filter(({ index }) => index > this.#base.index);
  }
}
