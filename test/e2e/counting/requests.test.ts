/**
 * Sends each command through each protocol, at each level, to each of three nodes, and finds
 * exactly those requests in the metrics of the node where they arrived. With two copies of each
 * key, one of the nodes forwards what the other two can answer.
 */
import { beforeAll, describe, expect, it } from 'vitest';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../../../src/base/consistencyLevel.js';
import { COMMANDS } from '../../../src/protocol/commands.js';
import { LEVEL_ALL } from '../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/datatypes/commandTable.js';
import { callRequest } from '../../support/calls.js';
import { REDIS_CASES } from '../../support/redisCases.js';
import { RespClient } from '../../support/respClient.js';
import { waitFor } from '../../support/waitFor.js';
import { RawSocket } from '../support/rawSocket.js';
import { RESP_PORT_FLAGS } from '../support/respPorts.js';
import { keyOf, request, SecretFolder, usersFile } from '../support/security.js';
import { RPC_PORT_FLAGS, type TestServer } from '../support/server.js';
import { TestCluster } from '../support/testCluster.js';
import { HTTP, CASES as HTTP_CASES, KEY_ROUTES } from './http.js';
import { REDIS_KEYS, REDIS_PATHS, REDIS_SERVER } from './redis.js';
import { GRPC, THRIFT } from './rpc.js';
import { Tally, type Workload } from './tally.js';
import { WEBSOCKET, CASES as WEBSOCKET_CASES } from './webSocket.js';

const ADMIN = keyOf('admin');
const users = usersFile({ admin: ['admin'], guest: ['empty'] }, { empty: [] });
const cluster = TestCluster.shared(
  [
    ...['--users-file', new SecretFolder().write('users.yaml', users)],
    ...['--cluster-key', 'ab'.repeat(32), '--replicas', '2'],
    ...RPC_PORT_FLAGS,
    ...RESP_PORT_FLAGS,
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
  for (const [, text = '', value] of page.matchAll(new RegExp(`^${metric}({.*})? (.+)$`, 'gm'))) {
    const name = labels.map((label) => new RegExp(`${label}="(.*?)"`).exec(text)?.[1]).join(' ');
    sums[name] = (sums[name] ?? 0) + Number(value);
  }
  return sums;
}

const scrape = async (server: TestServer, query = ''): Promise<string> =>
  (await request(server, ADMIN, `/metrics${query}`)).text;

const SERIES = ['protocol', 'command', 'database', 'outcome'];

function expectCounted(tally: Tally, before: string, after: string): void {
  const growthOf = (metric: string, labels?: string[]): Counts => {
    const earlier = sumsOf(before, metric, labels);
    const entries = Object.entries(sumsOf(after, metric, labels));
    const grown = entries.map(([name, sum]) => [name, sum - (earlier[name] ?? 0)] as const);
    return Object.fromEntries(grown.filter(([, growth]) => growth !== 0));
  };
  expect(growthOf('orlop_requests_total', SERIES)).toEqual(tally.requests);
  const lookups = ['hits', 'misses'].map((name) => growthOf(`orlop_${name}_total`)[''] ?? 0);
  if (tally.hasExactLookups) expect(lookups).toEqual([tally.hits, tally.misses]);
  // A request that fails before it runs need not be timed, and neither is one that only waits.
  const timed = growthOf('orlop_request_duration_seconds_count', ['protocol', 'command']);
  for (const name of new Set(Object.keys(tally.requests).map((it) => it.split(' ', 2).join(' ')))) {
    const countOf = (outcomes: RegExp): number =>
      Object.entries(tally.requests)
        .filter(([series]) => series.startsWith(`${name} `) && outcomes.test(series))
        .reduce((sum, [, count]) => sum + count, 0);
    const least = name === 'resp wait' ? 0 : countOf(/(hit|miss|ok)$/);
    expect(timed[name] ?? 0, name).toBeGreaterThanOrEqual(least);
    expect(timed[name] ?? 0, name).toBeLessThanOrEqual(countOf(/(hit|miss|ok|error|refused)$/));
  }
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
      const window = ids.splice(0, 128);
      socket.send(...window);
      for (const { id, status } of await socket.take(window.length))
        if (status === 0) pending.delete(id);
    }
    expect(pending.size).toBe(0);
  });
  await socket.close();
}

interface Round {
  readonly protocol: string;
  readonly workload: Workload;
  readonly level: ConsistencyLevel;
  readonly database: number;
  readonly user?: string;
}

let rounds = 0;

async function expectRoundCounted({ protocol, workload, user = 'admin', ...rest }: Round) {
  rounds++;
  const turns = servers.map((server, n) => {
    const [token, prefix] = [keyOf(user), `${rounds}.${n}:`];
    return { server, token, prefix, tally: new Tally(protocol), ...rest };
  });
  const setup = user === 'admin' ? turns.flatMap(({ prefix }) => workload.setup(prefix)) : [];
  await prepare(setup, rest.database);
  const before = await Promise.all(servers.map((server) => scrape(server)));
  await Promise.all(turns.map((turn) => workload.send(turn)));
  const after = await Promise.all(servers.map((server) => scrape(server)));
  for (const [n, { tally }] of turns.entries()) expectCounted(tally, `${before[n]}`, `${after[n]}`);
}

const WORKLOADS = Object.entries({
  websocket: WEBSOCKET,
  http: HTTP,
  grpc: GRPC,
  thrift: THRIFT,
  resp: REDIS_KEYS,
}).map(([protocol, workload]) => ({ protocol, workload }));

it('has a case for every command and route; the other tables generate theirs', () => {
  const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort();
  const namesOf = (rows: readonly { name: string }[]) => sorted(rows.map(({ name }) => name));
  expect(sorted(Object.keys(WEBSOCKET_CASES))).toEqual(namesOf(COMMANDS));
  expect(sorted(Object.keys(HTTP_CASES))).toEqual(sorted(KEY_ROUTES.map(({ id }) => id)));
  expect(namesOf(REDIS_CASES)).toEqual(namesOf(KEYSPACE_COMMANDS));
});

describe.each(CONSISTENCY_LEVELS)('at the level %s', (level) => {
  const database = level === 'quorum' ? 5 : 0;

  // Redis commands name no level, and so have the default.
  beforeAll(async () => {
    for (const { respPort } of servers) {
      const client = await RespClient.connect(respPort);
      await client.call('AUTH', ADMIN);
      expect(await client.call('CONFIG', 'SET', 'consistency', level)).toBe('OK');
      await client.close();
    }
  });

  it.each(WORKLOADS)('counts each request of $protocol', (round) =>
    expectRoundCounted({ ...round, level, database }),
  );

  it.each(Object.entries(REDIS_PATHS))('counts each Redis command on keys %s', (_, workload) =>
    expectRoundCounted({ protocol: 'resp', workload, level, database }),
  );

  it('counts each other Redis command', () =>
    expectRoundCounted({ protocol: 'resp', workload: REDIS_SERVER, level, database }));
});

it.each([...WORKLOADS, { protocol: 'resp', workload: REDIS_SERVER }])(
  'counts each request of $protocol from a user without permissions',
  (round) => expectRoundCounted({ ...round, level: 'one', database: 2, user: 'guest' }),
);

it('has the sum of all nodes in the metrics of the cluster', async () => {
  const requestsIn = (page: string): Counts => sumsOf(page, 'orlop_requests_total', SERIES);
  const pages = await Promise.all(servers.map((server) => scrape(server)));
  const ofCluster = async () => requestsIn(await scrape(cluster.at(1), '?scope=cluster'));
  await expect.poll(ofCluster).toEqual(requestsIn(pages.join('\n')));
});
