import { expect, test } from 'vitest';
import { jsonKeyOfSample } from '../../../src/pipeline/monitoring/sampledKey.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { NAMESPACE_STRONG } from '../../../src/protocol/wire.js';
import { PEER } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';

function create(harness = new PipelineHarness()) {
  const { timers, pipeline } = harness;
  const { hotKeys } = harness.recorder;
  const client = harness.session();
  client.deliver = () => false;
  const send = (frame: Uint8Array, times: number, session = client): void => {
    for (let n = 0; n < times; n++) {
      pipeline.submit(session, frame);
      pipeline.flush();
    }
  };
  const rateOf = (key: string, field: 'perSecond' | 'writesPerSecond' = 'perSecond'): number =>
    hotKeys.rates().reduce((sum, it) => sum + (it.key === key ? it[field] : 0), 0);
  return { timers, hotKeys, send, rateOf };
}

test('estimates rates, whatever the batching and among many cold keys @nightly', () => {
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

test('finds the hot key of a client that sends a few large frames, beside a busy one', () => {
  const { timers, send, rateOf } = create();
  const requests = Array.from({ length: 1000 }, (_, n) => get(n, n % 4 ? `cold${n}` : 'hot'));
  for (let second = 0; second < 20; second++) {
    send(frameOf(...requests), 1);
    send(frameOf(get(0, 'single')), 200);
    timers.advance(1000);
  }
  expect(rateOf('hot') / 250).toBeCloseTo(1, 0.5);
  expect(rateOf('single') / 200).toBeCloseTo(1, 0.5);
});

test('samples few frames under heavy load, without bias towards the start of a second', () => {
  const { timers, hotKeys, rateOf } = create();
  for (let n = 0; n < 10; n++) {
    for (let frame = 0; frame < 200_000; frame++) {
      const weight = hotKeys.weigh(0, timers.monotonicMs());
      if (weight > 0 && hotKeys.picks())
        hotKeys.add({ key: n % 2 === 0 ? 'early' : 'late' }, false, weight);
    }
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

test('ignores peers and malformed frames', () => {
  const harness = new PipelineHarness();
  const { hotKeys, send } = create(harness);
  const frame = frameOf(set(0, 'key', 'value'));
  send(frame, 100, harness.session(PEER));
  for (let length = 0; length < frame.length; length++) send(frame.subarray(0, length), 100);
  send(new Uint8Array(100), 100);
  expect(hotKeys.rates()).toEqual([]);
});

test('tells strong keys and databases apart', () => {
  const { hotKeys, send } = create();
  send(frameOf(get(0, 'key')), 200);
  send(frameOf({ ...get(0, 'key'), namespace: NAMESPACE_STRONG }), 200);
  send(requestFrame({ ...get(0, 'key'), database: 5 }), 200);
  expect(hotKeys.rates().map(jsonKeyOfSample)).toEqual([
    { key: 'key' },
    { key: 'key', strong: true },
    { key: 'key', database: 5 },
  ]);
});

test('a call is a write only if it has a command that writes', async () => {
  const f = await CallFixture.start();
  for (let n = 0; n < 200; n++) f.run(call('hget read field'));
  for (let n = 0; n < 200; n++) f.run(call('hset written field 1'));
  const { rateOf } = create(f);
  expect([rateOf('read') > 0, rateOf('read', 'writesPerSecond')]).toEqual([true, 0]);
  expect(rateOf('written', 'writesPerSecond')).toBeGreaterThan(0);
});

test('keeps only the start of a long key', () => {
  const { hotKeys, send } = create();
  send(frameOf(get(0, 'k'.repeat(60_000))), 50);
  expect(hotKeys.rates().map(({ key }) => jsonKeyOfSample({ key }))).toEqual([
    { key: 'k'.repeat(256), key_truncated: true },
  ]);
});

test('samples fewer requests if each has many keys', () => {
  const { timers, hotKeys } = create();
  let picked = 0;
  for (let ms = 0; ms < 10_000; ms++) {
    const weight = hotKeys.weigh(0, timers.monotonicMs());
    timers.advance(1);
    if (weight === 0 || !hotKeys.picks()) continue;
    picked++;
    for (let n = 0; n < 50; n++) hotKeys.add({ key: `${n}` }, false, weight);
  }
  expect(picked).toBeGreaterThan(10);
  expect(picked).toBeLessThan(100);
});
