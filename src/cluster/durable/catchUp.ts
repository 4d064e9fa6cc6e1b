/**
 * Brings a follower to the master's positions, while the master goes on writing.
 *
 *   claim ─┬ the log has the entries after its position ─▶ send those
 *          └ otherwise ─▶ compare the keys ─▶ send the difference and the entries made meanwhile
 *
 * A source gets all that in one batch, so that it never holds a part of a transaction.
 *
 * A version cannot go down, neither in a store nor in a data log. So a follower's write that the
 * master lacks is rolled back by the master, which stores its own state of the key again, above
 * that write. All owners get that like any write, and end with the same version.
 */

import { asBuffer } from '../../base/asBuffer.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_EDIT_RECORD,
  FLAG_EXPIRY,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  OP_MERGE,
} from '../../protocol/wire.js';
import {
  decodeReplicaResponse,
  mergeRequest,
  peekRequest,
  type ReplicaResponse,
} from '../replication/replicaRequests.js';
import { TOMBSTONE_GRACE_MS } from '../replication/replicatedWrite.js';
import type { DurableContext } from './context.js';
import type { Backlog, Follower } from './follower.js';
import { KeyComparison, type Surplus } from './keyComparison.js';
import type { Batch } from './messages.js';
import { createEntry, type Entry, type Position, recordsOf, UNKNOWN } from './partitionLogs.js';
import { applyEntries } from './replicaService.js';
import { mayBeSource, type ReplicaSet } from './replicaSets.js';

/** The size of the batches for a follower that is no source. */
const PART_BYTES = 1024 * 1024;

/** The MERGE that gives a key's state a version above `floor`, unless the key has changed. */
function restampRequest(key: Uint8Array, own: ReplicaResponse, floor: bigint, nowMs: number) {
  // An item that has expired is listed one below its version.
  const fields = { id: 0, opcode: OP_MERGE, key, version: floor + 2n };
  const flags = FLAG_VERSION | FLAG_CURSOR;
  if (own.version === undefined || own.tombstone) {
    const tombstone = { flags: flags | FLAG_EXPIRY | FLAG_TOMBSTONE, cursor: 0n };
    return requestFrame({ ...fields, ...tombstone, expiryMs: nowMs + TOMBSTONE_GRACE_MS });
  }
  const { version: cursor, expiryMs, encoding, value } = own;
  const item = { cursor, expiryMs, encoding, value };
  return requestFrame({ ...fields, ...item, flags: expiryMs === 0 ? flags : flags | FLAG_EXPIRY });
}

export class CatchUp {
  readonly #context: DurableContext;
  readonly #follower: Follower;
  readonly #setOf: (partition: number) => ReplicaSet | undefined;
  readonly #backlog: Backlog = { entries: [], bytes: 0 };
  #partitions: readonly number[] = [];
  /** The keys whose edits were dropped from the backlog, by their bytes as Latin-1 strings. */
  readonly #edited = new Set<string>();
  #rolledBack = 0;

  /** `setOf` returns undefined for a partition of which this node is no longer the master. */
  constructor(
    context: DurableContext,
    follower: Follower,
    setOf: (partition: number) => ReplicaSet | undefined,
  ) {
    this.#context = context;
    this.#follower = follower;
    this.#setOf = setOf;
  }

  start(partitions: readonly number[]): void {
    const { pipeline, logs } = this.#context;
    this.#partitions = partitions;
    for (const partition of partitions) this.#follower.catchingUp.set(partition, this.#backlog);
    this.#follower.claim(partitions, (reply) => {
      if (reply?.entries.length !== partitions.length) return this.#fail();
      applyEntries(pipeline, logs, 0, { clears: reply.clears, entries: [] }, (status) => {
        if (status !== STATUS.OK) this.#fail();
        else if (this.#isRunning()) this.#replay(reply);
      });
    });
  }

  readonly #isRunning = (): boolean =>
    this.#follower.catchingUp.get(this.#partitions[0] as number) === this.#backlog;

  #fail(): void {
    if (!this.#isRunning()) return;
    this.#follower.unlink(this.#partitions[0] as number);
    this.#follower.backOff();
  }

  #replay({ entries: theirs }: Batch): void {
    const { logs } = this.#context;
    const tails = new Map<number, Entry[]>();
    const others = new Map<number, Position>();
    for (const { partition, position } of theirs) {
      const tail = logs.entriesAfter(partition, position);
      if (tail === undefined) others.set(partition, logs.positionOf(partition));
      else tails.set(partition, tail);
    }
    this.#partitions = [...others.keys()];
    this.#follower.takeEntries(this.#backlog);
    if (tails.size > 0) this.#follower.link([...tails.keys()], [...tails.values()].flat());
    if (others.size > 0) this.#compare(others);
  }

  #compare(positions: Map<number, Position>): void {
    const { view } = this.#context;
    const { id } = this.#follower;
    new KeyComparison(this.#context, {
      source: view.self,
      target: id,
      positions,
      shouldContinue: this.#isRunning,
      onSurplus: (keys, next) => this.#overwrite(keys, [], next),
      onProgress: (bytes, take, next) =>
        bytes < PART_BYTES ? next() : this.#sendPart(bytes, take, next),
      takeRecords: () => this.#shortenBacklog(positions),
      done: (entries) => (entries ? this.#addEdited(entries) : this.#fail()),
    }).start();
  }

  /**
   * Keeps a long comparison from throttling writes. Whole values can be sent in any order, but an
   * edit needs the value before it, which the follower may not have yet.
   */
  #shortenBacklog(positions: Map<number, Position>): Uint8Array[] {
    const records: Uint8Array[] = [];
    if (this.#backlog.bytes < this.#context.limits.capacity / 8) return records;
    for (const entry of this.#follower.takeEntries(this.#backlog)) {
      const frame = recordsOf(entry);
      positions.set(entry.partition, entry.position);
      for (const record = new RequestReader(frame); record.next(); ) {
        if (record.flags & FLAG_EDIT_RECORD)
          this.#edited.add(asBuffer(record.key()).toString('latin1'));
        else records.push(frame.subarray(record.at, record.end));
      }
    }
    return records;
  }

  #addEdited(entries: readonly Entry[]): void {
    const keys = [...this.#edited].map((name) => ({
      key: Buffer.from(name, 'latin1'),
      version: 0n,
    }));
    this.#overwrite(keys, [], (records) => {
      const values = createEntry(this.#partitions[0] as number, UNKNOWN, UNKNOWN, records);
      // What was read may include a part of a transaction that is not an entry yet.
      this.#context.afterCut(() => this.#finish([values, ...entries]));
    });
  }

  #sets(): ReplicaSet[] {
    return [...new Set(this.#partitions.flatMap((partition) => this.#setOf(partition) ?? []))];
  }

  /** A source gets no part. To save memory, one that lacks much is demoted if it can be spared. */
  #sendPart(bytes: number, take: () => Entry[], next: () => void): void {
    const { view, propose, limits } = this.#context;
    const { id } = this.#follower;
    if (!this.#isRunning()) return;
    const sets = this.#sets().filter((set) => mayBeSource(set, id));
    if (bytes > limits.capacity && sets.some((it) => it.hasSpare && it.sources.includes(id))) {
      propose({ kind: 'setDemoted', id, demoted: true, version: view.topology?.version ?? 0 });
      this.#fail();
    } else if (sets.length > 0) next();
    else this.#follower.send(take(), next);
  }

  /** Has this node's state of each key replace the given version, by `records` or by entries. */
  #overwrite(keys: Surplus[], records: Uint8Array[], done: (records: Uint8Array[]) => void): void {
    const { sendLocal, clock } = this.#context;
    const surplus = keys.pop();
    if (surplus === undefined) {
      done(records);
      return;
    }
    const { key, version } = surplus;
    const next = (): void => this.#overwrite(keys, records, done);
    sendLocal(peekRequest(key, true), (response) => {
      const own = response && decodeReplicaResponse('', response);
      if (own === undefined || !this.#isRunning()) return this.#fail();
      if ((own.version ?? 0n) > version) {
        // The key has been written since, perhaps by an edit, which the follower could not apply.
        records.push(mergeRequest(key, own, clock.nowMs()));
        return next();
      }
      sendLocal(restampRequest(key, own, version, clock.nowMs()), (merged) => {
        if (merged?.status === STATUS.VERSION_MISMATCH) keys.push(surplus);
        else if (merged?.status === STATUS.OK) this.#rolledBack++;
        else if (merged?.status !== STATUS.EXISTS) return this.#fail();
        next();
      });
    });
  }

  #finish(entries: readonly Entry[]): void {
    if (!this.#isRunning()) return;
    const fields = { peer: this.#follower.id, rolledBack: this.#rolledBack };
    this.#context.log.info(fields, 'compared the durable databases with a peer');
    this.#follower.link(this.#partitions, entries.concat(this.#backlog.entries));
  }
}
