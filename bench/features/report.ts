/** The tables of the benchmark, and its summary. */
import { cpuRow, geometricMean, type Row, rateText, table, usText } from '../lib/report.js';
import type { Feature } from './feature.js';
import type { Figures, RowFigures } from './measure.js';
import type { SetupName } from './setups.js';
import type { SideName } from './sides.js';

export interface Result {
  readonly setup: SetupName;
  readonly feature: Feature;
  readonly figures: RowFigures;
}

const REDIS: readonly SideName[] = ['ioredis', 'node-redis'];
/** The sides that the columns of ratios refer to. */
const RIVALS: readonly SideName[] = [...REDIS, 'etcd', 'lru-cache'];
const WORST_ROWS = 5;
/** The manual shows these rows beside the means. */
const COMMON_ROWS = ['get, small object', 'set, small object', 'getOrSet, hit', 'getOrSet, miss'];
const DEPLOYMENTS: Readonly<Record<string, readonly SetupName[]>> = {
  'one node': ['one'],
  'three nodes': ['three', 'multi-master'],
};

const oursOf = ({ figures }: Result): Figures | undefined => figures.orlop ?? figures.embedded;

/** Orlop's figure divided by the lowest of `sides`. NaN if none of them has the row. */
function ratioOf(result: Result, figure: keyof Figures, sides: readonly SideName[]): number {
  const theirs = sides.flatMap((side) => result.figures[side]?.[figure] ?? []);
  return (oursOf(result)?.[figure] ?? Number.NaN) / (theirs.length && Math.min(...theirs));
}

const ratioText = (ratio: number): string => (Number.isFinite(ratio) ? ratio.toFixed(2) : '–');

const serverRivals = ({ figures }: Result): readonly SideName[] =>
  figures['redis-cluster'] ? ['redis-cluster'] : RIVALS;

/** The results of one setup. */
export function tableOf(results: readonly Result[]): string {
  const sides = [...new Set(results.flatMap(({ figures }) => Object.keys(figures) as SideName[]))];
  const cellOf = (figures: Figures | undefined): string => {
    const { applicationUs = 0, serversUs = 0, aloneUs = 0 } = figures ?? {};
    const cpu = serversUs === 0 ? [applicationUs] : [applicationUs, serversUs];
    return figures ? [...cpu, aloneUs].map(usText).join(' / ') : '';
  };
  const lines = results.map((result) => [
    result.feature.name,
    ratioText(ratioOf(result, 'applicationUs', RIVALS)),
    ratioText(ratioOf(result, 'serversUs', serverRivals(result))),
    ratioText(ratioOf(result, 'aloneUs', RIVALS)),
    ...sides.map((side) => cellOf(result.figures[side])),
  ]);
  return table(['row', 'application', 'servers', 'time', ...sides], lines);
}

/** Describes the ratios of `results`; undefined without any. */
function describe(
  results: readonly Result[],
  figure: keyof Figures,
  sides: readonly SideName[],
): string | undefined {
  const ratios = results
    .map((result) => ({ name: result.feature.name, ratio: ratioOf(result, figure, sides) }))
    .filter(({ ratio }) => Number.isFinite(ratio))
    .sort((a, b) => b.ratio - a.ratio);
  if (ratios.length === 0) return undefined;
  const mean = ratioText(geometricMean(ratios.map(({ ratio }) => ratio)));
  const worst = ratios.slice(0, WORST_ROWS).map(({ name, ratio }) => `${ratioText(ratio)} ${name}`);
  return `geometric mean ${mean} of ${ratios.length} rows\n    worst: ${worst.join('; ')}`;
}

/** The application's CPU time for the row `name`, divided by that for the row `base`. */
function costOver(results: readonly Result[], name: string, base: string): string | undefined {
  const [cost = Number.NaN, baseCost = Number.NaN] = [name, base].map((row) => {
    const result = results.find(({ feature }) => feature.name === row);
    return result && oursOf(result)?.applicationUs;
  });
  return Number.isFinite(cost / baseCost) ? ratioText(cost / baseCost) : undefined;
}

/** Each ratio is Orlop's cost divided by that of the cheapest of its rivals. */
export function summaryOf(results: readonly Result[]): string {
  const of = (...setups: SetupName[]) => results.filter(({ setup }) => setups.includes(setup));
  const plain = (all: Result[]) => all.filter(({ feature }) => feature.group !== 'strong');
  const [one, three, durable] = [of('one'), of('three', 'multi-master'), of('durable')];
  const slowness = durable.map((result) => 1 / ratioOf(result, 'callsPerSecond', ['etcd']));
  const rates = [one, three].map(
    (all) => all.find(({ feature }) => feature.name === 'get, string')?.figures.orlop,
  );
  const [fromOne = Number.NaN, fromThree = Number.NaN] = rates.map((of) => of?.callsPerSecond);
  const lines: [string, string | undefined | false][] = [
    ['application CPU, one node', describe(one, 'applicationUs', REDIS)],
    ['application CPU, three nodes', describe(three, 'applicationUs', REDIS)],
    ['servers CPU without strong keys, one node', describe(plain(one), 'serversUs', REDIS)],
    [
      'the same, three nodes to Redis Cluster',
      describe(plain(three), 'serversUs', ['redis-cluster']),
    ],
    ['time of one caller without strong keys, one node', describe(plain(one), 'aloneUs', REDIS)],
    ['application CPU to BentoCache, one node', describe(one, 'applicationUs', ['BentoCache'])],
    ['the same, three nodes', describe(three, 'applicationUs', ['BentoCache'])],
    ['getOrSet hit to get, one node', costOver(one, 'getOrSet, hit', 'get, small object')],
    ['getOrSet hit to get, three nodes', costOver(three, 'getOrSet, hit', 'get, small object')],
    [
      'getOrSet hit to get, in process',
      costOver(of('process'), 'embedded getOrSet: hit', 'embedded get: small object'),
    ],
    ['time of one caller to etcd', describe(durable, 'aloneUs', ['etcd'])],
    [
      'time per call of 64 callers to etcd',
      slowness.some(Number.isFinite) &&
        durable
          .map(({ feature }, n) => `${ratioText(slowness[n] ?? 0)} ${feature.name}`)
          .join('; '),
    ],
    ['CPU to lru-cache', describe(of('process'), 'applicationUs', ['lru-cache'])],
    [
      'gets from three nodes to those from one',
      Number.isFinite(fromThree / fromOne) &&
        `${ratioText(fromThree / fromOne)} (${rateText(fromThree)} and ${rateText(fromOne)})`,
    ],
  ];
  return lines.flatMap(([name, text]) => (text ? `${name}: ${text}` : [])).join('\n');
}

/** The application's mean CPU time over `results`, with Orlop and with the cheaper Redis client. */
function meanRows(name: string, results: readonly Result[]): Row[] {
  const rowOf = (system: string, server: string, sides: readonly SideName[]): Row => {
    const costs = results.map(({ figures }) =>
      Math.min(...sides.flatMap((side) => figures[side]?.applicationUs ?? [])),
    );
    return { ...cpuRow(system, `application ${name}`, geometricMean(costs) * 1000), server };
  };
  if (results.length === 0) return [];
  return [rowOf('orlop', 'Orlop', ['orlop']), rowOf('redis', REDIS.join(' or '), REDIS)];
}

/** The few rows that are published. Their `cpuUsPerOp` is that of the application. */
export function applicationRows(results: readonly Result[]): Row[] {
  return Object.entries(DEPLOYMENTS).flatMap(([title, setups]) => {
    const compared = results.filter(
      (it) => setups.includes(it.setup) && Number.isFinite(ratioOf(it, 'applicationUs', REDIS)),
    );
    const common = compared.filter(({ feature }) => COMMON_ROWS.includes(feature.name));
    return [
      ...common.flatMap((result) => meanRows(`${title}: ${result.feature.name}`, [result])),
      ...meanRows(`${title}: geometric mean of ${compared.length} rows`, compared),
    ];
  });
}

/** The application's CPU time per call is `driverCpu` divided by `opsPerSecond`. */
export function rowsOf({ setup, feature, figures }: Result): Row[] {
  return Object.entries(figures).map(([system, own]) => ({
    system,
    scenario: `${setup}: ${feature.name}`,
    opsPerSecond: own.callsPerSecond,
    p50Us: own.aloneUs,
    p99Us: null,
    p999Us: null,
    cpuUsPerOp: own.serversUs,
    driverCpu: (own.applicationUs * own.callsPerSecond) / 1e6,
  }));
}
