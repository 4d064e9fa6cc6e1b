import { describe, expect, test } from 'vitest';
import { FormatError } from '../../../src/base/fields.js';
import { MAX_WATERMARKS, SessionToken } from '../../../src/protocol/sessionToken.js';

const runOf = (n: number): string => n.toString(16).padStart(16, '0');

describe('SessionToken', () => {
  const token = new SessionToken();
  token.record({ id: 'a', run: runOf(1), round: 5, timeMs: 1 });
  token.record({ id: 'b', run: runOf(2), round: 9, timeMs: 1 });
  token.record({ id: 'a', run: runOf(1), round: 4, timeMs: 7 });

  test('keeps the highest round and the latest time per run', () => {
    expect(token.watermarks).toEqual([
      { id: 'b', run: runOf(2), round: 9, timeMs: 1 },
      { id: 'a', run: runOf(1), round: 5, timeMs: 7 },
    ]);
  });

  test('keeps several runs of a node until it is full', () => {
    const other = new SessionToken();
    other.record({ id: 'a', run: runOf(1), round: 50, timeMs: 1 });
    other.record({ id: 'a', run: runOf(2), round: 1, timeMs: 1 });
    expect(other.watermarks.map(({ round }) => round)).toEqual([50, 1]);
    for (let run = 0; run < 100; run++)
      other.record({ id: 'b', run: runOf(run), round: 1, timeMs: 1 });
    expect(other.watermarks.filter(({ id }) => id === 'a')).toEqual([
      { id: 'a', run: runOf(2), round: 1, timeMs: 1 },
    ]);
  });

  test('round-trips and rejects malformed bytes', () => {
    const bytes = token.encode();
    expect(SessionToken.decode(bytes).watermarks).toEqual(token.watermarks);
    for (let end = 0; end < bytes.length; end++) {
      expect(() => SessionToken.decode(bytes.subarray(0, end))).toThrow(FormatError);
    }
    expect(() => SessionToken.decode(Uint8Array.of(...bytes, 0))).toThrow(FormatError);
    expect(() => SessionToken.decode(Uint8Array.of(1, 0, 33, 0))).toThrow(FormatError);
  });

  test('evicts the least recently written node', () => {
    const other = new SessionToken();
    for (let n = 0; n <= MAX_WATERMARKS; n++)
      other.record({ id: `n${n}`, run: runOf(1), round: n, timeMs: 1 });
    expect(other.watermarks.length).toBe(MAX_WATERMARKS);
    expect(other.watermarks[0]?.id).toBe('n1');
  });
});
