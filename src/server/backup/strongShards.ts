/**
 * Reads the shards of the strong keyspace for a backup. Any node can do so, and each read is a
 * linearizable snapshot of one shard.
 */
import type { Clock } from '../../base/clock.js';
import type { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { requestFrame } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS, statusName } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_NO_VALUE,
  NAMESPACE_STRONG,
  OP_DUMP_SHARD,
} from '../../protocol/wire.js';
import { BACKUP } from '../../security/principal.js';

/**
 * A request waits half its deadline for a leader. That outlasts an election, and ends before the
 * default timeout of the CLI, which can then show the reason.
 */
export const STRONG_DEADLINE_MS = 8_000;
/** A large shard may have to come from another node. */
const DUMP_DEADLINE_MS = 30_000;
const MAX_ATTEMPTS = 3;
/** Written per event loop iteration, so that other sessions on the thread are not delayed. */
const PAGE_BYTES = 64 * 1024;

function dumpRequest(shard: number, flags: number, deadlineMs: number): Uint8Array {
  const fields = { flags: FLAG_CURSOR | flags, cursor: BigInt(shard), deadlineMs };
  return requestFrame({ id: 0, opcode: OP_DUMP_SHARD, namespace: NAMESPACE_STRONG, ...fields });
}

/** Resolves to those of the first `count` shards that cannot be read now, in order. */
export async function findUnavailableShards(pipeline: Pipeline, count: number): Promise<number[]> {
  const isAvailable = (shard: number): Promise<boolean> =>
    new Promise((resolve) => {
      const request = dumpRequest(shard, FLAG_NO_VALUE, STRONG_DEADLINE_MS);
      pipeline.call(BACKUP, request, ({ status }) => resolve(status === STATUS.OK));
    });
  const shards = Array.from({ length: count }, (_, shard) => shard);
  const results = await Promise.all(shards.map(isAvailable));
  return shards.filter((shard) => !results[shard]);
}

/** Copies the keys of all shards into a backup. It holds one shard in memory at a time. */
export class ShardCopier {
  readonly #clock: Clock;
  readonly #writer: BackupWriter;
  readonly #selection: ShardSelection;
  /** The shard to request next; undefined after the last. */
  #next: number | undefined;
  #attempts = 0;
  #snapshot: { readonly bytes: Uint8Array; readonly keys: RequestReader } | undefined;
  /** When the snapshot arrived. Counting its TTLs from then never shortens them. */
  #receivedMs = 0;

  constructor(clock: Clock, writer: BackupWriter, selection: ShardSelection) {
    this.#clock = clock;
    this.#writer = writer;
    this.#selection = selection;
    this.#next = firstSelected(selection, 0);
  }

  /** The request for the next shard, if there is one. Call it when `writePage` returns false. */
  nextRequest(): Uint8Array | undefined {
    return this.#next === undefined ? undefined : dumpRequest(this.#next, 0, DUMP_DEADLINE_MS);
  }

  /** Throws if the shard cannot be read. */
  onResponse(response: ResponseReader): void {
    const { status } = response;
    if (status !== STATUS.OK) {
      const isTransient = status === STATUS.BUSY || status === STATUS.UNAVAILABLE;
      if (isTransient && ++this.#attempts < MAX_ATTEMPTS) return;
      throw new Error(`failed to read strong shard ${this.#next}: ${statusName(status)}`);
    }
    const bytes = new Uint8Array(response.bytes.subarray(response.bodyAt, response.bodyEnd));
    const cursor = Number(response.cursor() ?? 0);
    this.#snapshot = { bytes, keys: new RequestReader(bytes) };
    this.#receivedMs = this.#clock.nowMs();
    this.#next = cursor === 0 ? undefined : firstSelected(this.#selection, cursor);
    this.#attempts = 0;
  }

  /** Writes some keys of the current shard. Returns false if there is no current shard. */
  writePage(): boolean {
    if (this.#snapshot === undefined) return false;
    const { bytes, keys } = this.#snapshot;
    for (let written = 0; written < PAGE_BYTES; written += keys.end - keys.at) {
      if (!keys.next()) {
        this.#snapshot = undefined;
        break;
      }
      this.#writer.putStrong(bytes, keys, this.#receivedMs);
    }
    return true;
  }
}

/** All shards except those in `skipped`, which are below `count`. */
export interface ShardSelection {
  readonly count: number;
  readonly skipped: readonly number[];
}

/** The first selected shard from `shard` on, which must exist. */
function firstSelected(selection: ShardSelection, shard: number): number | undefined {
  if (!selection.skipped.includes(shard)) return shard;
  return shard + 1 < selection.count ? firstSelected(selection, shard + 1) : undefined;
}
