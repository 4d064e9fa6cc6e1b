import { expect, test } from 'vitest';
import { SharedPool } from '../../../src/base/sharedPool.js';

test('each user gets most of what is free, and a client without a name gets all of it', () => {
  const pool = new SharedPool(1600);
  const fill = (user: string | null): number => {
    while (pool.hasRoom(user, 1)) pool.add(user, 1);
    return pool.of(user);
  };
  expect([fill('eve'), fill('ann'), fill(null)]).toEqual([1500, 93, 7]);
  pool.add('eve', -1500);
  expect([pool.totalBytes, pool.hasRoom('ann', 1000)]).toEqual([100, true]);
});
