import { expect, test } from 'vitest';
import { SharedState } from '../../../src/pipeline/sharedState.js';
import { ConnectionReserve } from '../../../src/server/connectionReserve.js';
import { LIMITS } from '../../support/connectionHarness.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';

/** Two threads. Clients have taken their 112 of 128 sockets, and each quota is 2. */
function setUp() {
  const { timers } = new PipelineHarness();
  const sharedState = SharedState.create(2);
  const limits = { ...LIMITS, maxSockets: 128 };
  const [first, second] = [0, 1].map(
    (lane) =>
      new ConnectionReserve({ sharedState, lane, limits, clock: timers, countRejection() {} }),
  ) as [ConnectionReserve, ConnectionReserve];
  while (first.tryAddClientSocket());
  const accept = (address: string): boolean => {
    const isAdmitted = second.addSocket(() => address);
    if (!isAdmitted) second.removeSocket();
    return isAdmitted;
  };
  return { timers, sharedState, second, accept };
}

test('all threads and ports share one limit on sockets', () => {
  const { sharedState, second, accept } = setUp();
  expect([sharedState.sockets, second.tryAddClientSocket()]).toEqual([112, false]);
  for (let n = 0; n < 20; n++) expect(accept(`10.0.0.${n}`)).toBe(n < 16);
  expect(sharedState.sockets).toBe(128);
});

test('an address gets its quota back when its silent sockets have timed out', () => {
  const { timers, second, accept } = setUp();
  for (let n = 0; n < 8; n++) expect(accept('a')).toBe(true);
  expect(['a', 'a', 'a', 'b'].map(accept)).toEqual([true, true, false, true]);
  timers.advance(20_000);
  second.tick();
  expect(accept('a')).toBe(false);
  timers.advance(5_000);
  second.tick();
  expect(accept('a')).toBe(true);
});
