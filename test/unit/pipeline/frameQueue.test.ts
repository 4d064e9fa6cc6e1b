import { describe, expect, test } from 'vitest';
import { FrameQueue } from '../../../src/pipeline/sessions/frameQueue.js';

describe('FrameQueue', () => {
  const bytes = (length: number): Uint8Array => new Uint8Array(length);

  test('returns frames in order and tracks their bytes', () => {
    const queue = new FrameQueue();
    for (let n = 1; n <= 300; n++) queue.push(bytes(n), n);
    expect([queue.length, queue.bytes]).toEqual([300, (300 * 301) / 2]);
    for (let n = 1; n <= 300; n++) {
      expect([queue.peek()?.arrivalMs, queue.peek()?.bytes.length]).toEqual([n, n]);
      queue.drop();
    }
    expect([queue.length, queue.bytes, queue.peek()]).toEqual([0, 0, undefined]);
  });

  test('unshift works before and after frames were dropped', () => {
    const queue = new FrameQueue();
    queue.push(bytes(1), 1);
    queue.unshift(bytes(2), 0);
    queue.drop();
    queue.unshift(bytes(3), 7);
    expect(queue.peek()?.arrivalMs).toBe(7);
    queue.drop();
    expect(queue.peek()?.arrivalMs).toBe(1);
    queue.clear();
    expect([queue.length, queue.bytes]).toEqual([0, 0]);
  });
});
