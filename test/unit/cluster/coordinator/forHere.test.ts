import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { fieldsIn, isForHere } from '../../../../src/cluster/coordinator/forHere.js';
import { LEVELLED, ledWay } from '../../../../src/cluster/coordinator/ledWay.js';
import { Reach } from '../../../../src/cluster/replication/reach.js';
import type { Configuration, Strategy } from '../../../../src/cluster/topology/configuration.js';
import { ClusterView } from '../../../../src/cluster/topology/view.js';
import { Inquirer } from '../../../../src/pipeline/localClient.js';
import { FLAG_PEEK } from '../../../../src/protocol/wire.js';
import { HandTimers } from '../../../support/handTimers.js';
import { replayLine, seed } from '../../../support/seed.js';
import { concat, encodeRequest, OP, type Request } from '../../../support/wire.js';
import { founding, member } from '../support/clusters.js';

const FILE = 'test/unit/cluster/coordinator/forHere.test.ts';
const KEYS = Array.from({ length: 40 }, (_, n) => `key ${n}`);
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

function clusterOf(strategy: Strategy, divided: boolean): Configuration {
  const base = founding(['a', 'b', 'c'].map((id) => member(id)));
  if (!divided) return { ...base, strategy };
  const ranges = ['', 'key 2', 'key 3', 'key 35'].map((from, id) => ({ id, from: bytesOf(from) }));
  return { ...base, strategy, partitioner: 'range', layout: { ...base.layout, ranges } };
}

function rig(strategy: Strategy, divided: boolean) {
  const view = new ClusterView();
  view.identify('b');
  view.learn(clusterOf(strategy, divided));
  const reach = Reach.create(1);
  const party = new Inquirer(0);
  const parts = { view, reach, clock: new HandTimers() };
  const asked = (frame: Uint8Array): boolean => isForHere(parts, party, frame, true);
  const isWay = (opcode: number, key: string): boolean => {
    const way = ledWay(view, reach, { party, opcode, key: bytesOf(key) });
    return way.kind === 'here' || way.kind === LEVELLED;
  };
  return { view, party, asked, isWay };
}

const READS = [OP.GET, OP.GET, OP.GET, OP.GET, OP.GET, OP.GET];
const OPS = [...READS, OP.SET, OP.DELETE, OP.INCR, OP.TOUCH];

describe.each(['primary-replica', 'chain'] as const)('a frame under %s', (strategy) => {
  test.each([false, true])('goes as it is when each request would (ranges: %s)', (divided) => {
    const { view, asked, isWay } = rig(strategy, divided);
    const random = seededRandom(seed);
    const pick = <T>(some: readonly T[]): T => some[random.below(some.length)] as T;
    const counts = { here: 0, elsewhere: 0 };
    for (let round = 0; round < 2_000; round++) {
      if (round === 200) view.confirm(1);
      if (round === 1_500) view.setAway(['a', 'c']);
      const requests = Array.from({ length: 1 + random.below(3) }, () => [pick(OPS), pick(KEYS)]);
      const frame = concat(
        (requests as [number, string][]).map(([op, key], id) => {
          return encodeRequest({ op, id, key, ...(random.below(2) === 0 ? { ttlMs: 5 } : {}) });
        }),
      );
      const wanted = (requests as [number, string][]).every(([op, key]) => isWay(op, key));
      counts[wanted ? 'here' : 'elsewhere']++;
      if (asked(frame) !== wanted) expect.fail(`${round}: not ${wanted}; ${replayLine(FILE)}`);
    }
    expect(counts.here).toBeGreaterThan(50);
    expect(counts.elsewhere).toBeGreaterThan(50);
  });

  test('is taken apart for what is not plain', () => {
    const { view, asked, isWay } = rig(strategy, false);
    view.confirm(1);
    const key = KEYS.find((one) => isWay(OP.GET, one)) ?? '';
    const good = encodeRequest({ op: OP.GET, key });
    expect([asked(good), asked(concat([good, encodeRequest({ op: OP.PING })]))]).toEqual([
      true,
      true,
    ]);
    for (const wrong of [
      { level: 1 },
      { level: 7 },
      { flags: FLAG_PEEK },
      { keyLength: 0 },
      { keyLength: 200 },
      { size: 1000 },
    ]) {
      expect(asked(encodeRequest({ op: OP.GET, key, ...wrong }))).toBe(false);
    }
  });

  test('of a peer is always taken apart', () => {
    const { view, party, asked, isWay } = rig(strategy, false);
    view.confirm(1);
    const key = KEYS.find((one) => isWay(OP.GET, one)) ?? '';
    party.isPeer = true;
    expect(asked(encodeRequest({ op: OP.GET, key }))).toBe(false);
  });
});

test('fields are counted by their flags', () => {
  expect([0, 1, 3, 0x40, 0x7f].map(fieldsIn)).toEqual([0, 1, 2, 1, 7]);
});

test('no change is for here from the moment in which the clock jumps ahead', () => {
  const { view, party } = rig('multi-master', false);
  const reach = Reach.create(1, undefined, 500);
  const rightMs = 1_750_000_000_000;
  reach.setRightTime(rightMs, 0);
  const change = encodeRequest({ op: OP.SET, key: 'key', value: 'v' });
  const isTaken = (passedMs: number, jumpedMs: number): boolean => {
    const clock = { nowMs: () => rightMs + passedMs + jumpedMs, monotonicMs: () => passedMs };
    return isForHere({ view, reach, clock }, party, change, true);
  };
  expect([isTaken(9000, 0), isTaken(9000, 400), isTaken(9000, 600)]).toEqual([true, true, false]);
});

test('among more nodes than copies, a frame goes as it is when all its keys are held here', () => {
  const view = new ClusterView();
  view.identify('b');
  view.learn(founding([...'abcde'].map((id) => member(id))));
  const parts = { view, reach: Reach.create(1), clock: new HandTimers() };
  const asked = (...requests: Request[]): boolean =>
    isForHere(parts, new Inquirer(0), concat(requests.map(encodeRequest)), false);
  const own = KEYS.filter((key) => view.owns(bytesOf(key)));
  const read = { op: OP.GET, key: own[0] ?? '' };
  expect(own.length).toBeLessThan(KEYS.length);
  for (const op of [OP.GET, OP.SET, OP.DELETE]) {
    expect(KEYS.filter((key) => asked(read, { op, key }, read))).toEqual(own);
  }
  for (const other of [{ op: OP.INCR }, { level: 1 }, { keyLength: 200 }, { size: 0 }]) {
    expect(asked(read, { ...read, ...other })).toBe(false);
  }
});
