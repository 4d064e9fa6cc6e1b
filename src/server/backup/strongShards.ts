/**
 * Reads the shards of the strong keyspace for a backup. Any node can do so, and each read is a
 * linearizable snapshot of one shard.
 *
 * DUMP_SHARD names the shard in CURSOR. Its response has a frame of the SETs that would create the
 * keys, and the next shard as CURSOR, or 0 after the last. With NO_VALUE it only checks that the
 * shard can be read. A backup does that for all of them first, because a stream cannot report an
 * error.
 */
import type { Pipeline } from '../../pipeline/pipeline.js';
import { requestFrame } from '../../protocol/request.js';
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

/** Resolves to the response with the shard's keys. Rejects if the shard cannot be read. */
export async function readShard(
  shard: number,
  send: (request: Uint8Array) => Promise<ResponseReader>,
): Promise<ResponseReader> {
  for (let attempt = 1; ; attempt++) {
    const response = await send(dumpRequest(shard, 0, DUMP_DEADLINE_MS));
    const { status } = response;
    if (status === STATUS.OK) return response;
    const isTransient = status === STATUS.BUSY || status === STATUS.UNAVAILABLE;
    if (!isTransient || attempt === MAX_ATTEMPTS)
      throw new Error(`failed to read strong shard ${shard}: ${statusName(status)}`);
  }
}

/** All shards except those in `skipped`, which are below `count`. */
export interface ShardSelection {
  readonly count: number;
  readonly skipped: readonly number[];
}

/** The first selected shard from `shard` on, which must exist. */
export function firstSelected(selection: ShardSelection, shard: number): number | undefined {
  if (!selection.skipped.includes(shard)) return shard;
  return shard + 1 < selection.count ? firstSelected(selection, shard + 1) : undefined;
}
