import { expect, test } from 'vitest';
import { startQuorumRead } from '../../../../src/cluster/coordinator/quorumRead.js';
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
import { ManualTimers } from '../../../support/manualTimers.js';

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
function read(down = '', budgetBytes = 100) {
  const timers = new ManualTimers();
  const callbacks = new Map<string, (response: ResponseReader | undefined) => void>();
  const versions: (bigint | undefined)[] = [];
  startQuorumRead({
    key: Buffer.from('key'),
    flags: FLAG_WITH_META,
    owners: [['a', 'b', 'c']],
    level: 'quorum',
    topologyVersion: 1,
    reservation: { tryReserve: (bytes) => bytes <= budgetBytes },
    readRepair: false,
    nowMs: () => timers.nowMs(),
    maxSkewMs: 0,
    timers,
    isReachable: (id) => !down.includes(id),
    send: (id, _, callback) => callbacks.set(id, callback),
    onOutdated: () => {},
    done: (response) => {
      const reader = new ResponseReader();
      reader.reset(response);
      reader.next();
      versions.push(reader.version());
    },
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
