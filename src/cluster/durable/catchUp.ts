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
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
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
import { Difference, type Surplus } from './difference.js';
import type { Backlog, Follower } from './follower.js';
import type { Batch } from './messages.js';
import type { Entry, Position } from './partitionLogs.js';
import { applyEntries } from './replicaService.js';
import type { ReplicaSet } from './replicaSets.js';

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
    this.#backlog.entries.length = 0;
    this.#backlog.bytes = 0;
    if (tails.size > 0) this.#follower.link([...tails.keys()], [...tails.values()].flat());
    if (others.size > 0) this.#compare(others);
  }

  #compare(positions: ReadonlyMap<number, Position>): void {
    const { view, limits, afterCut } = this.#context;
    const { id } = this.#follower;
    new Difference(this.#context, {
      source: view.self,
      target: id,
      positions,
      shouldContinue: this.#isRunning,
      onSurplus: (keys, next) => this.#rollBack(keys, [], next),
      partBytes: this.#sets().some((set) => set.sources.includes(id))
        ? limits.capacity
        : PART_BYTES,
      onPart: (entries, next) => this.#sendPart(entries, next),
      // The comparison may have read a part of a transaction that is not an entry yet.
      done: (entries) => (entries ? afterCut(() => this.#finish(entries)) : this.#fail()),
    }).start();
  }

  #sets(): ReplicaSet[] {
    return [...new Set(this.#partitions.flatMap((partition) => this.#setOf(partition) ?? []))];
  }

  /** A follower may hold a part only if no successor would take over without this master. */
  #sendPart(entries: readonly Entry[], next: () => void): void {
    const { view, propose } = this.#context;
    const { id } = this.#follower;
    const sets = this.#sets();
    const isSpare = sets.some(({ sources, hasSpare }) => hasSpare && sources.includes(id));
    if (!this.#isRunning()) return;
    if (isSpare)
      propose({ kind: 'setDemoted', id, demoted: true, version: view.topology?.version ?? 0 });
    if (isSpare || sets.some((set) => set.promised.has(id))) this.#fail();
    else this.#follower.send(entries, next);
  }

  #rollBack(keys: Surplus[], records: Uint8Array[], done: (records: Uint8Array[]) => void): void {
    const { sendLocal, clock } = this.#context;
    const surplus = keys.pop();
    if (surplus === undefined) {
      done(records);
      return;
    }
    const { key, version } = surplus;
    const next = (): void => this.#rollBack(keys, records, done);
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
