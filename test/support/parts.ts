/** Builds collections above the largest value, and copies them between rigs in parts. */
import { createHash } from 'node:crypto';
import { expect } from 'vitest';
import {
  decodeReplicaResponse,
  mergeRequest,
} from '../../src/cluster/replication/replicaRequests.js';
import { nextPartCursor, readPartRequest } from '../../src/protocol/parts.js';
import { ResponseReader } from '../../src/protocol/responseReader.js';
import { TYPE_HASH, TYPE_LIST, TYPE_SET } from '../../src/protocol/wire.js';
import { edit } from './edits.js';
import type { Operation } from './elements.js';
import type { Rig } from './rig.js';
import { STATUS } from './wire.js';

function adding(type: number, n: number, bytes: number): Operation {
  const member = Buffer.from(`${n}`.padEnd(bytes, '.'));
  if (type === TYPE_LIST) return { kind: 'pushRight', member };
  if (type === TYPE_HASH) return { kind: 'put', member, value: Buffer.from(`${n}`) };
  return type === TYPE_SET ? { kind: 'put', member } : { kind: 'put', member, score: n % 7 };
}

/** Adds the elements with the numbers from `from` up to `to`. */
export function grow(
  rig: Rig,
  type: number,
  key: string,
  [from, to]: [number, number],
  bytes = 100,
): void {
  for (let first = from; first < to; first += 20) {
    const length = Math.min(20, to - first);
    edit(
      rig,
      type,
      key,
      Array.from({ length }, (_, n) => adding(type, first + n, bytes)),
    );
  }
}

export function responseTo(rig: Rig, request: Uint8Array): ResponseReader {
  const response = new ResponseReader();
  response.reset(rig.send(request)[0]?.bytes ?? new Uint8Array());
  response.next();
  return response;
}

/** Yields the MERGE of each part. */
export function* partsOf(rig: Rig, name: string): Generator<Uint8Array> {
  const key = Buffer.from(name);
  let cursor = 0n;
  do {
    const response = responseTo(rig, readPartRequest(key, cursor));
    const part = decodeReplicaResponse('', response);
    if (part === undefined) throw new Error(`status ${response.status}`);
    cursor = nextPartCursor(response);
    if (response.status === STATUS.OK) yield mergeRequest(key, part, rig.nowMs);
  } while (cursor !== 0n);
}

export function mergeAll(rig: Rig, parts: Iterable<Uint8Array>): void {
  for (const part of parts) expect(responseTo(rig, part).status).toBe(STATUS.OK);
}

/** Identifies a key's elements, version and expiry, for stores with the same largest value. */
export function fingerprintOf(rig: Rig, key: string): string {
  return createHash('sha1')
    .update(Buffer.concat([...partsOf(rig, key)]))
    .digest('hex');
}
