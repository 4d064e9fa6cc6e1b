import { expect, it } from 'vitest';
import { Backlog } from '../../../src/cli/import/backlog.js';

it('keeps each name once, byte for byte, until it is taken', () => {
  const backlog = new Backlog();
  const names = [Buffer.from([0xff, 0]), Buffer.from([0xfe, 0])];
  backlog.add([...names, ...names]);
  expect(backlog.takeAll()).toEqual(names);
  expect([backlog.size, backlog.whyIncomplete]).toEqual([0, undefined]);
  backlog.add(null);
  expect(backlog.whyIncomplete).toMatch(/flushed/);
});

it('stops growing at 64 MiB, and says that it is incomplete', () => {
  const backlog = new Backlog();
  const name = Buffer.alloc(8192);
  for (let count = 0; count < 10_000; count++) backlog.add([name]);
  expect(backlog.isHalfFull).toBe(false);
  for (let count = 0; count < 10_000; count++) {
    name.writeUInt32LE(count);
    backlog.add([name]);
  }
  expect(backlog.isHalfFull).toBe(true);
  expect(backlog.size).toBeLessThan(8192);
  expect(backlog.whyIncomplete).toMatch(/faster/);
});
