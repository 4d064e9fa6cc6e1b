/**
 * Compares the durable keys of two stores, for owners whose logs do not connect.
 *
 *   a page of the source's keys ─▶ versions in both stores ─┬ the target's is older ─▶ a record
 *   then those of the target, for the keys that only it has └ it is newer ─▶ surplus
 */
import { databaseOf, databasesIn, storedKey } from '../../base/databases.js';
import {
  keyOfEntry,
  type Page,
  type SendRequest,
  scanPages,
  selectEntries,
} from '../../pipeline/scan.js';
import { STATUS } from '../../protocol/status.js';
import { OP_GET } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import { frameFor, type SendBatch } from '../repair/batches.js';
import { RecordFetcher } from '../repair/recordFetcher.js';
import { compareVersions } from '../repair/versionComparison.js';
import { peekFlags } from '../replication/replicaRequests.js';
import type { DurableContext } from './context.js';
import { NO_BYTES } from './messages.js';
import { createEntry, type Entry, type Position, UNKNOWN } from './partitionLogs.js';
import { durablePartitionOf } from './replicaSets.js';

/** A key in a state that the source's would not replace. */
export interface Surplus {
  readonly key: Uint8Array;
  readonly version: bigint;
}

export interface KeyComparisonOptions {
  /** Node ids. */
  readonly source: string;
  readonly target: string;
  /** The partitions to compare, and the position at which the result leaves each. */
  readonly positions: ReadonlyMap<number, Position>;
  readonly shouldContinue: () => boolean;
  /** Passes further records for the target to `next`. Without it, the target keeps its surplus. */
  readonly onSurplus?:
    | ((keys: Surplus[], next: (records: Uint8Array[]) => void) => void)
    | undefined;
  /** Asked between the steps for records that are to be sent with those of the comparison. */
  readonly takeRecords?: () => Uint8Array[];
  /** Gets the size of the records so far. If taken, they leave the target at no position. */
  readonly onProgress?: (bytes: number, take: () => Entry[], next: () => void) => void;
  /** Gets the remaining entries, or undefined after a failure. */
  readonly done: (entries: Entry[] | undefined) => void;
}

interface Store {
  readonly send: SendRequest;
  readonly sendBatch: SendBatch;
}

interface KeyState {
  /** 0 if the store has neither a value nor a tombstone. */
  readonly version: bigint;
  readonly isLive: boolean;
  readonly expiryMs: number;
  readonly evictionWatermark: bigint;
}

const PAGE_KEYS = 2048;

function storeOf({ view, client, sendLocal, sendLocalBatch }: DurableContext, id: string): Store {
  if (id === view.self) return { send: sendLocal, sendBatch: sendLocalBatch };
  return {
    send: (request, callback) => client.sendToPeer(id, request, callback),
    sendBatch: (batch) => client.sendBatchToPeer(id, batch),
  };
}

/** A tombstone that one store has evicted is not brought back. */
function agree(a: KeyState, b: KeyState): boolean {
  if (a.isLive || b.isLive)
    return a.isLive === b.isLive && a.version === b.version && a.expiryMs === b.expiryMs;
  const [older, newer] = a.version < b.version ? [a, b] : [b, a];
  return newer.version <= (older.version || older.evictionWatermark);
}

export class KeyComparison {
  readonly #context: DurableContext;
  readonly #options: KeyComparisonOptions;
  readonly #source: Store;
  readonly #target: Store;
  readonly #fetcher: RecordFetcher;
  #records: Uint8Array[] = [];
  #bytes = 0;

  constructor(context: DurableContext, options: KeyComparisonOptions) {
    this.#context = context;
    this.#options = options;
    this.#source = storeOf(context, options.source);
    this.#target = storeOf(context, options.target);
    const collect = (frame: Uint8Array, next: () => void): void => this.#add([frame.slice()], next);
    this.#fetcher = new RecordFetcher(
      {
        clock: context.clock,
        timers: context.timers,
        sendRemoteBatch: this.#source.sendBatch,
        sendLocalBatch: this.#target.sendBatch,
        collect,
      },
      { shouldContinue: options.shouldContinue, onBatch: () => 0 },
    );
  }

  start(): void {
    const { positions, onSurplus } = this.#options;
    const stores = onSurplus ? [this.#source, this.#target] : [this.#source];
    const databases = positions.size === 0 ? [] : databasesIn(this.#context.view.durable);
    this.#scan(stores.flatMap((store) => databases.map((database) => ({ store, database }))));
  }

  #scan([pass, ...rest]: readonly { store: Store; database: number }[]): void {
    const { positions, shouldContinue, done } = this.#options;
    if (pass === undefined) {
      done(this.#takeEntries(true));
      return;
    }
    const { timers, view } = this.#context;
    const topology = view.topology as Topology;
    const isCompared = (bytes: Uint8Array, at: number, end: number): boolean =>
      databaseOf(bytes, at, end) === pass.database &&
      positions.has(durablePartitionOf(topology, bytes, at, end));
    scanPages({
      timers,
      send: pass.store.send,
      prefix: storedKey(pass.database, NO_BYTES),
      pageKeys: PAGE_KEYS,
      shouldContinue,
      onPage: (page, next) => {
        const listed = selectEntries(page, isCompared);
        const resume = (): void => this.#add([], () => next(0));
        if (pass.store === this.#source) this.#compare(page, listed, resume);
        else this.#compareNewer(page, listed, resume);
      },
      done: (isComplete) => (isComplete ? this.#scan(rest) : done(undefined)),
    });
  }

  /** The first pass has covered the target's other keys. */
  #compareNewer(page: Page, listed: readonly number[], next: () => void): void {
    compareVersions(this.#source.sendBatch, page, listed, true, ({ missing, known }) => {
      if (missing.length + known.length < listed.length) this.#options.done(undefined);
      else this.#compare(page, missing, next);
    });
  }

  #compare(page: Page, listed: readonly number[], next: () => void): void {
    const { onSurplus, shouldContinue, done } = this.#options;
    this.#peek(this.#target, page, listed, (targets) =>
      this.#peek(this.#source, page, listed, (sources) => {
        const missing: number[] = [];
        const surplus: Surplus[] = [];
        for (const [n, entry] of listed.entries()) {
          const source = sources[n] as KeyState;
          const target = targets[n] as KeyState;
          if (agree(source, target)) continue;
          if (source.version > target.version) missing.push(entry);
          else surplus.push({ key: keyOfEntry(page, entry), version: target.version });
        }
        this.#fetcher.fetch(page, missing, (isComplete) => {
          if (!isComplete || !shouldContinue()) done(undefined);
          else if (onSurplus === undefined || surplus.length === 0) next();
          else onSurplus(surplus, (records) => this.#add(records, next));
        });
      }),
    );
  }

  #peek(store: Store, page: Page, listed: readonly number[], next: (all: KeyState[]) => void) {
    const states = new Array<KeyState>(listed.length);
    let left = listed.length;
    if (left === 0) return next(states);
    store.sendBatch({
      frame: frameFor(page, listed, OP_GET, peekFlags(false)),
      onResponse: (index, response) => {
        const isLive = response.status === STATUS.OK;
        if (isLive || response.status === STATUS.NOT_FOUND) left--;
        const version = response.version() ?? 0n;
        const evictionWatermark = response.cursor() ?? 0n;
        states[index] = { version, isLive, expiryMs: response.expiryMs(), evictionWatermark };
      },
      done: () => (left === 0 ? next(states) : this.#options.done(undefined)),
    });
  }

  #add(records: readonly Uint8Array[], next: () => void): void {
    for (const record of records.concat(this.#options.takeRecords?.() ?? [])) {
      this.#records.push(record);
      this.#bytes += record.length;
    }
    if (this.#options.onProgress === undefined) next();
    else this.#options.onProgress(this.#bytes, () => this.#takeEntries(false), next);
  }

  /** The first entry has the records of all partitions. */
  #takeEntries(isLast: boolean): Entry[] {
    this.#bytes = 0;
    return [...this.#options.positions].map(([partition, position]) =>
      createEntry(partition, UNKNOWN, isLast ? position : UNKNOWN, this.#records.splice(0)),
    );
  }
}
