import { describe, expect, it } from 'vitest';
import { ReplyCounter } from '../../../bench/commands/connection.js';

const REPLIES = [
  '+OK\r\n',
  ':-12\r\n',
  '$0\r\n\r\n',
  '$12\r\n-ERR\r\n$-1\r\n*\r\n',
  '*0\r\n',
  '*2\r\n$1\r\n0\r\n*2\r\n*0\r\n:1\r\n',
];

function countInTwoReads(text: string, cut: number): [number, number] {
  const counter = new ReplyCounter();
  const first = Buffer.from(text.slice(0, cut));
  const firstCount = counter.count(first);
  // A connection reuses its buffer.
  first.fill(0);
  return [firstCount, counter.count(Buffer.from(text.slice(cut)))];
}

describe('the reply counter', () => {
  it('counts a reply with its last byte, wherever the stream is cut', () => {
    const text = REPLIES.join('');
    const ends = REPLIES.map((_, n) => REPLIES.slice(0, n + 1).join('').length);
    for (let cut = 0; cut <= text.length; cut++) {
      const complete = ends.filter((end) => end <= cut).length;
      expect(countInTwoReads(text, cut)).toEqual([complete, REPLIES.length - complete]);
    }
  });

  it.each([
    ['-ERR no\r\n', 'replied ERR no'],
    ['*2\r\n:1\r\n-ERR inside\r\n', 'replied ERR inside'],
    ['*1\r\n$-1\r\n', 'null'],
    ['*-1\r\n', 'null'],
  ])('rejects %j', (text, message) => {
    for (let cut = 0; cut <= text.length; cut++)
      expect(() => countInTwoReads(text, cut)).toThrow(message);
  });
});
