import { expect, test } from 'vitest';
import {
  type QuorumReadRequest,
  readFromOwners,
} from '../../../../src/cluster/requests/quorum/quorumRead.js';
import type { ReplicaAccess } from '../../../../src/cluster/requests/requestContext.js';
import type { ResponseCallback } from '../../../../src/pipeline/sessions/localClient.js';
import { type Response, responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  FLAG_WITH_META,
  OP_GET,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../../../src/protocol/wire.js';
import type { Member } from '../../../../src/topology/topology.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { member } from '../support/clusters.js';

const [OLD, NEW] = [1n, 2n];

function readerOf(response: Omit<Response, 'id' | 'opcode'>): ResponseReader {
  const reader = new ResponseReader();
  reader.reset(responseMessage({ id: 0, opcode: OP_GET, ...response }));
  reader.next();
  return reader;
}

function has(version: bigint): ResponseReader {
  const flags = RESPONSE_VERSION | RESPONSE_HAS_VALUE;
  return readerOf({ status: STATUS.OK, flags, version, body: Buffer.from('v') });
}

/** A miss with the given eviction watermark. */
function evictedUpTo(cursor: bigint): ResponseReader {
  return readerOf({ status: STATUS.NOT_FOUND, flags: RESPONSE_CURSOR, cursor });
}

/** A read of a key owned by `a`, `b` and `c`. The nodes in `down` are unreachable. */
function read(down = '', budgetBytes = 100, catchingUp = '') {
  const timers = new ManualTimers();
  const callbacks = new Map<string, ResponseCallback>();
  const versions: (bigint | undefined)[] = [];
  const owners = ['a', 'b', 'c'].map((id) => member(id));
  const view = {
    self: 'd',
    memberOf: (id: string) => owners.find((owner) => owner.id === id),
    isAlive: (id: string) => !down.includes(id),
    isInSync: () => true,
    countsCopyOf: () => true,
  };
  const forwarder = {
    canReach: () => true,
    request: ({ id }: Member, _: Uint8Array, __: number, callback: ResponseCallback) =>
      callbacks.set(id, callback),
  };
  const isCatchingUp = (id: string): boolean => catchingUp.includes(id);
  const deps = {
    view,
    forwarder,
    timers,
    progress: { countsForQuorum: true, mayBeStale: isCatchingUp },
  };
  const request: QuorumReadRequest = {
    key: Buffer.from('key'),
    flags: FLAG_WITH_META,
    groups: [owners],
    level: 'quorum',
    reservation: { tryReserve: (bytes) => bytes <= budgetBytes },
    skipsRepair: true,
  };
  readFromOwners(deps as unknown as ReplicaAccess, request, 5_000, (response) => {
    const reader = new ResponseReader();
    reader.reset(response as Uint8Array);
    reader.next();
    versions.push(reader.version());
  });
  const respond = (id: string, response: ResponseReader | undefined): void =>
    callbacks.get(id)?.(response);
  return { timers, versions, hear: respond };
}

test('waits for all owners if one may have evicted a newer version', () => {
  const { versions, hear: respond } = read();
  respond('b', evictedUpTo(NEW));
  respond('c', has(OLD));
  expect(versions).toEqual([]);
  respond('a', has(NEW));
  expect(versions).toEqual([NEW]);
});

test('does not wait for an owner that is down, or slow for too long', () => {
  const { timers, versions, hear: respond } = read();
  respond('b', evictedUpTo(NEW));
  respond('c', has(OLD));
  timers.advance(1_000);
  expect(versions).toEqual([OLD]);
  respond('a', has(NEW));
  expect(versions).toEqual([OLD]);
  const other = read('a');
  other.hear('b', evictedUpTo(NEW));
  other.hear('c', has(OLD));
  expect(other.versions).toEqual([OLD]);
});

test.each([
  [NEW, undefined],
  [0n, OLD],
])('with a watermark of %i, the copy of an owner that catches up gives %s', (watermark, result) => {
  const { versions, hear: respond } = read('a', 100, 'c');
  respond('b', evictedUpTo(watermark));
  respond('c', has(OLD));
  expect(versions).toEqual([result]);
});

test('a majority suffices if no owner evicted a version as new', () => {
  const { versions, hear: respond } = read();
  respond('b', evictedUpTo(OLD));
  respond('a', has(NEW));
  expect(versions).toEqual([NEW]);
});

test('fails when the values exceed the memory budget', () => {
  const { versions, hear: respond } = read('', 0);
  for (const id of ['a', 'b']) respond(id, has(NEW));
  expect(versions).toEqual([undefined]);
});
