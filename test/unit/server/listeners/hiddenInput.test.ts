import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { KIB } from '../../../../src/base/sizes.js';
import { HiddenInput } from '../../../../src/server/listeners/uws/hiddenInput.js';
import { seed } from '../../../support/seed.js';

function open() {
  const socket = { readBytes: 1000, nowMs: 0 };
  const clock = { nowMs: () => socket.nowMs, monotonicMs: () => socket.nowMs };
  return { socket, input: new HiddenInput(() => socket.readBytes, clock) };
}

test(`the estimate does not drift, whatever the headers take (seed ${seed})`, () => {
  const random = seededRandom(seed);
  const { socket, input } = open();
  for (let n = 0; n < 50_000; n++) {
    const isPong = n > 25_000 || random.below(10) === 0;
    const bytes = isPong ? 0 : Math.floor(100_000 * random.fraction() ** 20);
    socket.nowMs += 1000;
    socket.readBytes += bytes + 6 + random.below(40) + 29 * Math.floor(bytes / (16 * KIB));
    if (isPong) input.onControlFrame(bytes);
    else input.onMessage(bytes);
  }
  expect(input.bytes).toBe(0);
  socket.readBytes += 1000 * KIB;
  expect(input.bytes).toBeGreaterThan(900 * KIB);
});

test('a flood of pongs between its fragments hides no message', () => {
  const { socket, input } = open();
  for (let n = 0; n < 100_000; n++) {
    socket.readBytes += 6 + 10;
    input.onControlFrame(0);
  }
  expect(input.bytes).toBeGreaterThan(900_000);
});
