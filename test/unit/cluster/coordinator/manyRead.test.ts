/** Whom a read at `quorum` hears before it answers. */
import { expect, test } from 'vitest';
import { readFromMany } from '../../../../src/cluster/coordinator/manyRead.js';
import { type Response, responseMessage } from '../../../../src/protocol/answer.js';
import { ResponseReader } from '../../../../src/protocol/answerReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  FLAG_WITH_META,
  OP_GET,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
  RESPONSE_VERSION,
} from '../../../../src/protocol/wire.js';
import { HandTimers } from '../../../support/handTimers.js';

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

/** It has nothing, and has let go of such keys up to a version. */
function hasForgotten(cursor: bigint): ResponseReader {
  return readerOf({ status: STATUS.NOT_FOUND, flags: RESPONSE_CURSOR, cursor });
}

/** A read of a key that `a`, `b` and `c` own; those away can't be reached. */
function read(away = '', roomBytes = 100) {
  const timers = new HandTimers();
  const settles = new Map<string, (response: ResponseReader | undefined) => void>();
  const versions: (bigint | undefined)[] = [];
  readFromMany({
    key: Buffer.from('key'),
    flags: FLAG_WITH_META,
    owners: [['a', 'b', 'c']],
    level: 'quorum',
    number: 1,
    allowance: { covers: (bytes) => bytes <= roomBytes },
    repairs: false,
    nowMs: () => timers.nowMs(),
    maxSkewMs: 0,
    timers,
    reaches: (id) => !away.includes(id),
    ask: (id, _, settle) => settles.set(id, settle),
    outdated: () => {},
    done: (response) => {
      const reader = new ResponseReader();
      reader.reset(response);
      reader.next();
      versions.push(reader.version());
    },
  });
  const hear = (id: string, response: ResponseReader | undefined): void =>
    settles.get(id)?.(response);
  return { timers, versions, hear };
}

test('an owner that may have let go of something newer has the others heard, too', () => {
  const { versions, hear } = read();
  hear('b', hasForgotten(NEW));
  hear('c', has(OLD));
  expect(versions).toEqual([]);
  hear('a', has(NEW));
  expect(versions).toEqual([NEW]);
});

test('who is silent for long, or away, is not waited for', () => {
  const { timers, versions, hear } = read();
  hear('b', hasForgotten(NEW));
  hear('c', has(OLD));
  timers.pass(1_000);
  expect(versions).toEqual([OLD]);
  hear('a', has(NEW));
  expect(versions).toEqual([OLD]);
  const other = read('a');
  other.hear('b', hasForgotten(NEW));
  other.hear('c', has(OLD));
  expect(other.versions).toEqual([OLD]);
});

test('a majority is enough where nobody has let go of anything as new', () => {
  const { versions, hear } = read();
  hear('b', hasForgotten(OLD));
  hear('a', has(NEW));
  expect(versions).toEqual([NEW]);
});

test('values for which there is no room are not kept, and the read fails', () => {
  const { versions, hear } = read('', 0);
  for (const id of ['a', 'b']) hear(id, has(NEW));
  expect(versions).toEqual([undefined]);
});
