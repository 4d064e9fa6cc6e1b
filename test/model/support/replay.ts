import type { FeedConsumer, FeedReader } from '../../../src/store/feedReader.js';
import type { Store } from '../../../src/store/store.js';
import type { Rig } from '../../support/rig.js';
import { FLAG, OP, type Request } from '../../support/wire.js';

/** A copy of one feed record. */
export interface Change {
  kind: FeedReader['kind'];
  version: bigint;
  expiryMs: number;
  encoding: number;
  key: Uint8Array;
  value: Uint8Array;
}

/** Reads and releases all unread records of a feed. */
export function readChanges(feed: FeedReader): Change[] {
  const changes: Change[] = [];
  while (feed.next()) {
    changes.push({
      kind: feed.kind,
      version: feed.version(),
      expiryMs: feed.expiryMs,
      encoding: feed.encoding,
      key: feed.key().slice(),
      value: feed.value().slice(),
    });
  }
  feed.release();
  return changes;
}

/** The MERGE request that replicates a change to another store. */
export function mergeOf(change: Change): Request {
  const { version, key } = change;
  if (change.kind === 'clear') throw new Error('a clear cannot be converted to a MERGE');
  if (change.kind === 'remove') return { op: OP.MERGE, key, version, flags: FLAG.TOMBSTONE };
  const expiry = change.expiryMs === 0 ? {} : { expiryMs: change.expiryMs };
  return { op: OP.MERGE, key, version, value: change.value, encoding: change.encoding, ...expiry };
}

/** The value of a renewal: a ticket, the base version and a digest. */
const RENEWAL_BYTES = 20;
const RENEWAL_BASE_AT = 8;

/** The version and value of a change. The value is a latin1 string. */
interface LastChange {
  readonly version: bigint;
  readonly value: string;
}

/** A renewal keeps the value of its base version. */
interface LastRenewal {
  readonly version: bigint;
  readonly base: bigint;
}

/**
 * Tracks the last change of each key in a store's feeds. It keeps strings because allocating a
 * buffer per record would make the reader slower than the writers, which would then mostly wait.
 */
export class LastChanges {
  readonly #last = new Map<string, LastChange>();
  readonly #renewals = new Map<string, LastRenewal>();
  readonly #feeds: readonly FeedReader[];

  /** Enables the store's feeds for `consumer`. */
  constructor(store: Store, consumer: FeedConsumer = 'log') {
    store.publish(true, consumer);
    const lanes = Array.from({ length: store.lanes }, (_, lane) => lane);
    this.#feeds = lanes.flatMap((lane) => store.openFeeds(lane, consumer));
  }

  /** Reads all records published since the last call. */
  drain(): void {
    for (const feed of this.#feeds) this.#read(feed);
  }

  #read(feed: FeedReader): void {
    const memory = Buffer.from(feed.memory.buffer);
    while (feed.next()) {
      const { keyAt, valueAt, valueLength } = feed;
      const name = memory.toString('latin1', keyAt, valueAt);
      const version = feed.version();
      if (version <= (this.#last.get(name)?.version ?? 0n)) continue;
      if (feed.kind === 'edit' && valueLength === RENEWAL_BYTES) {
        const base = memory.readBigUInt64LE(valueAt + RENEWAL_BASE_AT);
        if (version > (this.#renewals.get(name)?.version ?? 0n))
          this.#renewals.set(name, { version, base });
        continue;
      }
      const value = memory.toString('latin1', valueAt, valueAt + valueLength);
      this.#last.set(name, { version, value });
    }
    feed.release();
  }

  /**
   * Throws if a stored key differs from its last change, and returns the number of keys found.
   * Merged keys are skipped, because a merge may insert an older record after an eviction.
   */
  check(rig: Rig): number {
    let found = 0;
    for (const [name, change] of this.#last) {
      if (name.startsWith('m:')) continue;
      const { status, version, value } = rig.meta(Buffer.from(name, 'latin1'));
      if (status !== 0) continue;
      found++;
      const same = Buffer.from(value ?? []).toString('latin1') === change.value;
      const renewal = this.#renewals.get(name);
      const last = renewal?.base === change.version ? renewal.version : change.version;
      if (version !== last || !same)
        throw new Error(`${name} is at ${version}, its last change was ${last}`);
    }
    return found;
  }
}
