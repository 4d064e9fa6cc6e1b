/**
 * The cost of a Redis client with one address. It sends to the plain port of one Orlop node of
 * three, which have three copies of each key, or to a Redis primary with two replicas. The CPU time
 * of all those processes is compared.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { seededRandom } from '../../src/base/random.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { Connection } from '../commands/connection.js';
import {
  createFixtures,
  fixturesOf,
  HUNDRED_STRINGS,
  parseExample,
  TEN_STRINGS,
  VALUE,
} from '../commands/examples.js';
import {
  DEFAULT_SHAPE,
  forEachId,
  loadFixtures,
  type Shape,
  type Target,
  type Workload,
} from '../commands/load.js';
import { deploy, type RunningSetup, SETUPS, type Setup } from '../commands/setups.js';
import {
  COMMON_COMMANDS,
  example,
  largeValues,
  rowExample,
  SCRIPTS,
  script,
  titleOf,
} from '../commands/workloads.js';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { type Defer, withCleanup } from '../lib/cleanup.js';
import { type Compared, CpuComparison, type Side } from '../lib/cpuComparison.js';
import { median, medianRatio, type Row, table, usText } from '../lib/report.js';
import { encodeCommands } from '../lib/respCalls.js';
import { isSelected, type Settings } from '../lib/settings.js';
import { openSteadyLoad } from './steadyLoad.js';

const KEYS = 100_000;
const REQUESTS_PER_SECOND = 2000;
const BUSY_REQUESTS_PER_SECOND = 20_000;
const SET_SHARE = 0.1;
/** Replication that continues after the last reply is part of the cost. */
const DRAIN_MS = 50;
/** At 2,000 requests a second, V8 needs this long to optimize. */
const PACED_WARM_UP_MS = 10_000;
const BUSY_WARM_UP_MS = 4000;
const REST_AFTER_MS = 12_000;
/** The data commands that are not common are many, and get this share of the time. */
const OTHERS_SHARE = 0.1;
const SEED = 1;
/** Their keys may be in different slots. */
const SPLIT_COMMANDS = ['mget', 'mset'];

interface Load extends Pick<Side, 'prepare' | 'run'> {
  /** A time that the last `run` has measured, for a second table. */
  timeUs?(): number;
}

interface Case {
  readonly name: string;
  /** Creates its data and connections. */
  open(target: Target, defer: Defer): Promise<Load>;
  /** The name of its `timeUs`. */
  readonly time?: string;
  readonly timeShare?: number;
  readonly warmUpMs?: number;
  /** The names of the means that it counts in. */
  readonly means?: readonly string[];
}

const COMMON = 'common commands, geometric mean';
const LOCAL_READS = 'common commands with local reads, geometric mean';
const ALL = `all ${KEYSPACE_COMMANDS.length} data commands, geometric mean`;

/** `KEYS` keys in all. Those of one pass get a hash tag only if they need one slot. */
function spread(text: string, isSplit: boolean, create: (shape: Partial<Shape>) => Workload) {
  const fixtures = Math.max(1, fixturesOf(parseExample(text)).length);
  const keys = Math.ceil(KEYS / fixtures);
  const workload = create({ keys, passes: keys });
  return async (target: Target, defer: Defer) => ({
    run: await workload({ ...target, isCluster: fixtures > 1 && !isSplit }, defer),
  });
}

const usesStream = ({ example: text }: { readonly example: string }): boolean =>
  fixturesOf(parseExample(text)).includes('stream');

function dataCommands(commands = KEYSPACE_COMMANDS): Case[] {
  return commands.map(({ name, example: text }) => {
    const isCommon = COMMON_COMMANDS.includes(name);
    return {
      name: `${isCommon ? 'common' : 'other'}: ${titleOf(name)}`,
      open: spread(text, SPLIT_COMMANDS.includes(name), (shape) => rowExample(text, shape)),
      timeShare: isCommon ? 1 : OTHERS_SHARE,
      means: isCommon ? [COMMON, ALL] : [ALL],
    };
  });
}

/** A round deletes all keys once, however long that takes, so that every DEL finds its keys. */
const deleting: Case['open'] = async (deployment, defer) => {
  const target = { ...deployment, isCluster: false };
  const { connections, depth } = DEFAULT_SHAPE;
  const writes = Math.ceil(KEYS / TEN_STRINGS.length / connections / depth);
  let ids = 0;
  const del = (id: number): string[] => ['DEL', ...TEN_STRINGS.map((name) => `${name}:${id}`)];
  const batch = (): Buffer => encodeCommands(Array.from({ length: depth }, () => del(ids++)));
  const callers: (() => Promise<void>)[] = [];
  while (callers.length < connections) {
    const connection = await Connection.open(target.port);
    defer(() => connection.close());
    const batches = Array.from({ length: writes }, batch);
    callers.push(async () => {
      for (const requests of batches) await connection.send(requests, depth);
    });
  }
  return {
    prepare: async () => {
      await forEachId(target, ids, (id) => createFixtures(TEN_STRINGS, id));
      await sleep(DRAIN_MS);
    },
    run: () => Promise.all(callers.map((call) => call())).then(() => ids),
  };
};

const large: Case['open'] = async (target, defer) => ({
  run: await example('GET string', largeValues(60))({ ...target, isCluster: false }, defer),
});

const largeSets: Case['open'] = async (target, defer) => ({
  run: await example('SET string value', largeValues(100))({ ...target, isCluster: false }, defer),
});

const timedSets: Case['open'] = async (target, defer) => {
  const sets = await example('SET string value')(target, defer);
  let micros = 0;
  const run = async (ms: number): Promise<number> => {
    const startMs = performance.now();
    const operations = await sets(ms);
    micros = (1000 * (performance.now() - startMs)) / operations;
    return operations;
  };
  return { run, timeUs: () => micros };
};

/** Loads the keys, and returns a source of GETs and some SETs for them. */
async function everydayRequests(target: Target, defer: Defer): Promise<() => Buffer> {
  await loadFixtures({ ...target, isCluster: false }, defer, ['string'], { keys: KEYS });
  const random = seededRandom(SEED);
  return () => {
    const key = `string:${random.below(KEYS)}`;
    return encodeCommands([random.fraction() < SET_SHARE ? ['SET', key, VALUE] : ['GET', key]]);
  };
}

const busy: Case['open'] = async (target, defer) => {
  const nextRequest = await everydayRequests(target, defer);
  return openSteadyLoad(target.port, BUSY_REQUESTS_PER_SECOND, nextRequest, defer);
};

/** One request at a time, at even intervals. */
const paced: Case['open'] = async (target, defer) => {
  const nextRequest = await everydayRequests(target, defer);
  const connection = await Connection.open(target.port);
  defer(() => connection.close());
  // Timers cannot wait for less than a millisecond.
  const neverNotified = new Int32Array(new SharedArrayBuffer(4));
  const run = async (ms: number): Promise<number> => {
    const startMs = performance.now();
    const requests = Math.ceil((ms * REQUESTS_PER_SECOND) / 1000);
    for (let n = 0; n < requests; n++) {
      const request = nextRequest();
      Atomics.wait(neverNotified, 0, 0, startMs + (n * ms) / requests - performance.now());
      await connection.send(request, 1);
    }
    return requests;
  };
  return { run };
};

/** An operation is a millisecond without requests. The rounds follow one load. */
const resting: Case['open'] = async (target, defer) => {
  await (await paced(target, defer)).run(PACED_WARM_UP_MS);
  await sleep(REST_AFTER_MS);
  return { run: (ms) => sleep(ms, ms) };
};

type Plan = readonly (readonly [Setup, readonly Case[]])[];

const LOCAL_READS_SETUP = { ...SETUPS.forwarding, flags: ['--resp-reads', 'local'] };

export function everydayPlan(): Plan {
  const single = (how: string): Case => ({
    name: `${REQUESTS_PER_SECOND} single requests a second, ${how}`,
    open: paced,
    warmUpMs: PACED_WARM_UP_MS,
  });
  const rest = {
    name: `a millisecond at rest, from ${REST_AFTER_MS / 1000} s after a load`,
    open: resting,
  };
  const busyName = `${BUSY_REQUESTS_PER_SECOND} requests a second from 100 connections`;
  const steady = { name: busyName, open: busy, time: 'p99 latency', warmUpMs: BUSY_WARM_UP_MS };
  const logged = { name: 'pipelined SET, one node with a log', open: timedSets, time: 'time' };
  return [
    [{ ...SETUPS.forwarding, hasLog: true }, [single('with data logs'), steady, rest]],
    [{ ...SETUPS.unsharded, hasLog: true }, [single('with logs, unsharded')]],
    [SETUPS.log, [logged]],
    [LOCAL_READS_SETUP, [single('without logs, with local reads')]],
    [
      SETUPS.forwarding,
      [
        { name: 'pipelined GET of 60 KiB', open: large },
        { name: 'pipelined SET of 100 KiB', open: largeSets },
      ],
    ],
  ];
}

function plan(): Plan {
  const mget = `MGET ${HUNDRED_STRINGS.join(' ')}`;
  const scripts = Object.entries(SCRIPTS).map(([name, [source, args]]) => ({
    name,
    open: spread(args, false, (shape) => script(source, args, shape)),
  }));
  const cases = [
    { name: 'MGET of 100 keys', open: spread(mget, true, (shape) => example(mget, shape)) },
    { name: 'DEL of 10 keys', open: deleting },
    ...scripts,
    ...dataCommands(KEYSPACE_COMMANDS.filter((it) => !usesStream(it))),
  ];
  const withLocalReads = dataCommands()
    .filter(({ means }) => means?.includes(COMMON))
    .map((it) => ({ ...it, name: it.name.replace('common', 'local reads'), means: [LOCAL_READS] }));
  return [
    [SETUPS.forwarding, cases],
    // The streams take two thirds of a node's memory, so they get new nodes.
    // The tombstones of the earlier rows would fill the rest, and a full node evicts keys.
    [SETUPS.forwarding, dataCommands(KEYSPACE_COMMANDS.filter(usesStream))],
    [LOCAL_READS_SETUP, withLocalReads],
  ];
}

interface TimedSide extends Side {
  /** The `timeUs` of each run, the warm-up included. */
  readonly times: number[];
}

async function sideOf({ open }: Case, deployment: RunningSetup, defer: Defer): Promise<TimedSide> {
  const load = await open(deployment, defer);
  const times: number[] = [];
  const run = async (ms: number): Promise<number> => {
    const operations = await load.run(ms);
    times.push(load.timeUs?.() ?? 0);
    return sleep(DRAIN_MS, operations);
  };
  return { ...deployment.binary, pids: deployment.pids, ...load, run, times };
}

/** The median time of each side, and then the ratios to the last. */
function timeCells(sides: readonly TimedSide[], rounds: number): string[] {
  const series = sides.map(({ times }) => times.slice(-rounds));
  const ratios = series.slice(0, -1).map((times) => medianRatio(times, series.at(-1) ?? []));
  return [...series.map((times) => usText(median(times))), ...ratios.map((it) => it.toFixed(2))];
}

export async function benchPlainClient(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const binaries = [ORLOP, ...settings.baseline.map(baselineAt), redis];
  return compareCases('plain-client', plan(), binaries, settings);
}

/** Prints the tables. The ratios are to the last of the `binaries`. */
export async function compareCases(
  bench: string,
  setups: Plan,
  binaries: readonly Binary[],
  settings: Settings,
): Promise<Row[]> {
  const comparison = new CpuComparison(bench, settings);
  const results = new Map<Case, Compared>();
  const times: string[][] = [];
  for (const [setup, cases] of setups) {
    const selected = cases.filter(({ name }) => isSelected(settings, name));
    if (selected.length === 0) continue;
    await withCleanup(async (deferStop) => {
      const deployments: RunningSetup[] = [];
      for (const binary of binaries) deployments.push(await deploy(binary, setup, deferStop));
      for (const it of selected) {
        const ms = settings.measuredMs * (it.timeShare ?? 1);
        await withCleanup(async (defer) => {
          const sides: TimedSide[] = [];
          for (const deployment of deployments) sides.push(await sideOf(it, deployment, defer));
          results.set(it, await comparison.add(it.name, sides, it.warmUpMs ?? 2 * ms, ms));
          if (it.time) times.push([`${it.name}: ${it.time}`, ...timeCells(sides, settings.rounds)]);
        });
      }
    });
  }
  const all = setups.flatMap(([, cases]) => cases);
  for (const mean of new Set(all.flatMap(({ means = [] }) => means))) {
    const parts = all.filter(({ means }) => means?.includes(mean)).map((it) => results.get(it));
    if (parts.every((part) => part !== undefined)) comparison.addMean(mean, binaries, parts);
  }
  settings.print(comparison.toString());
  const names = binaries.map(({ name }) => name);
  const ratios = names.slice(0, -1).map((name) => `${name} ÷ ${names.at(-1)}`);
  if (times.length > 0) settings.print(table(['µs', ...names, ...ratios], times));
  return comparison.rows;
}
