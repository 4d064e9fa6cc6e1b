/**
 * One page of a shard's keys or locks. A cursor has the shard in its low 16 bits, and above them
 * the log index below which the scan continues, or 0 at the start of the shard.
 *
 * The node that authorizes a scan puts a line with the readable prefixes in front of its pattern.
 * Other keys are skipped before the pattern sees them, so no cursor or error tells of their names.
 */
import { asBuffer } from '../base/asBuffer.js';
import { tryParseJson } from '../base/json.js';
import { COST, DEFAULT_WORK_LIMITS, OverBudgetError, WorkBudget } from '../base/workBudget.js';
import { viewOf } from '../protocol/bytes.js';
import { FrameWriter } from '../protocol/frameWriter.js';
import { firstRequest, type RequestReader } from '../protocol/requestReader.js';
import { matchesGlob } from '../protocol/resp/glob.js';
import type { Response } from '../protocol/response.js';
import { STATUS } from '../protocol/status.js';
import { writeStrongEntry } from '../protocol/strongScan.js';
import {
  DEFAULT_SCAN_LIMIT,
  FLAG_CURSOR,
  FLAG_LIMIT,
  FLAG_LOCKS,
  RESPONSE_CURSOR,
  SIZE_AT,
} from '../protocol/wire.js';
import { readableKeys } from '../security/clientPrincipal.js';
import type { Principal } from '../security/principal.js';
import { isKeyPrefix, KeyScope } from '../security/roles.js';
import type { StateMachine } from './stateMachine.js';

const SHARD_BITS = 16;
/** A page ends after this much work, because Raft runs on the same thread. */
const PAGE_WORK = 2_000;
/** A page fails beyond this, which takes a long key and a pattern that backtracks. */
const MAX_PAGE_WORK = 20_000;
const PAGE_BYTES = 256 * 1024;

/** The shard of a request with a cursor. */
export function shardOf(request: RequestReader): number {
  return Number(BigInt.asUintN(SHARD_BITS, request.field(FLAG_CURSOR) ?? 0n));
}

/** `bytes` is the reader's current request, a client's valid SCAN. */
export function withScope(bytes: Uint8Array, request: RequestReader, by: Principal): Uint8Array {
  const line = Buffer.from(`${JSON.stringify(readableKeys(by).prefixes)}\n`);
  const valueAt = request.valueAt - request.at;
  const scoped = Buffer.concat([bytes.subarray(0, valueAt), line, bytes.subarray(valueAt)]);
  scoped.writeUInt32LE(scoped.length, SIZE_AT);
  return scoped;
}

/** Whether a key is listed. A request without valid prefixes lists none. */
function filterOf(request: RequestReader): (key: string) => boolean {
  const prefix = asBuffer(request.key()).toString('latin1');
  const value = asBuffer(request.value());
  const patternAt = value.indexOf('\n') + 1;
  const prefixes = tryParseJson(value.subarray(0, patternAt));
  const scope = new KeyScope(Array.isArray(prefixes) ? prefixes.filter(isKeyPrefix) : []);
  const pattern = value.subarray(patternAt);
  return (key) => {
    if (!key.startsWith(prefix)) return false;
    const bytes = Buffer.from(key, 'latin1');
    if (!scope.includesName(0, viewOf(bytes), 0, bytes.length)) return false;
    return pattern.length === 0 || matchesGlob(pattern, bytes);
  };
}

/** Returns the log index below which the next page starts, or 0 at the end of the shard. */
function writePage(
  writer: FrameWriter,
  machine: StateMachine,
  request: RequestReader,
  budget: WorkBudget,
): number {
  const isListed = filterOf(request);
  const listsLocks = (request.flags & FLAG_LOCKS) !== 0;
  const limit = Number(request.field(FLAG_LIMIT) ?? DEFAULT_SCAN_LIMIT);
  const start = Number((request.field(FLAG_CURSOR) ?? 0n) >> BigInt(SHARD_BITS));
  let count = 0;
  let lastIndex = 0;
  for (const { index, item } of machine.order.below(start || Number.POSITIVE_INFINITY)) {
    const isFull = count >= limit || writer.at >= PAGE_BYTES || budget.used >= PAGE_WORK;
    // A cursor cannot point between the keys that one log entry has created.
    if (isFull && index !== lastIndex) return lastIndex;
    lastIndex = index;
    budget.used += COST.lookup + (item?.key.length ?? 0) * COST.byte;
    if (item === undefined || !machine.isListedAs(listsLocks, item) || !isListed(item.key))
      continue;
    const entry = listsLocks ? machine.lockEntryOf(item) : machine.keyEntryOf(item);
    budget.used += (1 + entry.names.length) * COST.object;
    writeStrongEntry(writer, entry);
    count++;
  }
  return 0;
}

/** Runs a SCAN from `withScope` on one of `shardCount` shards. */
export function scanShard(
  machine: StateMachine,
  bytes: Uint8Array,
  shardCount: number,
): { readonly response: Response; readonly work: number } {
  const request = firstRequest(bytes);
  const { id, opcode } = request;
  const shard = shardOf(request);
  if (shard >= shardCount) return { response: { id, opcode, status: STATUS.BAD_REQUEST }, work: 0 };
  const budget = new WorkBudget({ ...DEFAULT_WORK_LIMITS, maxWork: MAX_PAGE_WORK });
  const writer = new FrameWriter();
  try {
    const index = budget.run(() => writePage(writer, machine, request, budget));
    const next = index === 0 ? (shard + 1) % shardCount : shard;
    const cursor = (BigInt(index) << BigInt(SHARD_BITS)) | BigInt(next);
    const page = { flags: RESPONSE_CURSOR, cursor, body: writer.frame() };
    return { response: { id, opcode, status: STATUS.OK, ...page }, work: budget.used };
  } catch (thrown) {
    if (!(thrown instanceof OverBudgetError)) throw thrown;
    return { response: { id, opcode, status: STATUS.TOO_LARGE }, work: budget.used };
  }
}
