/**
 * Compares the durable keys of two stores, for owners whose logs do not connect.
 *
 *   a page of the source's keys ─▶ versions in both stores ─┬ the target's is older ─▶ a record
 *   then those of the target, for the keys that only it has └ it is newer ─▶ surplus
 */

import { attempt, interrupt, runTask, suspend, type Task } from '../../base/task.js';
import { OFFERS, walk } from '../../pipeline/walk.js';
import { STATUS } from '../../protocol/status.js';
import { OP_GET } from '../../protocol/wire.js';
import type { Topology } from '../../topology/topology.js';
import {
  execute,
  frameFor,
  hasOffered,
  keyOf,
  OFFER,
  type StoreLink,
  selectByStatus,
} from '../repair/batches.js';
import { RecordFetcher } from '../repair/recordFetcher.js';
import { peekFlags } from '../replication/replicaRequests.js';
import type { DurableContext } from './context.js';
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

interface KeyState {
  /** 0 if the store has neither a value nor a tombstone. */
  readonly version: bigint;
  readonly isLive: boolean;
  readonly expiryMs: number;
  readonly evictionWatermark: bigint;
}

function storeOf(
  { view, client, sendLocal, sendLocalBatch }: DurableContext,
  id: string,
): StoreLink {
  if (id === view.self) return { send: sendLocal, sendBatch: sendLocalBatch };
  return client.storeOf(id);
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
  readonly #source: StoreLink;
  readonly #target: StoreLink;
  readonly #fetcher: RecordFetcher;
  #records: Uint8Array[] = [];
  #bytes = 0;

  constructor(context: DurableContext, options: KeyComparisonOptions) {
    this.#context = context;
    this.#options = options;
    this.#source = storeOf(context, options.source);
    this.#target = storeOf(context, options.target);
    const collect = (frame: Uint8Array): Task => this.#add([frame.slice()]);
    this.#fetcher = new RecordFetcher(
      {
        clock: context.clock,
        timers: context.timers,
        source: this.#source,
        target: this.#target,
        collect,
      },
      { shouldContinue: options.shouldContinue, onBatch: () => 0 },
    );
  }

  start(): void {
    runTask(attempt(this.#run()), (isComplete) =>
      this.#options.done(isComplete ? this.#takeEntries(true) : undefined),
    );
  }

  *#run(): Task {
    if (this.#options.positions.size === 0) return;
    yield* this.#offerAll(this.#source, this.#target, (status) => status !== OFFER.equal);
    // The first walk has covered the target's other keys.
    if (this.#options.onSurplus)
      yield* this.#offerAll(this.#target, this.#source, (status) => !hasOffered(status));
  }

  #offerAll(from: StoreLink, to: StoreLink, mayDiffer: (status: number) => boolean): Task {
    const selection = { databases: this.#context.view.durable };
    return walk(from.send, selection, OFFERS, ({ frame }) => this.#compare(frame, to, mayDiffer));
  }

  *#compare(frame: Uint8Array, to: StoreLink, mayDiffer: (status: number) => boolean): Task {
    const { positions, onSurplus, shouldContinue } = this.#options;
    const topology = this.#context.view.topology as Topology;
    const isCompared = (key: Uint8Array): boolean =>
      positions.has(durablePartitionOf(topology, key, 0, key.length));
    const offers = (yield* selectByStatus(to.sendBatch, frame, mayDiffer)).filter((offer) =>
      isCompared(keyOf(offer)),
    );
    const targets = yield* this.#peek(this.#target, offers);
    const sources = yield* this.#peek(this.#source, offers);
    const missing: Uint8Array[] = [];
    const surplus: Surplus[] = [];
    for (const [n, offer] of offers.entries()) {
      const source = sources[n] as KeyState;
      const target = targets[n] as KeyState;
      if (agree(source, target)) continue;
      if (source.version > target.version) missing.push(offer);
      else surplus.push({ key: keyOf(offer), version: target.version });
    }
    yield* this.#fetcher.fetch(missing);
    if (!shouldContinue()) interrupt();
    const hasSurplus = onSurplus !== undefined && surplus.length > 0;
    yield* this.#add(
      hasSurplus ? yield* suspend<Uint8Array[]>((next) => onSurplus(surplus, next)) : [],
    );
  }

  *#peek(store: StoreLink, offers: readonly Uint8Array[]): Task<KeyState[]> {
    const states = new Array<KeyState>(offers.length);
    const peeks = frameFor(offers, OP_GET, peekFlags(false));
    const statuses = yield* execute(store.sendBatch, peeks, (index, response) => {
      const isLive = response.status === STATUS.OK;
      const version = response.version() ?? 0n;
      const evictionWatermark = response.cursor() ?? 0n;
      states[index] = { version, isLive, expiryMs: response.expiryMs(), evictionWatermark };
    });
    return statuses.every((it) => it === STATUS.OK || it === STATUS.NOT_FOUND)
      ? states
      : interrupt();
  }

  *#add(records: readonly Uint8Array[]): Task {
    const { takeRecords, onProgress } = this.#options;
    for (const record of records.concat(takeRecords?.() ?? [])) {
      this.#records.push(record);
      this.#bytes += record.length;
    }
    if (onProgress)
      yield* suspend((next) => onProgress(this.#bytes, () => this.#takeEntries(false), next));
  }

  /** The first entry has the records of all partitions. */
  #takeEntries(isLast: boolean): Entry[] {
    this.#bytes = 0;
    return [...this.#options.positions].map(([partition, position]) =>
      createEntry(partition, UNKNOWN, isLast ? position : UNKNOWN, this.#records.splice(0)),
    );
  }
}
