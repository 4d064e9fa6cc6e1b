/** The LRU clock advances while a lane samples. A scenario for this would take too long. */
import { expect, test } from 'vitest';
import { STATUS } from '../support/wire.js';
import { instrumentedCore } from './cores.js';
import { Fixture } from './fixture.js';
import { filler, get, set } from './requests.js';
import { World } from './world.js';

const HOT_KEYS = ['a', 'b', 'c', 'd'];
const ACCESSES_BETWEEN_READS = 200;

test('lru keeps the keys that another lane reads during an eviction', () => {
  const options = { memoryBytes: 310_000, policy: 'lru', lanes: 2 } as const;
  const world = new World(instrumentedCore('release'), options);
  const fixture = new Fixture(world);
  fixture.run(0, ...HOT_KEYS.map((key) => set(key, 'hot')));
  const statuses = new Set<number>();
  let accesses = 0;
  world.onPoint = (lane) => {
    if (lane !== 0 || ++accesses % ACCESSES_BETWEEN_READS !== 0) return;
    for (const { status } of fixture.run(1, ...HOT_KEYS.map(get))) statuses.add(status);
  };
  for (let n = 0; n < 400; n++) fixture.run(0, filler(n));
  expect(fixture.evictions()).toBeGreaterThan(100);
  expect([...statuses]).toEqual([STATUS.OK]);
});
