import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import {
  createSampleBuffer,
  RequestSampleReader,
  RequestSampler,
} from '../../../../src/cluster/rebalance/requestSampler.js';
import { steadySeed } from '../../../support/seed.js';
import { concat, encodeFrame, encodeRequest, OP } from '../../../support/wire.js';

const random = seededRandom(steadySeed);
const text = (key: Uint8Array): string => new TextDecoder().decode(key);
const get = (name: string): Uint8Array => encodeRequest({ op: OP.GET, key: name });

function sums(reader: RequestSampleReader): Record<string, number> {
  const found: Record<string, number> = {};
  for (const { key, weight } of reader.take()) {
    found[text(key)] = (found[text(key)] ?? 0) + weight;
  }
  return found;
}

describe('request sampling', () => {
  test('is unbiased for any number of requests per frame', () => {
    for (const batch of [1, 3, 100]) {
      const buffer = createSampleBuffer(1);
      const [writer, reader] = [
        new RequestSampler(buffer, 0, random),
        new RequestSampleReader(buffer),
      ];
      const total: Record<string, number> = { a: 0, b: 0 };
      const frames = Math.ceil(60_000 / batch);
      for (let n = 0; n < frames; n++) {
        const names = Array.from({ length: batch }, () => (random.below(4) === 0 ? 'b' : 'a'));
        writer.sample(encodeFrame(names.map((key) => ({ op: OP.SET, key, value: 'v', ttlMs: 5 }))));
        if (n % Math.ceil(frames / 200) !== 0) continue;
        for (const [name, weight] of Object.entries(sums(reader))) {
          total[name] = (total[name] ?? 0) + weight;
        }
      }
      expect(Object.keys(total)).toEqual(['a', 'b']);
      const [a = 0, b = 0] = [total.a, total.b];
      expect((a + b) / 60_000).toBeGreaterThan(0.6);
      expect((a + b) / 60_000).toBeLessThan(1.4);
      expect(b / (a + b)).toBeGreaterThan(0.15);
      expect(b / (a + b)).toBeLessThan(0.35);
    }
  });

  test('counts each thread once and weights the newest keys', () => {
    const buffer = createSampleBuffer(2);
    const writers = [0, 1].map((lane) => new RequestSampler(buffer, lane, random));
    const reader = new RequestSampleReader(buffer);
    expect(reader.take()).toEqual([]);
    for (let n = 0; n < 100_000; n++) writers[0]?.sample(get(`old ${n}`));
    const many = concat(Array.from({ length: 8000 }, () => get('new')));
    for (let n = 0; n < 40; n++) writers[0]?.sample(many);
    for (let n = 0; n < 1000; n++) writers[1]?.sample(get('other'));
    const found = sums(reader);
    expect(Object.keys(found).sort()).toEqual(['new', 'other']);
    expect(found.new).toBeGreaterThan(100_000);
    expect(reader.take()).toEqual([]);
  });

  test('truncates long keys and ignores malformed requests', () => {
    const buffer = createSampleBuffer(1);
    const [writer, reader] = [
      new RequestSampler(buffer, 0, random),
      new RequestSampleReader(buffer),
    ];
    const wrong = [
      encodeRequest({ op: OP.GET, key: 'a', keyLength: 9 }),
      encodeRequest({ op: OP.GET, key: 'a', size: 19 }),
      encodeRequest({ op: OP.GET, key: 'a', size: 1000 }),
      encodeRequest({ op: OP.GET, key: '' }),
      encodeRequest({ op: OP.PING }),
      new Uint8Array(3),
    ];
    for (let n = 0; n < 1000; n++) for (const frame of wrong) writer.sample(frame);
    expect(reader.take()).toEqual([]);
    for (let n = 0; n < 1000; n++) writer.sample(get('k'.repeat(300)));
    const keys = new Set(reader.take().map(({ key }) => text(key)));
    expect([...keys]).toEqual(['k'.repeat(60)]);
  });
});
