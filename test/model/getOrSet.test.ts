/**
 * The rules of `getOrSet`, under random callers, batches, skips, dates, errors, timeouts, aborts,
 * closes, writes and invalidations. `support/loads/` checks each rule by the name that it has here.
 */
import { expect, onTestFinished, test } from 'vitest';
import { type Random, seededRandom } from '../../src/base/random.js';
import type { ClientEvent } from '../../src/client/index.js';
import { attachCache, createCache } from '../../src/embedded/index.js';
import { requestFrame } from '../../src/protocol/request.js';
import { getRequest } from '../../src/protocol/requestBuilders.js';
import { STATUS } from '../../src/protocol/status.js';
import { decodeValue } from '../../src/protocol/value.js';
import { effort, replayLine, seed } from '../support/seed.js';
import { bySet } from '../support/sets.js';
import { Network } from './support/loads/network.js';
import { type Cache, PADDING, Run, type System } from './support/loads/run.js';

const FILE = 'test/model/getOrSet.test.ts';
const RUNS = Math.ceil(bySet({ ci: 90, nightly: 3000 }) * effort);
const STEPS = 40;

const RULES = [
  'no replaced value is served',
  'no value is served after its time',
  'a skipped value is private',
  'only a loader or its caller fails a call',
  'hardTimeout bounds the call',
  'only a hardTimeout causes a timeout',
  'one loader runs at a time',
  'no loader waits for its own batch',
  'a load is stored',
  'no lease is left behind',
  'a fresh value is a hit',
  'a stale value is refreshed',
  'a conditional write sees what a read does',
];
const CLIENT_RULES = [
  'a hit is one request',
  'close lets a load finish',
  'drainMs bounds close',
  'every protocol reads the same',
  'a tag ends, but after its entries',
];

/** Every rule must hold, and must have applied. */
async function expectRules(system: System, random: Random, rules: readonly string[]) {
  // Attaching a thread costs more than a run.
  const runs = system.hasClients ? RUNS : RUNS / 3;
  const checked = new Map<string, number>();
  const unchecked = (): string[] => rules.filter((rule) => !checked.has(rule));
  for (let n = 0; n < runs || (n < 10 * runs && unchecked().length > 0); n++) {
    const run = new Run(system, random, `run-${n}`, checked);
    await run.run(STEPS);
    expect(run.history.violations.slice(0, 1), replayLine(FILE)).toEqual([]);
  }
  expect(unchecked(), replayLine(FILE)).toEqual([]);
}

test('getOrSet keeps its rules among several clients', async () => {
  const random = seededRandom(seed);
  const network = new Network(random);
  const failures: unknown[] = [];
  const onEvent = (event: ClientEvent): void => {
    if (event.type === 'storeFailed' && event.error.code !== 'CLOSED') failures.push(event.error);
  };
  const limits = { maxInFlightBytes: PADDING.length, maxQueuedBytes: 4 * PADDING.length };
  const open = (): Cache => network.connect({ ...limits, onEvent }) as Cache;
  const session = network.node.session();
  const getPlain = async (key: string): Promise<unknown> => {
    network.node.pipeline.submit(session, requestFrame(getRequest(key, false)));
    await network.settle();
    const [{ status, body, encoding } = expect.unreachable()] = session.responses.splice(0);
    expect([STATUS.OK, STATUS.NOT_FOUND]).toContain(status);
    return status === STATUS.OK ? decodeValue(body, 0, body.length, encoding) : undefined;
  };
  const system = { network, hasClients: true, open, getPlain };
  await expectRules(system, random, [...RULES, ...CLIENT_RULES]);
  expect([...failures, ...network.node.failures], replayLine(FILE)).toEqual([]);
});

test('getOrSet keeps its rules among the threads of an in-process cache', async () => {
  const random = seededRandom(seed);
  const network = new Network(random);
  const runtime = { clock: network.timers, timers: network.timers, random };
  const cache = createCache({ memory: '64mb', maxValue: '64kb', maxThreads: 24 }, runtime);
  onTestFinished(() => cache.close());
  const open = (): Cache => attachCache(cache.handle(), runtime) as Cache;
  await expectRules({ network, hasClients: false, open }, random, RULES);
});
