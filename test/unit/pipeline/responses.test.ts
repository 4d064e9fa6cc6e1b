import { expect, test } from 'vitest';
import { acknowledgesWrite, failWrites } from '../../../src/pipeline/stages/responses.js';
import { describeBuilds } from '../../support/builds.js';
import {
  concat,
  decodeResponses,
  encodeFrame,
  FLAG,
  OP,
  type Request,
  STATUS,
} from '../../support/wire.js';

describeBuilds('response messages', (open) => {
  const execute = (requests: readonly Request[]): Uint8Array => {
    const rig = open();
    rig.set('there', 'value');
    const frame = encodeFrame(requests.map((request, id) => ({ ...request, id })));
    return concat(rig.send(frame).map(({ bytes }) => bytes));
  };

  test('acknowledgesWrite is true for successful writes only', () => {
    const acknowledges = (request: Request): boolean =>
      acknowledgesWrite(execute([{ op: OP.PING }, request]));
    expect(acknowledges({ op: OP.GET, key: 'there' })).toBe(false);
    expect(acknowledges({ op: OP.GET, key: 'absent' })).toBe(false);
    expect(acknowledges({ op: OP.SCAN })).toBe(false);
    expect(acknowledges({ op: OP.SET, key: 'a', value: 'b' })).toBe(true);
    expect(acknowledges({ op: OP.DELETE, key: 'there' })).toBe(true);
    expect(acknowledges({ op: OP.TOUCH, key: 'there', ttlMs: 1000 })).toBe(true);
    expect(acknowledges({ op: OP.INCR, key: 'n' })).toBe(true);
    expect(acknowledges({ op: OP.CLEAR })).toBe(true);
    expect(acknowledges({ op: OP.MERGE, key: 'a', value: 'b', version: 5n })).toBe(true);
  });

  test('acknowledgesWrite is true for failed conditions, but not for errors', () => {
    const acknowledges = (request: Request): boolean => acknowledgesWrite(execute([request]));
    expect(acknowledges({ op: OP.SET, key: 'there', value: 'b', flags: FLAG.IF_ABSENT })).toBe(
      true,
    );
    expect(acknowledges({ op: OP.SET, key: 'absent', value: 'b', flags: FLAG.IF_PRESENT })).toBe(
      true,
    );
    expect(acknowledges({ op: OP.SET, key: 'there', value: 'b', version: 7n })).toBe(true);
    expect(acknowledges({ op: OP.DELETE, key: 'absent' })).toBe(true);
    expect(acknowledges({ op: OP.INCR, key: 'there' })).toBe(true);
    expect(acknowledges({ op: OP.SET, key: 'k', value: 'b', level: 9 })).toBe(false);
    expect(acknowledgesWrite(new Uint8Array(0))).toBe(false);
  });

  test('failWrites replaces write outcomes and keeps all other responses', () => {
    const requests: Request[] = [
      { op: OP.GET, key: 'there', flags: FLAG.WITH_META },
      { op: OP.SET, key: 'there', value: 'b', flags: FLAG.RETURN_OLD | FLAG.WITH_META },
      { op: OP.PING, value: 'pong' },
      { op: OP.DELETE, key: 'absent' },
      { op: OP.SET, key: 'k', value: 'b', level: 9 },
      { op: OP.GET, key: 'absent' },
    ];
    const before = decodeResponses(execute(requests));
    const after = decodeResponses(failWrites(execute(requests), 28));
    expect(after.map(({ id, op }) => [id, op])).toEqual(before.map(({ id, op }) => [id, op]));
    const statuses = after.map(({ status }) => status);
    expect(statuses).toEqual([0, 28, 0, 28, STATUS.UNSUPPORTED, STATUS.NOT_FOUND]);
    for (const n of [1, 3]) {
      expect(after[n]).toMatchObject({ flags: 0, encoding: 0, version: undefined });
      expect(after[n]?.body).toHaveLength(0);
    }
    for (const n of [2, 4, 5]) expect(after[n]).toEqual(before[n]);
    expect(after[0]?.value).toEqual(before[0]?.value);
  });
});
