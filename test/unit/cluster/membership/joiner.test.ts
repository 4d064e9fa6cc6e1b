import { expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { Discovery, REFRESH_INTERVAL_MS } from '../../../../src/cluster/discovery/discovery.js';
import {
  JOIN_INTERVAL_MS,
  Joiner,
  type JoinerDeps,
} from '../../../../src/cluster/membership/joiner.js';
import { ManualTimers } from '../../../support/manualTimers.js';

it('forgets an endpoint that is no longer listed, so a reused address is tried at once', () => {
  const timers = new ManualTimers();
  let listed = ['10.0.0.2:7701'];
  let attempts = 0;
  const request = (...args: unknown[]): void => {
    attempts++;
    (args.at(-1) as (response: undefined) => void)(undefined);
  };
  new Joiner({
    discovery: new Discovery([{ addresses: () => listed }], () => {}, timers),
    memberList: { self: { host: '10.0.0.1', gossipPort: 7701 }, all: () => [], others: () => [] },
    rpc: { request },
    pushPull: { localState: () => new Uint8Array() },
    timers,
    random: seededRandom(1),
    channel: { isOwn: () => false },
  } as unknown as JoinerDeps).start();
  const attemptsInFiveRounds = (): number => {
    attempts = 0;
    timers.advance(5 * JOIN_INTERVAL_MS);
    return attempts;
  };
  timers.advance(60_000);
  expect(attemptsInFiveRounds()).toBeLessThan(2);
  listed = [];
  timers.advance(2 * REFRESH_INTERVAL_MS);
  listed = ['10.0.0.2:7701'];
  timers.advance(REFRESH_INTERVAL_MS);
  expect(attemptsInFiveRounds()).toBe(5);
});
