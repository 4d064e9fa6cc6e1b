import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { evictions } from '../../bench/lib/evictions.js';
import { POLICIES } from '../../src/config/config.js';
import type { StoreOptions } from '../../src/store/store.js';
import { shrinkStep } from '../../src/store/sweeper.js';
import type { CoreBuild } from '../../src/store/wasm.js';
import { MIB, Rig, START_MS } from '../support/rig.js';
import { checkProperty } from '../support/seed.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { bytesOf, FLAG, OP, type Request, STATUS } from '../support/wire.js';
import { Disk } from './support/disk.js';
import { Oracle } from './support/oracle.js';

const FILE = 'test/model/coreModel.test.ts';

/** A generated request whose version is filled in when it runs. */
interface RequestTemplate {
  request: Request;
  /** Whether to make it conditional on the key's current version or on a wrong one. */
  compare: 'no' | 'right' | 'wrong';
}

/** One frame, sent through one lane after the clock has advanced by `stepMs`. */
interface Step {
  lane: number;
  stepMs: number;
  templates: RequestTemplate[];
  followUp: 'nothing' | 'scan' | 'sweep' | 'shrink' | 'recoverLane' | 'churn';
}

const key = fc.oneof(
  { weight: 8, arbitrary: fc.integer({ min: 0, max: 9 }).map((n) => `key ${n}`) },
  { weight: 1, arbitrary: fc.integer({ min: 0, max: 3 }).map((n) => `${n} ${'k'.repeat(700)}`) },
  { weight: 1, arbitrary: fc.constantFrom('ü', '\u0000', 'a', '鍵'.repeat(20)) },
);

const value = fc.oneof(
  { weight: 6, arbitrary: fc.string({ maxLength: 40 }) },
  { weight: 3, arbitrary: fc.integer({ min: -50, max: 50 }).map(String) },
  { weight: 1, arbitrary: fc.bigInt({ min: 2n ** 63n - 40n, max: 2n ** 63n - 1n }).map(String) },
  {
    weight: 2,
    arbitrary: fc
      .tuple(fc.integer({ min: 0, max: 9000 }), fc.integer({ min: 0, max: 255 }))
      .map(([length, byte]) => new Uint8Array(length).fill(byte)),
  },
);

const modifiers = (...flags: number[]): fc.Arbitrary<number> =>
  fc.subarray(flags).map((chosen) => chosen.reduce((all, flag) => all | flag, 0));

const ttlMs = fc.oneof(
  { weight: 5, arbitrary: fc.integer({ min: 1, max: 60 }) },
  { weight: 1, arbitrary: fc.integer({ min: 1000, max: 10 ** 9 }) },
  { weight: 1, arbitrary: fc.integer({ min: 2 * 10 ** 9, max: 10 ** 12 }) },
);

/** An optional TTL. */
const expiry: fc.Arbitrary<Partial<Request>> = fc.oneof(
  { weight: 3, arbitrary: fc.constant({}) },
  { weight: 2, arbitrary: fc.record({ ttlMs }) },
);

const compare = fc.oneof(
  { weight: 4, arbitrary: fc.constant('no' as const) },
  { weight: 1, arbitrary: fc.constant('right' as const) },
  { weight: 1, arbitrary: fc.constant('wrong' as const) },
);

const NONE = fc.constant(0);

function template(
  op: number,
  more: fc.Arbitrary<Partial<Request>>,
  flags: fc.Arbitrary<number>,
  comparing: fc.Arbitrary<RequestTemplate['compare']> = fc.constant('no'),
): fc.Arbitrary<RequestTemplate> {
  return fc.tuple(key, more, flags, comparing).map(([name, fields, bits, how]) => ({
    request: { op, key: name, ...fields, flags: bits | (fields.flags ?? 0) },
    compare: how,
  }));
}

const withMeta = (flags: fc.Arbitrary<number>) => flags.map((bits) => bits | FLAG.WITH_META);

const anyValue = fc.record({ value, encoding: fc.constantFrom(0, 1, 2, 3, 4, 5) });

const set = fc.oneof(
  template(
    OP.SET,
    fc.tuple(anyValue, expiry).map(([body, when]) => ({ ...body, ...when })),
    withMeta(modifiers(FLAG.RETURN_OLD)),
    compare,
  ),
  template(OP.SET, anyValue, withMeta(modifiers(FLAG.RETURN_OLD, FLAG.KEEP_TTL, FLAG.IF_PRESENT))),
  template(OP.SET, anyValue, withMeta(modifiers(FLAG.RETURN_OLD, FLAG.IF_ABSENT))),
);

const delta = fc.oneof(
  fc.bigInt({ min: -20n, max: 20n }),
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
);

const incr = template(
  OP.INCR,
  fc
    .tuple(fc.option(delta, { nil: undefined }), fc.option(delta, { nil: undefined }), expiry)
    .map(([by, initial, when]) => ({
      ...(by === undefined ? {} : { delta: by }),
      ...(initial === undefined ? {} : { initial }),
      ...when,
    })),
  withMeta(modifiers(FLAG.IF_PRESENT)),
);

/** Versions near the current time. The counter keeps them distinct from those the core issues. */
const merge = template(
  OP.MERGE,
  fc
    .tuple(fc.integer({ min: -30, max: 30 }), fc.integer({ min: 1000, max: 2 ** 22 - 1 }), anyValue)
    .map(([aheadMs, counter, body]) => ({
      ...body,
      version: (BigInt(aheadMs) << 22n) + BigInt(counter),
    })),
  modifiers(FLAG.TOMBSTONE),
);

/** The response to a fill has no TTL, so the oracle could not know how a long one was rounded. */
const shortTtl = fc.record({ ttlMs: fc.integer({ min: 1, max: 60 }) });

const fill = fc.oneof(
  template(OP.FILL, anyValue, NONE, fc.constantFrom('right', 'wrong')),
  template(
    OP.FILL,
    fc.tuple(anyValue, shortTtl).map(([body, when]) => ({ ...body, ...when })),
    NONE,
    fc.constant('right'),
  ),
  template(OP.FILL, fc.constant({}), fc.constant(FLAG.NO_VALUE), fc.constant('right')),
  template(OP.FILL, shortTtl, fc.constant(FLAG.NO_VALUE), fc.constantFrom('right', 'wrong')),
);

const anyTemplate = fc.oneof(
  {
    weight: 60,
    arbitrary: template(OP.GET, fc.constant({}), modifiers(FLAG.WITH_META, FLAG.NO_VALUE)),
  },
  { weight: 80, arbitrary: set },
  {
    weight: 30,
    arbitrary: template(OP.DELETE, fc.constant({}), modifiers(FLAG.RETURN_OLD), compare),
  },
  { weight: 20, arbitrary: template(OP.TOUCH, expiry, withMeta(NONE), compare) },
  { weight: 30, arbitrary: incr },
  { weight: 20, arbitrary: merge },
  { weight: 30, arbitrary: template(OP.LEASE, shortTtl, NONE, compare) },
  { weight: 5, arbitrary: template(OP.LEASE, shortTtl, fc.constant(FLAG.IF_PRESENT), compare) },
  { weight: 30, arbitrary: fill },
  {
    weight: 1,
    arbitrary: fc.constant<RequestTemplate>({ request: { op: OP.CLEAR }, compare: 'no' }),
  },
);

const step: fc.Arbitrary<Step> = fc.record({
  lane: fc.integer({ min: 0, max: 1 }),
  stepMs: fc.oneof(
    { weight: 30, arbitrary: fc.constant(0) },
    { weight: 30, arbitrary: fc.integer({ min: 1, max: 30 }) },
    { weight: 10, arbitrary: fc.integer({ min: -10, max: -1 }) },
    { weight: 3, arbitrary: fc.integer({ min: 10 ** 6, max: 10 ** 10 }) },
  ),
  templates: fc.array(anyTemplate, { minLength: 1, maxLength: 150, size: 'max' }),
  followUp: fc.oneof(
    { weight: 50, arbitrary: fc.constant('nothing' as const) },
    { weight: 27, arbitrary: fc.constantFrom('scan', 'sweep', 'shrink', 'recoverLane') },
    { weight: 40, arbitrary: fc.constant('churn' as const) },
  ),
});

/** A write of a filler key, used to create memory pressure. */
function fillerOf(n: number): { op: number; key: string; value: Uint8Array } {
  return { op: OP.SET, key: `filler ${n}`, value: new Uint8Array((n * 7919) % 1500).fill(n) };
}

const same = (value: Uint8Array | undefined, filler: Request | undefined): boolean =>
  Buffer.compare(value ?? Buffer.of(), bytesOf(filler?.value)) === 0;

class Run {
  readonly oracle = new Oracle();
  readonly rigs: [Rig, Rig];
  /** The number of fills that found their lease. */
  fills = 0;
  readonly #churns: boolean;
  #fill = 0;

  constructor(options: Partial<StoreOptions>, churns: boolean) {
    const rig = new Rig({ ...options, lanes: 2 });
    if (options.tier !== undefined) {
      rig.store.publish(true);
      this.oracle.isLogged = true;
      rig.disk = new Disk(options.tier.minValueBytes, true);
    }
    this.rigs = [rig, rig.onLane(1)];
    this.#churns = churns;
  }

  step(step: Step): void {
    const rig = this.rigs[step.lane] as Rig;
    const nowMs = Math.max(START_MS, this.rigs[0].nowMs + step.stepMs);
    for (const each of this.rigs) each.nowMs = nowMs;
    const requests = step.templates.map((each) => this.#instantiate(each, nowMs));
    const responses = rig.run(requests);
    this.#recordEvictions();
    requests.forEach((request, index) => {
      const response = responses[index];
      if (response === undefined || rig.disk?.retried.has(index) === true) return;
      this.oracle.check(request, response, nowMs);
      if (request.op === OP.FILL && response.status === STATUS.OK) this.fills++;
    });
    this.#followUp(step, rig);
    this.#recordEvictions();
  }

  #instantiate(each: RequestTemplate, nowMs: number): Request {
    const { request } = each;
    if (request.op === OP.MERGE) {
      if (((request.flags ?? 0) & FLAG.TOMBSTONE) !== 0) {
        request.value = '';
        request.encoding = 0;
      }
      const version = (BigInt(nowMs) << 22n) + (request.version ?? 0n);
      const expiryMs = { expiryMs: nowMs + 40 };
      return { ...request, version, ...(version % 3n === 0n ? expiryMs : {}) };
    }
    if (each.compare === 'no') return request;
    const version = this.oracle.versionOf(String(request.key));
    return { ...request, version: each.compare === 'right' ? version : version - 1n };
  }

  #followUp(step: Step, rig: Rig): void {
    if (step.followUp === 'scan') this.#scan(rig);
    if (step.followUp === 'sweep') rig.lane.sweep(rig.nowMs, 1 + (step.templates.length % 20));
    if (step.followUp === 'shrink')
      for (const lane of rig.lane.arenaLanes) shrinkStep(lane, 4 * step.templates.length);
    if (step.followUp === 'recoverLane') {
      this.rigs[0].lane.recoverLane(1, rig.nowMs);
      this.rigs[1] = this.rigs[0].onLane(1);
    }
    if (step.followUp === 'churn' && this.#churns) this.#churn(rig);
  }

  #scan(rig: Rig): void {
    const found = new Set(rig.scan('', 7).filter((name) => !name.startsWith('filler')));
    for (const name of this.oracle.keys(rig.nowMs)) {
      if (!found.delete(name)) this.oracle.forget(name);
    }
    expect([...found]).toEqual([]);
  }

  /** Fills the arena with filler keys. */
  #churn(rig: Rig): void {
    const requests = Array.from({ length: 120 }, () => fillerOf(this.#fill++));
    for (const response of rig.run(requests)) expect(response.status).toBe(0);
    if (rig.disk !== undefined) this.#readOldFillers(rig);
  }

  /** Reads old filler keys: they may be missing, but must never have a wrong value. */
  #readOldFillers(rig: Rig): void {
    const fillers = Array.from({ length: 40 }, (_, n) => fillerOf((n * 31) % this.#fill));
    const reads = fillers.map(({ key }) => ({ op: OP.GET, key }));
    for (const [n, { status, value }] of rig.run(reads).entries()) {
      if (status === STATUS.OK) expect(same(value, fillers[n])).toBe(true);
    }
    const others = Array.from({ length: 12 }, (_, n) => fillerOf((n * 37 + 11) % this.#fill));
    const writes = others.map((each) => ({ ...each, flags: FLAG.RETURN_OLD }));
    for (const [n, { value }] of rig.run(writes).entries()) {
      if (value !== undefined) expect(same(value, others[n])).toBe(true);
    }
  }

  evictions(): number {
    return evictions(this.rigs[0].store);
  }

  #recordEvictions(): void {
    if (this.evictions() > 0) this.oracle.mayMiss = true;
  }
}

const runs = (options: Partial<StoreOptions>, churns: boolean, after: (run: Run) => void) =>
  fc.property(fc.array(step, { minLength: 1, maxLength: 25, size: 'max' }), (steps) => {
    const run = new Run(options, churns);
    for (const each of steps) run.step(each);
    after(run);
  });

const BUILDS = bySet<readonly CoreBuild[]>({ quick: ['release'], nightly: ['debug', 'release'] });
const TIERED_POLICIES = nightlyAfterFirst(POLICIES);

describe.each(BUILDS)('the core against a Map model (%s)', (build) => {
  const seen = { found: 0, lost: 0, blocked: 0, promoted: 0 };

  test.each([1, 3])('loses nothing in %i arenas with enough memory', (arenas) => {
    const memoryBytes = 8 * MIB * arenas;
    const options = { build, arenas, memoryBytes, segmentBytes: 65_536, maxValueBytes: 65_536 };
    let fills = 0;
    const property = runs(options, false, (run) => {
      expect(run.evictions()).toBe(0);
      fills += run.fills;
    });
    checkProperty(FILE, 40, property, () => fills > 10);
  });

  test('matches the model in three tiny arenas', () => {
    const memoryBytes = 3 * 272_000;
    const options = { build, arenas: 3, memoryBytes, segmentBytes: 4096, maxValueBytes: 32_768 };
    let evicted = 0;
    const property = runs(options, true, (run) => {
      evicted += run.evictions();
    });
    checkProperty(FILE, 20, property, () => evicted > 0);
  });

  test.each(
    TIERED_POLICIES.flatMap((policy) => [
      { policy, arenas: 1, memoryBytes: 400_000 },
      { policy, arenas: 3, memoryBytes: 900_000 },
    ]),
  )('matches the model with a disk tier ($policy, $arenas)', (bounds) => {
    const options = {
      build,
      ...bounds,
      segmentBytes: 4096,
      maxValueBytes: 32_768,
      feedBytes: 1 << 20,
      tier: { minValueBytes: 24, stubs: 100 },
    };
    const property = runs(options, true, (run) => {
      const { disk, store } = run.rigs[0];
      seen.found += disk?.found ?? 0;
      seen.lost += disk?.lost ?? 0;
      seen.blocked += disk?.blocked ?? 0;
      seen.promoted += store.stats().tier.promoted;
    });
    // The cases share their inputs, which may lack an event. So the last one draws until all occur.
    const isLast = bounds.policy === TIERED_POLICIES.at(-1) && bounds.arenas === 3;
    checkProperty(FILE, 20, property, () => !isLast || Object.values(seen).every((n) => n > 0));
  });

  test('the tiered runs covered every tier event', () => {
    for (const [event, count] of Object.entries(seen)) {
      expect([event, count > 0]).toEqual([event, true]);
    }
  });

  test.each(
    POLICIES.flatMap((policy, n) => {
      const both = [
        { policy, maxItems: undefined },
        { policy, maxItems: 40 },
      ];
      return bySet({ quick: both.filter((_, at) => at === n % 2), nightly: both });
    }),
  )('matches the model in a tiny arena ($policy, maxItems $maxItems)', (bounds) => {
    const options = {
      build,
      ...bounds,
      memoryBytes: 400_000,
      segmentBytes: 4096,
      maxValueBytes: 32_768,
    };
    let evicted = 0;
    const property = runs(options, true, (run) => {
      evicted += run.evictions();
    });
    checkProperty(FILE, 20, property, () => evicted > 500);
  });
});
