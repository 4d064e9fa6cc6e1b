import { describe, expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { routePrimary } from '../../../../src/cluster/requests/routing/cacheRouting.js';
import { isLocalFrame } from '../../../../src/cluster/requests/routing/fastPath.js';
import { RouteTable } from '../../../../src/cluster/requests/routing/routeTable.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { LocalClient } from '../../../../src/pipeline/sessions/localClient.js';
import { FLAG_PEEK, fieldsIn } from '../../../../src/protocol/wire.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import type { Strategy, Topology } from '../../../../src/topology/topology.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { replayLine, seed } from '../../../support/seed.js';
import { concat, encodeRequest, OP, type Request } from '../../../support/wire.js';
import { firstTopology, member, viewIn } from '../support/clusters.js';

const FILE = 'test/unit/cluster/requests/fastPath.test.ts';
const KEYS = Array.from({ length: 40 }, (_, n) => `key ${n}`);
const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);

function clusterOf(strategy: Strategy, hasRanges: boolean): Topology {
  const base = firstTopology(['a', 'b', 'c'].map((id) => member(id)));
  if (!hasRanges) return { ...base, strategy };
  const ranges = ['', 'key 2', 'key 3', 'key 35'].map((from, id) => ({ id, from: bytesOf(from) }));
  return { ...base, strategy, partitioner: 'range', target: { ...base.target, ranges } };
}

function rig(strategy: Strategy, hasRanges: boolean) {
  const view = viewIn(clusterOf(strategy, hasRanges), 'b');
  const progress = ReplicationProgress.create(1);
  const session = new LocalClient(CLIENT);
  const deps = { view, progress, clock: new ManualTimers() };
  const routes = new RouteTable(deps);
  const isFast = (frame: Uint8Array): boolean => isLocalFrame(deps, routes, session, frame);
  const routesLocally = (opcode: number, key: string): boolean => {
    const route = routePrimary(view, progress, {
      session,
      opcode,
      key: bytesOf(key),
      routesToMaster: false,
    });
    return route.kind === 'local' || route.kind === 'localWithLevel';
  };
  return { view, session, isFast, routesLocally };
}

const READS = [OP.GET, OP.GET, OP.GET, OP.GET, OP.GET, OP.GET];
const OPS = [...READS, OP.SET, OP.DELETE, OP.INCR, OP.TOUCH];

describe.each(['primary-replica', 'chain'] as const)('the fast path under %s', (strategy) => {
  test.each([false, true])('agrees with per-request routing (ranges: %s)', (hasRanges) => {
    const { view, isFast, routesLocally } = rig(strategy, hasRanges);
    const random = seededRandom(seed);
    const pick = <T>(some: readonly T[]): T => some[random.below(some.length)] as T;
    const counts = { local: 0, remote: 0 };
    for (let round = 0; round < 2_000; round++) {
      if (round === 200) view.confirm();
      if (round === 1_500) view.setDown(['a', 'c']);
      const requests = Array.from({ length: 1 + random.below(3) }, () => [pick(OPS), pick(KEYS)]);
      const frame = concat(
        (requests as [number, string][]).map(([op, key], id) => {
          return encodeRequest({ op, id, key, ...(random.below(2) === 0 ? { ttlMs: 5 } : {}) });
        }),
      );
      const expected = (requests as [number, string][]).every(([op, key]) =>
        routesLocally(op, key),
      );
      counts[expected ? 'local' : 'remote']++;
      if (isFast(frame) !== expected)
        expect.fail(`round ${round}: expected ${expected}; ${replayLine(FILE)}`);
    }
    expect(counts.local).toBeGreaterThan(50);
    expect(counts.remote).toBeGreaterThan(50);
  });

  test('is not taken for levels, peeks or malformed requests', () => {
    const { view, isFast, routesLocally } = rig(strategy, false);
    view.confirm();
    const key = KEYS.find((candidate) => routesLocally(OP.GET, candidate)) ?? '';
    const good = encodeRequest({ op: OP.GET, key });
    expect([isFast(good), isFast(concat([good, encodeRequest({ op: OP.PING })]))]).toEqual([
      true,
      true,
    ]);
    for (const wrong of [
      { level: 2 },
      { level: 7 },
      { flags: FLAG_PEEK },
      { keyLength: 0 },
      { keyLength: 200 },
      { size: 1000 },
    ]) {
      expect(isFast(encodeRequest({ op: OP.GET, key, ...wrong }))).toBe(false);
    }
  });

  test("is never taken for a peer's frame", () => {
    const { view, session, isFast, routesLocally } = rig(strategy, false);
    view.confirm();
    const key = KEYS.find((candidate) => routesLocally(OP.GET, candidate)) ?? '';
    session.principal = PEER;
    expect(isFast(encodeRequest({ op: OP.GET, key }))).toBe(false);
  });
});

test('fieldsIn counts the fields that the flags announce', () => {
  expect([0, 1, 3, 0x40, 0x7f].map(fieldsIn)).toEqual([0, 1, 2, 1, 7]);
});

test('writes leave the fast path as soon as the clock jumps ahead', () => {
  const { view, session } = rig('multi-master', false);
  const progress = ReplicationProgress.create(1, undefined, 500);
  const clusterMs = 1_750_000_000_000;
  progress.clocks.setClusterTime(clusterMs, 0);
  const routes = new RouteTable({ view, progress });
  const write = encodeRequest({ op: OP.SET, key: 'key', value: 'v' });
  const isFast = (passedMs: number, jumpedMs: number): boolean => {
    const clock = { nowMs: () => clusterMs + passedMs + jumpedMs, monotonicMs: () => passedMs };
    return isLocalFrame({ view, progress, clock }, routes, session, write);
  };
  expect([isFast(9000, 0), isFast(9000, 400), isFast(9000, 600)]).toEqual([true, true, false]);
});

test('with more nodes than replicas, the fast path needs all keys local', () => {
  const view = viewIn(firstTopology([...'abcde'].map((id) => member(id))), 'b');
  const deps = { view, progress: ReplicationProgress.create(1), clock: new ManualTimers() };
  const routes = new RouteTable(deps);
  const isFast = (...requests: Request[]): boolean =>
    isLocalFrame(deps, routes, new LocalClient(CLIENT), concat(requests.map(encodeRequest)));
  const own = KEYS.filter((key) => view.owns(bytesOf(key)));
  const read = { op: OP.GET, key: own[0] ?? '' };
  expect(own.length).toBeLessThan(KEYS.length);
  for (const op of [OP.GET, OP.SET, OP.DELETE]) {
    expect(KEYS.filter((key) => isFast(read, { op, key }, read))).toEqual(own);
  }
  for (const other of [{ op: OP.INCR }, { level: 2 }, { keyLength: 200 }, { size: 0 }]) {
    expect(isFast(read, { ...read, ...other })).toBe(false);
  }
});
