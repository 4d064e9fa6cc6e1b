/**
 * Differential test of the fast path against the general path. The core ignores a request's
 * consistency level, but a level forces the general path, so two arenas get the same frames, one of
 * them with levels.
 */
import { expect, test } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import { describeBuilds } from '../support/builds.js';
import { ALL_PERMISSIONS, type Rig } from '../support/rig.js';
import { replayLine, seed } from '../support/seed.js';
import { encodeFrame, FLAG, OP, type Request } from '../support/wire.js';

const FILE = 'test/model/coreFastPath.test.ts';
const FRAMES = 600;
const MAX_VALUE_BYTES = 1024;
const KEY_LENGTHS = [3, 15, 16, 17, 32, 33, 255, 256];

/** Overrides that make a request invalid or borderline. */
const FLAWS: readonly Partial<Request>[] = [
  { key: '' },
  { namespace: 1 },
  { reserved: 1 },
  { encoding: 6 },
  { ttlMs: 0 },
  { ttlMs: 2n ** 60n },
  { deadlineMs: 1 },
  { deadlineMs: 2 },
  { value: 'x'.repeat(MAX_VALUE_BYTES) },
  { value: 'x'.repeat(MAX_VALUE_BYTES + 1) },
  { op: OP.DELETE },
];

function randomRequest(random: Random, id: number): Request {
  const key = `${random.below(20)}`.padStart(KEY_LENGTHS[random.below(8)] ?? 0, '.');
  const flaw = FLAWS[random.below(4 * FLAWS.length)];
  const base = { id, key, flags: random.below(2) * FLAG.WITH_META };
  if (random.below(1000) === 0) return { id, op: OP.CLEAR };
  if (random.below(2) === 0) return { ...base, op: OP.GET, ...flaw };
  const value = random.bytes(random.below(200));
  const ttl = random.below(2) === 0 ? { ttlMs: 1 + random.below(30) } : {};
  return { ...base, op: OP.SET, value, encoding: random.below(6), ...ttl, ...flaw };
}

/** The responses to a frame that was queued for 2 ms, in hex. */
function responsesTo(rig: Rig, requests: readonly Request[], permissions: number): string {
  rig.lane.push(1, permissions, rig.nowMs, encodeFrame(requests));
  rig.nowMs += 2;
  return Buffer.concat(rig.drain().map(({ bytes }) => bytes)).toString('hex');
}

describeBuilds('fast-path requests', (open) => {
  test('give the same responses and counters as the general path', () => {
    const random = seededRandom(seed);
    const options = { maxValueBytes: MAX_VALUE_BYTES };
    const [fast, general] = [open(options), open(options)];
    for (let frame = 0; frame < FRAMES; frame++) {
      const requests = Array.from({ length: 1 + random.below(90) }, (_, id) =>
        randomRequest(random, id),
      );
      // No level and the level `one` take the fast path.
      for (const [n, request] of requests.entries()) request.level = n % 2;
      const levelled = requests.map((request) => ({ ...request, level: 2 }));
      const permissions = random.below(10) === 0 ? random.below(ALL_PERMISSIONS) : ALL_PERMISSIONS;
      const expected = responsesTo(general, levelled, permissions);
      expect(responsesTo(fast, requests, permissions), replayLine(FILE)).toBe(expected);
    }
    const { commands, items, itemBytes, expired } = general.store.stats();
    expect(fast.store.stats()).toMatchObject({ commands, items, itemBytes, expired });
    expect(commands.get.ok).toBeGreaterThan(FRAMES);
  });

  test('carry values of every length below 300', () => {
    const rig = open();
    const letters = Buffer.from(seededRandom(seed).bytes(200)).toString('hex');
    const values = Array.from({ length: 300 }, (_, length) => letters.slice(0, length));
    for (const value of values) rig.set(`${value.length}`, value);
    expect(values.map(({ length }) => rig.get(`${length}`))).toEqual(values);
  });

  test('compare every byte of a key, as prefix scans do', () => {
    const rig = open();
    const key = 'k'.repeat(40);
    rig.set(key, 'v');
    for (let length = 1; length <= key.length; length++) {
      expect(rig.scan(key.slice(0, length))).toEqual([key]);
      for (let at = 0; at < length; at++) {
        expect(rig.scan(`${key.slice(0, at)}x${key.slice(at + 1, length)}`)).toEqual([]);
      }
    }
  });
});
