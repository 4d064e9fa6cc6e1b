/** The short version of `npm run faults -- cluster`, and checks that the suite can fail. */
import { describe, expect, test } from 'vitest';
import { seed } from '../../support/seed.js';
import { bySet } from '../../support/sets.js';
import { withTitles } from '../suite.js';
import { History } from './history.js';
import { NoMasterOracle } from './noMaster.js';
import { emptyResults, problemsOf } from './results.js';
import { runScenario, SCENARIOS } from './scenarios/index.js';
import { FencedCounter, problemsOfGrants } from './strong/fencedCounter.js';

/** A nightly scenario has a kind of fault that another one, or the simulator, has too. */
const TITLES = [
  'kill',
  'partition',
  'broken-link',
  'strong',
  'skew @nightly',
  'kill-logged @nightly',
  'kill-all @nightly',
  'deaths @nightly',
  'stop @nightly',
  'short-cut @nightly',
  'join @nightly',
  'join-leave @nightly',
  'rolling @nightly',
  'handover @nightly',
  'handover-diskless @nightly',
  'handover-primary @nightly',
  'handover-chain @nightly',
  'queue @nightly',
  'queue-5 @nightly',
  'transports @nightly',
  'transports-restart @nightly',
  'transports-5 @nightly',
  'info-burst @nightly',
  'many-nodes @nightly',
  'lock @nightly',
  'strong-rolling @nightly',
  'strong-rolling-2 @nightly',
  'strong-replace @nightly',
  'full @nightly',
  'full-tier @nightly',
  'full-regions @nightly',
];

const pauseFactor = bySet({ ci: 6, nightly: 1 });
/** The share of each scenario's short duration that runs. */
const share = bySet({ ci: 0.5, nightly: 1 });

for (const [title, scenario] of withTitles(SCENARIOS, TITLES)) {
  test(`a cluster keeps its guarantees: ${title}`, async () => {
    const seconds = Math.ceil(share * scenario.small);
    const amount = { seed, seconds, idleMachine: false, pauseFactor };
    const results = await runScenario(scenario, amount);
    if (results === undefined) return;
    const again = `npm run faults -- cluster --small --scenario ${scenario.name} --seed ${seed}`;
    expect(results.problems, again).toEqual([]);
  });
}

describe('the oracle', () => {
  const history = (): History => {
    const known = new History('key');
    for (const value of ['1', '2', '3', '4', '5']) known.send(value);
    known.acknowledge(10n, 'quorum');
    known.acknowledge(30n, 'one');
    known.acknowledge(20n, 'quorum');
    known.reject('5', 'BUSY');
    return known;
  };
  const kindOf = (version: bigint, value?: string): string =>
    history().checkFinal({ version, value }).kind;

  test('accepts the newest acknowledged value, or a newer one that was sent', () => {
    expect(kindOf(30n, '2')).toBe('ok');
    expect(kindOf(31n, '4')).toBe('ok');
  });

  test('detects stale, lost and phantom values', () => {
    expect(kindOf(20n, '3')).toBe('stale');
    expect(kindOf(0n)).toBe('lost');
    expect(kindOf(31n, 'x')).toBe('phantom');
    expect(kindOf(31n, '5')).toBe('phantom');
  });

  test('checks quorum reads against writes acknowledged at quorum', () => {
    const minVersion = history().quorumVersion;
    expect(minVersion).toBe(20n);
    expect(history().checkRead({ version: 20n, value: '3' }, minVersion)).toBe('ok');
    expect(history().checkRead({ version: 10n, value: '1' }, minVersion)).toBe('stale');
    expect(history().checkRead({ version: 40n, value: '5' }, minVersion)).toBe('phantom');
  });
});

describe('the oracle of NO_MASTER', () => {
  /** The last fault was at time 0. `broken` has pairs of nodes, the lower one first. */
  function judge(count: number, broken: string[], via: number | undefined, sentMs = 11_000) {
    const oracle = new NoMasterOracle({
      limitMs: 10_000,
      members: () => Array.from({ length: count }, (_, n) => n),
      areLinked: (m, n) => !broken.includes([m, n].sort().join('')),
      changedMs: () => 0,
      explain: async (n) => `${n} waits for a lease`,
    });
    for (const _ of [1, 2]) oracle.judge(via, sentMs, 'NO_MASTER');
    return oracle.takeProblems();
  }

  test('accepts it during a failover, and from a node that is cut off', async () => {
    expect(await judge(3, [], 0, 9_000)).toEqual([]);
    expect(await judge(3, ['01', '02'], 0)).toEqual([]);
    expect(await judge(3, ['01', '02'], undefined)).toEqual([]);
    expect(await judge(2, ['01'], 0)).toEqual([]);
  });

  test("otherwise reports it once, with the node's reason", async () => {
    const problem = [expect.stringContaining('1 waits for a lease')];
    expect(await judge(3, [], 1)).toEqual(problem);
    expect(await judge(3, ['01', '02'], 1)).toEqual(problem);
    expect(await judge(5, ['01'], undefined)).toEqual(problem);
  });
});

describe('the oracle of the lock', () => {
  const first = { token: 5n, fromNs: 10n, untilNs: 20n };

  test('detects holders that overlap, and tokens that do not grow', () => {
    expect(problemsOfGrants([{ token: 6n, fromNs: 21n, untilNs: 30n }, first])).toEqual([]);
    expect(problemsOfGrants([first, { token: 6n, fromNs: 19n, untilNs: 30n }])).toHaveLength(1);
    expect(problemsOfGrants([first, { token: 5n, fromNs: 21n, untilNs: 30n }])).toHaveLength(1);
  });

  test('rejects a write once a later holder has read', () => {
    const counter = new FencedCounter();
    expect([counter.read(5n), counter.read(6n)]).toEqual([0, 0]);
    expect([counter.write(5n, 1), counter.write(6n, 1)]).toEqual([false, true]);
  });
});

test('a run that proves nothing fails, as does an unsupported machine', async () => {
  expect(problemsOf(emptyResults())).toEqual(['no fault fired', 'only 0 writes were acknowledged']);
  const lossy = { ...emptyResults(), acked: 1000, lost: 1, stale: 2, faultsFired: 1 };
  expect(problemsOf(lossy).length).toBe(2);
  const unsupported = {
    name: 'unable',
    small: 1,
    large: 1,
    run: async () => undefined,
    problem: () => 'no network',
  };
  const results = await runScenario(unsupported, { seed, seconds: 1, idleMachine: true });
  expect(results?.failed).toBe(process.env.ORLOP_ALLOW_SKIP === '1' ? undefined : 1);
});
