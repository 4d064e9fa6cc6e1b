/**
 * Compares the durable keys of two stores, so that a *target* can be made equal to a *source*. It
 * is needed when the entries between their positions are no longer kept. Each store *offers* its
 * keys with their versions to the other, whose core compares them. Only the keys that differ are
 * looked at here. Each yields a record for the target, or is *surplus*, which needs a rollback:
 *
 *   a key that differs ─▶ its state in both stores ─┬ the target's is older ─▶ a record
 *                                                   ├ two values of one version ─▶ record, surplus
 *                                                   └ otherwise ─▶ surplus
 *
 * A walk returns keys in the order of their hashes, so each page is a random sample. If the target
 * lacks all keys of a page, it probably lacks all others too. The source then sends its records
 * without offering them first.
 */
import { higherVersion } from '../../base/databases.js';
import { sumOf } from '../../base/sum.js';
import { all, attempt, interrupt, type Task } from '../../base/task.js';
import { CONDITION, inexact, type Position, UNKNOWN } from '../../persistence/wal/positionTable.js';
import { OFFERS, RECORDS, type Selection, type WalkOutput } from '../../pipeline/walk.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import { OP_GET, OP_MERGE } from '../../protocol/wire.js';
import { durablePartitionOf } from '../../topology/replicaSets.js';
import type { Topology } from '../../topology/topology.js';
import {
  execute,
  frameFor,
  itemBytesOf,
  keyOf,
  OFFER,
  offerFrame,
  requestsOf,
  type StoreLink,
} from '../repair/batches.js';
import { selectPartitions } from '../repair/keySelection.js';
import { PageReader, RANGE_BYTES } from '../repair/pageReader.js';
import { RecordFetcher } from '../repair/recordFetcher.js';
import { TransferWindow } from '../repair/transferWindow.js';
import { copyInParts } from '../replication/partCopy.js';
import { mergeRequest, peekFlags, tombstoneRequest } from '../replication/replicaRequests.js';
import type { DurableContext } from './context.js';
import { createEntry, type Entry, isDamaged } from './partitionLogs.js';

/**
 * A key whose state at the target a merge of the source's may not replace, because the target's
 * `version` is at least as high.
 */
export interface Surplus {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly isLiveAtSource?: boolean;
}

export interface KeyComparisonOptions {
  /** The id of the node with the right keys. `target` is that of the node which is to get them. */
  readonly source: string;
  readonly target: string;
  readonly partitions: Pick<ReadonlySet<number>, 'has'>;
  /** Receives the records for the target. */
  readonly records: RecordBuffer;
  /** Receives each oversized collection with its size. The caller copies it with `copyAhead`. */
  readonly onOversized: (key: Uint8Array, bytes: number) => void;
  /** Reports progress: the source's keys before this cursor have been compared. */
  readonly onCursor?: (cursor: bigint) => void;
  /**
   * Rolls a key back. If undefined, the target keeps its surplus. The two copies are then merged,
   * and each key ends in the later of its two states.
   */
  readonly onSurplus: ((surplus: Surplus) => Task) | undefined;
  /** Runs after each step with the bytes of records that it has added, to send them or to pause. */
  readonly onStep: (bytes: number) => Task;
  readonly shouldContinue: () => boolean;
}

/** The bytes of records after which a part is sent, if the target's copy may be partial. */
export const COPY_PART_BYTES = 1024 * 1024;
/** A page with fewer keys is too small a sample to conclude that the target lacks all keys. */
const SAMPLE_KEYS = 64;
/** The limit of a difference that is sent as one batch, whose size fields have 32 bits. */
const MAX_BATCH_BYTES = 2 ** 31;

interface KeyState {
  /** 0 if the store has neither a value nor a tombstone. */
  readonly version: bigint;
  readonly isLive: boolean;
  readonly expiryMs: number;
  readonly evictionWatermark: bigint;
}

/** The result of one frame of offers: how many keys it had, and those that differ. */
interface Differences {
  readonly offered: number;
  readonly keys: readonly { offer: Uint8Array; source: KeyState; target: KeyState }[];
}

interface Side extends StoreLink {
  readonly window: TransferWindow;
}

export function storeOf(
  { view, client, sendLocal, sendLocalBatch }: DurableContext,
  id: string,
): StoreLink {
  if (id === view.self) return { send: sendLocal, sendBatch: sendLocalBatch };
  return client.storeOf(id);
}

/**
 * The version at which a rollback stores a key's state again, so that it wins over `surplus`. It
 * adds 2 because a store reports an expired item with a version one below its real one.
 */
export const versionAbove = (surplus: bigint): bigint => surplus + 2n;

/**
 * Whether two states of a key need no copy. A tombstone also agrees with an absent key if the store
 * without it may have evicted it, so that the comparison does not bring it back.
 */
function agree(a: KeyState, b: KeyState, offerStatus: number | undefined): boolean {
  if (a.isLive || b.isLive) {
    const isSameWrite = a.version === b.version && offerStatus !== OFFER.tied;
    return a.isLive === b.isLive && isSameWrite && a.expiryMs === b.expiryMs;
  }
  const [older, newer] = a.version < b.version ? [a, b] : [b, a];
  return newer.version <= (older.version || older.evictionWatermark);
}

/**
 * The bytes that a page counts in the transfer window. A page with few durable keys takes its store
 * as much work as a full one, so it counts as at least `RANGE_BYTES`.
 */
const windowBytesOf = (frame: Uint8Array): number => Math.max(frame.length, RANGE_BYTES);

function* offerTo(store: StoreLink, frame: Uint8Array): Task<Uint8Array> {
  const statuses = yield* execute(store.sendBatch, frame);
  return statuses.includes(STATUS.UNAVAILABLE) ? interrupt() : statuses;
}

function* peek(store: StoreLink, offers: readonly Uint8Array[]): Task<KeyState[]> {
  const states = new Array<KeyState>(offers.length);
  const peeks = frameFor(offers, OP_GET, peekFlags(false));
  const statuses = yield* execute(store.sendBatch, peeks, (index, response) => {
    const isLive = response.status === STATUS.OK;
    const version = response.version() ?? 0n;
    const evictionWatermark = response.cursor() ?? 0n;
    states[index] = { version, isLive, expiryMs: response.expiryMs(), evictionWatermark };
  });
  return statuses.every((it) => it === STATUS.OK || it === STATUS.NOT_FOUND) ? states : interrupt();
}

/** Collects the MERGE requests of one batch. */
export class RecordBuffer {
  bytes = 0;
  readonly #frames: Uint8Array[] = [];

  add(frame: Uint8Array): void {
    if (frame.length > 0) this.#frames.push(frame);
    this.bytes += frame.length;
  }

  /**
   * Empties the buffer into one entry for each of these positions. The first entry carries the
   * records of all partitions, which is safe because a batch is applied whole.
   */
  takeEntries(positions: Iterable<readonly [number, Position]>): Entry[] {
    this.bytes = 0;
    return [...positions].map(([partition, position]) =>
      createEntry(partition, UNKNOWN, position, this.#frames.splice(0)),
    );
  }

  /**
   * Like `takeEntries`, for a batch that is only a part of the difference. Its positions mark the
   * target's copy as partial, or as damaged in a merge, so that no takeover takes it for whole.
   */
  takePart(positions: Iterable<readonly [number, Position]>): Entry[] {
    const partOf = (position: Position) =>
      isDamaged(position) ? position : inexact({ ...position, index: 0 }, CONDITION.partial);
    return this.takeEntries([...positions].map(([it, position]) => [it, partOf(position)]));
  }
}

export interface CopyAheadOptions extends Pick<KeyComparisonOptions, 'source' | 'records'> {
  /** The lowest version that the copy may get. A rollback sets it above the target's version. */
  readonly minVersion?: bigint;
  /** Has the target apply an early part, and returns the status. */
  readonly send: (request: Uint8Array) => Task<number>;
  /**
   * Called if the target lacks the memory for both values. Has it apply the `removal` of its older
   * value, or returns false if that value has to stay.
   */
  readonly makeRoom: (removal: Uint8Array) => Task<boolean>;
}

/**
 * Copies an oversized collection, which fits in no record, in parts. The early parts only fill a
 * draft that no command sees, so they can go ahead of the batch. The last part makes the draft the
 * key's value, and is added to the records, so the key changes together with the others. Until then
 * the target keeps its older value, if it has the memory for both.
 */
export function* copyAhead(
  context: DurableContext,
  { source, records, minVersion = 0n, send, makeRoom }: CopyAheadOptions,
  key: Uint8Array,
): Task {
  const status = yield* copyInParts(storeOf(context, source).send, key, function* (part, isLast) {
    const version = higherVersion(part.version ?? 0n, minVersion);
    const nowMs = context.clock.nowMs();
    const request = mergeRequest(key, { ...part, version }, nowMs);
    if (isLast) records.add(request);
    const status = isLast ? STATUS.OK : yield* send(request);
    if (status !== STATUS.NO_SPACE) return status;
    const hasRoom = yield* makeRoom(tombstoneRequest(key, version - 1n, nowMs));
    return hasRoom ? yield* send(request) : status;
  });
  if (status !== STATUS.OK) interrupt();
}

export class KeyComparison {
  readonly #context: DurableContext;
  readonly #options: KeyComparisonOptions;
  readonly #source: Side;
  readonly #target: Side;
  readonly #selection: Selection;
  readonly #fetcher: RecordFetcher;
  /** Whether the target seems to lack all keys. */
  #lacksAll = false;

  constructor(context: DurableContext, options: KeyComparisonOptions) {
    const { view, clock, timers } = context;
    const { partitions, shouldContinue } = options;
    const onOversized = (offer: Uint8Array) =>
      options.onOversized(keyOf(offer), itemBytesOf(offer));
    this.#context = context;
    this.#options = options;
    this.#source = { ...storeOf(context, options.source), window: new TransferWindow(clock) };
    this.#target = { ...storeOf(context, options.target), window: new TransferWindow(clock) };
    const isCompared = (it: number | Uint8Array): boolean =>
      partitions.has(
        typeof it === 'number' ? it : durablePartitionOf(view.topology as Topology, it),
      );
    this.#selection = { ...selectPartitions(view, isCompared), databases: view.durable };
    const collect = (frame: Uint8Array): Task => this.#endStep([frame.slice()]);
    this.#fetcher = new RecordFetcher(
      { clock, timers, source: this.#source, target: this.#target, collect, onOversized },
      { window: this.#source.window, shouldContinue, onBatch: () => 0 },
    );
  }

  /**
   * Walks the source's keys and then, if surplus is rolled back, the target's. The task is
   * interrupted if a store does not respond.
   */
  *run(): Task {
    const { onCursor, onSurplus } = this.#options;
    yield* this.#walk(this.#source, this.#target, [OFFER.equal], onCursor);
    this.#lacksAll = false;
    if (onSurplus !== undefined)
      yield* this.#walk(this.#target, this.#source, [OFFER.equal, OFFER.newer]);
  }

  /** Offers the keys of one store to the other, and compares those without a `skipped` status. */
  *#walk(from: Side, to: Side, skipped: number[], onCursor?: (cursor: bigint) => void): Task {
    const output = (): WalkOutput => (this.#lacksAll ? RECORDS : OFFERS);
    const options = { selection: this.#selection, cursor: 0n, output };
    const reader = new PageReader(from.send, from.window, options);
    let cursor = 0n;
    do {
      onCursor?.(cursor);
      const frames: Uint8Array[] = [];
      let bytes = 0;
      let pages = 0;
      // Comparing a page takes several round trips. So a whole window of pages is read first, and
      // those pages are compared together.
      do {
        const { kind, frame, cursor: next } = yield* reader.next();
        const offers = kind === 'records' ? yield* this.#addRecords(frame) : frame;
        if (offers.length > 0) frames.push(offers);
        bytes += windowBytesOf(frame);
        cursor = next;
      } while (cursor !== 0n && (++pages < reader.depth || bytes < to.window.bytes));
      const differences = yield* this.#findAll(frames, to, skipped);
      const keys = differences.flatMap((it) => it.keys);
      const copied = yield* this.#resolve(keys, from === this.#target);
      const offered = sumOf(differences, (it) => it.offered);
      this.#lacksAll ||= from === this.#source && copied >= SAMPLE_KEYS && copied === offered;
    } while (cursor !== 0n);
  }

  /**
   * Adds the records of a page to the buffer. In place of a large value such a page has only an
   * offer. Those offers are returned as a frame, to be compared like any others.
   */
  *#addRecords(frame: Uint8Array): Task<Uint8Array> {
    const runs: Uint8Array[] = [];
    const offers: Uint8Array[] = [];
    let start = 0;
    for (const request = new RequestReader(frame); request.next(); ) {
      if (request.opcode === OP_MERGE) continue;
      runs.push(frame.subarray(start, request.at));
      offers.push(frame.subarray(request.at, request.end));
      start = request.end;
    }
    yield* this.#endStep([...runs, frame.subarray(start)]);
    return offerFrame(offers);
  }

  /**
   * Compares the frames concurrently. A link with too much unsent data refuses requests, so each
   * frame that has failed is tried once more, with no other under way.
   */
  *#findAll(frames: readonly Uint8Array[], to: Side, skipped: number[]): Task<Differences[]> {
    const results: Differences[] = [];
    const find = (frame: Uint8Array) => this.#find(frame, to, skipped, results);
    const succeeded = yield* all(frames.map((frame) => attempt(find(frame))));
    for (const [n, frame] of frames.entries()) if (!succeeded[n]) yield* find(frame);
    return results;
  }

  *#find(frame: Uint8Array, to: Side, skipped: number[], results: Differences[]): Task {
    const answers = yield* to.window.start(offerTo(to, frame), windowBytesOf(frame));
    const isCompared = (status: number): boolean => !skipped.includes(status);
    const offers = requestsOf(frame, (n) => isCompared(answers[n] as number));
    const statuses = answers.filter(isCompared);
    const targets = yield* peek(this.#target, offers);
    const sources = yield* peek(this.#source, offers);
    const keys = offers
      .map((offer, n) => ({
        offer,
        source: sources[n] as KeyState,
        target: targets[n] as KeyState,
      }))
      .filter(({ source, target }, n) => !agree(source, target, statuses[n]));
    results.push({ offered: answers.length, keys });
  }

  /**
   * Fetches the source's records of the keys in which it is ahead, and reports the others as
   * surplus. Two values of one version get both. Returns the number of keys fetched.
   *
   * A dead item that only the walk of the target has found has expired. The source may sweep it
   * before it is fetched, so the target's key is surplus too.
   */
  *#resolve(keys: Differences['keys'], isTargetWalk: boolean): Task<number> {
    const { onSurplus } = this.#options;
    const missing: Uint8Array[] = [];
    for (const { offer, source, target } of keys) {
      const { version } = target;
      const isTie = source.isLive && target.isLive && source.version === version;
      if (source.version > version || isTie) missing.push(offer);
      const isSurplus = source.version <= version || (isTargetWalk && !source.isLive);
      if (isSurplus && onSurplus !== undefined)
        yield* onSurplus({ key: keyOf(offer), version, isLiveAtSource: source.isLive });
    }
    yield* this.#fetcher.fetch(missing);
    yield* this.#endStep([]);
    return missing.length;
  }

  *#endStep(frames: readonly Uint8Array[]): Task {
    const { records, onStep, shouldContinue, target } = this.#options;
    const { bytes } = records;
    if (!shouldContinue()) interrupt();
    if (bytes > MAX_BATCH_BYTES) {
      const message = 'a node lacks too much of the durable databases; restart it without its data';
      this.#context.log.error({ peer: target }, message);
      interrupt();
    }
    for (const frame of frames) records.add(frame);
    yield* onStep(records.bytes - bytes);
  }
}
