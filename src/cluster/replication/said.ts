/** What a node says of a key when another one asks, and how somebody gets it, or lets go. */
import type { ResponseReader } from '../../protocol/answerReader.js';
import { requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_EXPIRY,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_TOMBSTONE,
  FLAG_VERSION,
  FLAG_WITH_META,
  OP_DELETE,
  OP_GET,
  OP_MERGE,
} from '../../protocol/wire.js';
import { TOMBSTONE_MS } from './change.js';
import type { Finding } from './findings.js';

/** What an owner has said, copied. */
export interface Said extends Finding {
  readonly encoding: number;
  readonly ttlMs: number | undefined;
  readonly value: Uint8Array;
}

/** The question what a node has of a key. */
export function question(key: Uint8Array, withValue: boolean): Uint8Array {
  const flags = FLAG_PEEK | FLAG_WITH_META | (withValue ? 0 : FLAG_NO_VALUE);
  return requestFrame({ id: 0, opcode: OP_GET, flags, key });
}

/**
 * The same where an answer counts towards a level, of an owner under the configuration `number`.
 * Who knows a later one says `VERSION_MISMATCH`: others may own the key by now. At `quorum` a node
 * that may lack what it had acknowledged does not answer.
 */
export function countedQuestion(
  key: Uint8Array,
  level: number,
  number: number,
  withValue = true,
): Uint8Array {
  const flags = FLAG_PEEK | FLAG_WITH_META | FLAG_VERSION | (withValue ? 0 : FLAG_NO_VALUE);
  return requestFrame({ id: 0, opcode: OP_GET, flags, key, level, version: BigInt(number) });
}

/** What an answer to that says; nothing when it says nothing of the key. */
export function saidBy(id: string, response: ResponseReader): Said | undefined {
  const found = response.status === STATUS.OK;
  if (!found && response.status !== STATUS.NOT_FOUND) return undefined;
  const version = response.version();
  return {
    id,
    version,
    tombstone: !found && version !== undefined,
    forgotten: response.cursor() ?? 0n,
    encoding: response.encoding,
    ttlMs: response.ttlMs(),
    value: response.bytes.slice(response.bodyAt, response.bodyEnd),
  };
}

/** The merge that brings somebody what `said` has. */
export function repairOf(key: Uint8Array, said: Said, nowMs: number): Uint8Array {
  const version = said.version ?? 0n;
  const base = { id: 0, opcode: OP_MERGE, key, version };
  if (said.tombstone) {
    const expiryMs = nowMs + TOMBSTONE_MS;
    const flags = FLAG_VERSION | FLAG_EXPIRY | FLAG_TOMBSTONE;
    return requestFrame({ ...base, flags, expiryMs });
  }
  const expiryMs = said.ttlMs === undefined ? 0 : nowMs + said.ttlMs;
  const flags = FLAG_VERSION | (expiryMs === 0 ? 0 : FLAG_EXPIRY);
  const { encoding, value } = said;
  return requestFrame({ ...base, flags, expiryMs, encoding, value });
}

/** Whether who was told that has it now, or has something newer. */
export function isMerged(response: ResponseReader | undefined): boolean {
  return response?.status === STATUS.OK || response?.status === STATUS.EXISTS;
}

/** What makes a node let go of a version of a key without saying that it was deleted. */
export function purgeOf(key: Uint8Array, version: bigint): Uint8Array {
  return requestFrame({ id: 0, opcode: OP_DELETE, flags: FLAG_PEEK | FLAG_VERSION, key, version });
}
