import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { HotKeys } from '../../../src/pipeline/hotKeys.js';
import { jsonKeyOfSample } from '../../../src/pipeline/sampledKey.js';
import { BACKUP, CLIENT, PEER } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { ManualTimers } from '../../support/manualTimers.js';

function create() {
  const timers = new ManualTimers();
  const hotKeys = new HotKeys(timers, seededRandom(1));
  const send = (frame: Uint8Array, times: number, principal = CLIENT): void => {
    for (let n = 0; n < times; n++) hotKeys.sample(principal, frame);
  };
  const rateOf = (key: string, field: 'perSecond' | 'writesPerSecond' = 'perSecond'): number =>
    hotKeys.rates().reduce((sum, it) => sum + (it.key === key ? it[field] : 0), 0);
  return { timers, hotKeys, send, rateOf };
}

test('estimates rates, whatever the batching and among many cold keys', () => {
  const { timers, hotKeys, send, rateOf } = create();
  const single = frameOf(get(0, 'single'));
  const batched = frameOf(get(0, 'a'), get(1, 'a'), get(2, 'a'), set(3, 'b', ''));
  for (let n = 0; n < 5000; n++) {
    send(single, 20);
    send(batched, 40);
    send(frameOf(get(0, `cold${n}`)), 40);
    timers.advance(10);
  }
  expect(rateOf('single') / 2000).toBeCloseTo(1, 0.5);
  expect(rateOf('a') / 12_000).toBeCloseTo(1, 0.5);
  expect(rateOf('b', 'writesPerSecond') / 4000).toBeCloseTo(1, 0.5);
  expect(rateOf('a', 'writesPerSecond')).toBe(0);
  expect(hotKeys.rates().length).toBeLessThanOrEqual(2 * 256);
});

test('samples few frames under heavy load, without bias towards the start of a second', () => {
  const { timers, hotKeys, send, rateOf } = create();
  const early = frameOf(get(0, 'early'));
  const late = frameOf(get(0, 'late'));
  for (let n = 0; n < 10; n++) {
    send(n % 2 === 0 ? early : late, 200_000);
    timers.advance(500);
  }
  expect(rateOf('early') / 200_000).toBeCloseTo(1, 0.5);
  expect(rateOf('late') / 200_000).toBeCloseTo(1, 0.5);
  expect(hotKeys.rates().reduce((sum, { samples }) => sum + samples, 0)).toBeLessThan(2500);
});

test('forgets a key after a minute', () => {
  const { timers, send, rateOf } = create();
  send(frameOf(get(0, 'a')), 1000);
  timers.advance(45_000);
  expect(rateOf('a')).toBeGreaterThan(0);
  timers.advance(15_000);
  expect(rateOf('a')).toBe(0);
});

test('ignores peers, backups, strong keys and malformed frames', () => {
  const { hotKeys, send } = create();
  const frame = frameOf(set(0, 'key', 'value'));
  send(frame, 100, PEER);
  send(frame, 100, BACKUP);
  send(frameOf({ ...get(0, 'key'), namespace: 1 }), 100);
  for (let length = 0; length < frame.length; length++) send(frame.subarray(0, length), 100);
  send(new Uint8Array(100), 100);
  expect(hotKeys.rates()).toEqual([]);
});

test('keeps only the start of a long key', () => {
  const { hotKeys, send } = create();
  send(frameOf(get(0, 'k'.repeat(60_000))), 1);
  expect(hotKeys.rates().map(({ key }) => jsonKeyOfSample(key))).toEqual([
    { key: 'k'.repeat(256), key_truncated: true },
  ]);
});
