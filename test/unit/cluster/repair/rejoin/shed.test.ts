/** A node that was passed over sheds what none of its successors has, over the release core. */
import { expect, test } from 'vitest';
import { systemTimers } from '../../../../../src/base/timers.js';
import type { ShedEnd } from '../../../../../src/cluster/repair/hauling.js';
import { shedOwn } from '../../../../../src/cluster/repair/rejoin/shed.js';
import { FIRST, Side } from '../../../../support/side.js';

/** Node `a`, which led, and its successors: `b`, who leads now, and `c`. */
function three(lacking = '') {
  const [a, b, c] = [new Side(), new Side(), new Side()];
  const shed = (): Promise<ShedEnd> => {
    const parts = {
      timers: systemTimers,
      nowMs: () => a.rig.nowMs,
      askOwn: a.ask,
      isLacking: (id: string) => id === lacking,
      askPeer: (id: string) => (id === 'b' ? b : c).askFromAfar,
    };
    const order = { successorsOf: () => ['b', 'c'], goesOn: () => true };
    return new Promise((done) => shedOwn(parts, { ...order, done }));
  };
  return { a, b, c, shed };
}

test('what nobody else has is outdone by what the leader has', async () => {
  const { a, b, c, shed } = three();
  for (const side of [a, b, c]) side.merge('old', FIRST);
  a.merge('old', FIRST + 5n);
  a.merge('new', FIRST + 6n);
  expect(await shed()).toEqual({ complete: true, shed: 2 });
  expect(a.rig.get('old')).toBe(`old ${FIRST}`);
  expect(a.rig.get('new')).toBeUndefined();
});

test('what one of them has stays, though the leader does not have it yet', async () => {
  const { a, c, shed } = three();
  for (const side of [a, c]) side.merge('acknowledged', FIRST);
  expect(await shed()).toEqual({ complete: true, shed: 0 });
  expect(a.rig.get('acknowledged')).toBe(`acknowledged ${FIRST}`);
});

test('what one of them may have had and lost stays', async () => {
  const { a, shed } = three('b');
  a.merge('acknowledged', FIRST);
  expect(await shed()).toEqual({ complete: true, shed: 0 });
  expect(a.rig.get('acknowledged')).toBe(`acknowledged ${FIRST}`);
});

test('nothing is decided while one of them is silent', async () => {
  const { a, c, shed } = three();
  a.merge('new', FIRST);
  c.isDeaf = () => true;
  expect(await shed()).toEqual({ complete: false, shed: 0 });
  expect(a.held('new')).toBe(FIRST);
});

test('what only this node had, and has expired, gives way to what the leader has', async () => {
  const { a, b, shed } = three();
  b.rig.set('key', 'theirs', { ttlMs: 60_000 });
  a.rig.nowMs += 5;
  a.rig.set('key', 'own', { ttlMs: 10 });
  a.rig.nowMs += 10;
  expect(await shed()).toEqual({ complete: true, shed: 1 });
  expect(a.rig.get('key')).toBe('theirs');
});
