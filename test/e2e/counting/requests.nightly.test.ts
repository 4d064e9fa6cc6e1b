/**
 * Sends each command through each protocol, at each level, to each of three nodes, and finds
 * exactly those requests in the metrics of the node where they arrived. With two copies of each
 * key, one of the nodes forwards what the other two can answer.
 */
import { beforeAll, expect, it } from 'vitest';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../../../src/base/consistencyLevel.js';
import { COMMANDS } from '../../../src/protocol/commands.js';
import { LEVEL_ALL } from '../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/engine/commandTable.js';
import { callRequest } from '../../support/calls.js';
import { REDIS_CASES } from '../../support/redisCases.js';
import { RespClient } from '../../support/respClient.js';
import { bySet } from '../../support/sets.js';
import { waitFor } from '../../support/waitFor.js';
import { NO_FAULTS } from '../support/cluster.js';
import { RawSocket } from '../support/rawSocket.js';
import { RESP_PORT_FLAGS } from '../support/respPorts.js';
import { keyOf, request, SecretFolder, usersFile } from '../support/security.js';
import { RPC_PORT_FLAGS, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { ExpectedCounts, type Turn, type Workload } from './expectedCounts.js';
import { HTTP, CASES as HTTP_CASES, KEY_ROUTES } from './http.js';
import { REDIS_KEYS, REDIS_PATHS, REDIS_SERVER } from './redis.js';
import { GRPC, THRIFT } from './rpc.js';
import { WEBSOCKET, CASES as WEBSOCKET_CASES } from './webSocket.js';

const ADMIN = keyOf('admin');
const users = usersFile({ admin: ['admin'], guest: ['empty'] }, { empty: [] });
const cluster = TestCluster.shared(
  [
    ...NO_FAULTS,
    ...['--users-file', new SecretFolder().write('users.yaml', users)],
    ...['--cluster-key', 'ab'.repeat(32), '--replicas', '2'],
    ...RPC_PORT_FLAGS,
    ...[...RESP_PORT_FLAGS, '--resp-cross-slot', 'split'],
  ],
  3,
  { token: ADMIN },
);
const { servers } = cluster;

beforeAll(() => cluster.waitUntilReady());

type Counts = Record<string, number>;

/** The sums of a metric's samples by the values of some labels. */
function sumsOf(page: string, metric: string, labels: readonly string[] = []): Counts {
  const sums: Counts = {};
  const patterns = labels.map((label) => new RegExp(`${label}="(.*?)"`));
  for (const [, text = '', value] of page.matchAll(new RegExp(`^${metric}({.*})? (.+)$`, 'gm'))) {
    const name = patterns.map((pattern) => pattern.exec(text)?.[1]).join(' ');
    sums[name] = (sums[name] ?? 0) + Number(value);
  }
  return sums;
}

const scrape = async (server: TestServer, query = ''): Promise<string> =>
  (await request(server, ADMIN, `/metrics${query}`)).text;

const SERIES = ['protocol', 'command', 'database', 'outcome'];
const UNTIMED = ['resp wait', 'resp auth', 'resp hello', 'websocket hello', 'thrift hello'];

function expectCounted(counts: ExpectedCounts, before: string, after: string): void {
  const growthOf = (metric: string, labels?: string[]): Counts => {
    const earlier = sumsOf(before, metric, labels);
    const entries = Object.entries(sumsOf(after, metric, labels));
    const grown = entries.map(([name, sum]) => [name, sum - (earlier[name] ?? 0)] as const);
    return Object.fromEntries(grown.filter(([, growth]) => growth !== 0));
  };
  expect(growthOf('orlop_requests_total', SERIES)).toEqual(counts.requests);
  const lookups = ['hits', 'misses'].map((name) => growthOf(`orlop_${name}_total`)[''] ?? 0);
  if (counts.hasExactLookups) expect(lookups).toEqual([counts.hits, counts.misses]);
  // A request that fails before it runs need not be timed, and neither is a wait or a login.
  const timed = growthOf('orlop_request_duration_seconds_count', ['protocol', 'command']);
  const bounds = new Map<string, { least: number; most: number }>();
  for (const [series, count] of Object.entries(counts.requests)) {
    const name = series.split(' ', 2).join(' ');
    const { least = 0, most = 0 } = bounds.get(name) ?? {};
    const mustBeTimed = /(hit|miss|ok)$/.test(series) && !UNTIMED.includes(name);
    bounds.set(name, { least: mustBeTimed ? least + count : least, most: most + count });
  }
  const wrong = [...bounds].filter(([name, { least, most }]) => {
    const count = timed[name] ?? 0;
    return count < least || count > most;
  });
  expect(wrong).toEqual([]);
}

/** Stores the keys on both of their owners. A write is repeated until it has succeeded. */
async function prepare(commands: readonly (readonly string[])[], database: number): Promise<void> {
  const socket = await RawSocket.connect(cluster.at(0).url, ADMIN);
  const requests = commands.map((words, id) => {
    return { ...callRequest(id, [['del', words[1] as string], words]), level: LEVEL_ALL, database };
  });
  const pending = new Map(requests.entries());
  await waitFor(async () => {
    for (const ids = [...pending.values()]; ids.length > 0; ) {
      const window = ids.splice(0, 512);
      socket.send(...window);
      for (const { id, status } of await socket.take(window.length))
        if (status === 0) pending.delete(id);
    }
    expect(pending.size).toBe(0);
  });
  await socket.close();
}

/** Redis commands name no level, and so have the default. */
async function setDefaultLevel({ respPort }: TestServer, level: ConsistencyLevel): Promise<void> {
  const client = await RespClient.connect(respPort);
  await client.call('AUTH', ADMIN);
  const setLevel = () => client.call('CONFIG', 'SET', 'consistency', level);
  await waitFor(async () => expect(await setLevel()).toBe('OK'));
  await client.close();
}

type Round = Pick<Turn, 'token' | 'level' | 'database'>;

const WORKLOADS = [WEBSOCKET, HTTP, GRPC, THRIFT, REDIS_KEYS];

/**
 * Every node gets `WORKLOADS`, and one node each of the `paths`, all concurrently. The server
 * commands come last, because FLUSHALL is among them.
 */
async function expectRoundCounted(round: Round, paths: readonly Workload[] = []): Promise<void> {
  let turns = 0;
  const turnOf = (workload: Workload, server: TestServer): [Workload, Turn] => {
    const prefix = `${round.level}.${turns++}:`;
    return [workload, { ...round, server, prefix, counts: new ExpectedCounts(workload.protocol) }];
  };
  const onAllNodes = (workload: Workload) => servers.map((server) => turnOf(workload, server));
  const phases = [
    [...WORKLOADS.flatMap(onAllNodes), ...paths.map((it, n) => turnOf(it, cluster.at(n % 3)))],
    onAllNodes(REDIS_SERVER),
  ];
  const setup = phases.flat().flatMap(([workload, { prefix }]) => workload.setup(prefix));
  if (round.token === ADMIN) await prepare(setup, round.database);
  await Promise.all(servers.map((server) => setDefaultLevel(server, round.level)));
  const before = await Promise.all(servers.map((server) => scrape(server)));
  for (const phase of phases) await Promise.all(phase.map(([it, turn]) => it.send(turn)));
  const after = await Promise.all(servers.map((server) => scrape(server)));
  for (const [n, server] of servers.entries()) {
    const own = phases.flat().filter(([, turn]) => turn.server === server);
    expectCounted(
      ExpectedCounts.sum(own.map(([, { counts }]) => counts)),
      `${before[n]}`,
      `${after[n]}`,
    );
  }
}

it('has a case for every command and route; the other tables generate theirs', () => {
  const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort();
  const namesOf = (rows: readonly { name: string }[]) => sorted(rows.map(({ name }) => name));
  expect(sorted(Object.keys(WEBSOCKET_CASES))).toEqual(namesOf(COMMANDS));
  expect(sorted(Object.keys(HTTP_CASES))).toEqual(sorted(KEY_ROUTES.map(({ id }) => id)));
  expect(namesOf(REDIS_CASES)).toEqual(namesOf(KEYSPACE_COMMANDS));
});

it.each(CONSISTENCY_LEVELS)('counts each request at the level %s', (level) => {
  // The paths differ in how a command gets its reply, which the level does not change.
  const somePaths = REDIS_PATHS.filter((_, n) => CONSISTENCY_LEVELS[n % 3] === level);
  const paths = bySet({ ci: somePaths, nightly: REDIS_PATHS });
  const round = { token: ADMIN, level, database: level === 'quorum' ? 5 : 0 };
  return expectRoundCounted(round, paths);
});

it('counts each request of a user without permissions', () =>
  expectRoundCounted({ token: keyOf('guest'), level: 'one', database: 2 }));

it('has the sum of all nodes in the metrics of the cluster', async () => {
  const requestsIn = (page: string): Counts => sumsOf(page, 'orlop_requests_total', SERIES);
  const pages = await Promise.all(servers.map((server) => scrape(server)));
  const ofCluster = async () => requestsIn(await scrape(cluster.at(1), '?scope=cluster'));
  await expect.poll(ofCluster).toEqual(requestsIn(pages.join('\n')));
});
