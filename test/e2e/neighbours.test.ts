/** The budget of decoding on each protocol, and the shares of pools, on one node with users. */
import { once } from 'node:events';
import { connect as connectSocket } from 'node:net';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../src/client/index.js';
import { openClient } from '../support/openClient.js';
import { plainValue, type RespClient } from '../support/respClient.js';
import { clientOn, types } from '../support/thriftClient.js';
import { GrpcClient, orlopStatusOf } from './support/grpcClient.js';
import { keyOf, SecretFolder, usersFile } from './support/security.js';
import { RPC_PORT_FLAGS, startServer, type TestServer } from './support/server.js';

const folder = new SecretFolder();
let server: TestServer;

beforeAll(async () => {
  const roles = { frugal: [{ allow: ['read', 'write'] }] };
  const users = usersFile({ root: ['admin'], ann: ['writer'], eve: ['frugal'] }, roles);
  const flags = [
    ...[...RPC_PORT_FLAGS, '--resp-port', '0', '--strong-memory', '8mb'],
    ...['--users-file', folder.write('users.yaml', users)],
    ...['--firewall-file', folder.write('firewall.yaml', 'roles: {frugal: {max-work: 1000}}')],
  ];
  server = await startServer({ flags });
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

function http(
  user: string,
  line: string,
  body?: string | Uint8Array<ArrayBuffer>,
): Promise<Response> {
  const [method = '', path] = line.split(' ');
  const headers = { authorization: `Bearer ${keyOf(user)}`, 'content-type': 'application/json' };
  return fetch(`${server.httpUrl}${path}`, { method, headers, ...(body && { body }) });
}

function clientOf(user: string): Client {
  const client = connect(server.url, { token: keyOf(user), timeoutMs: 60_000 });
  onTestFinished(() => client.close({ drainMs: 0 }));
  return client;
}

async function refusals(): Promise<number> {
  const metrics = await (await http('root', 'GET /metrics')).text();
  return Number(/orlop_refusals_total\{rule="work"\} (\d+)/.exec(metrics)?.[1]);
}

const DOCUMENT = JSON.stringify(Array(20_000).fill('abc'));
const data = Buffer.from(DOCUMENT);

async function statusOf(reply: Promise<Response>): Promise<string> {
  const response = await reply;
  const text = await response.text();
  return response.ok ? 'OK' : JSON.parse(text).code;
}

function grpcOf(user: string): GrpcClient {
  const client = new GrpcClient(`127.0.0.1:${server.grpcPort}`, `Bearer ${keyOf(user)}`);
  onTestFinished(() => client.close());
  return client;
}

const json = { data, encoding: 'ENCODING_JSON' };
const outcomeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(() => 'OK', orlopStatusOf);

/** Each stores `DOCUMENT`, and resolves to the name of the status. */
const WRITES: Record<string, (user: string, key: string) => Promise<unknown>> = {
  'HTTP PUT': (user, key) => statusOf(http(user, `PUT /v1/keys/${key}`, DOCUMENT)),
  'HTTP batch': (user, key) => {
    const item = `{"key":"${key}","value":{"encoding":"json","data":${DOCUMENT}}}`;
    return statusOf(http(user, 'POST /v1/batch/set', `{"items":[${item}]}`));
  },
  'HTTP strong transaction': (user, key) => {
    const body = `{"on_success":[{"op":"set","key":"${key}","value":${DOCUMENT}}]}`;
    return statusOf(http(user, 'POST /v1/strong/txn', body));
  },
  gRPC: (user, key) =>
    outcomeOf(grpcOf(user).call('Cache/Set', { key: Buffer.from(key), value: json })),
  'gRPC strong transaction': (user, key) => {
    const request = { on_success: [{ set: { key: Buffer.from(key), value: json } }] };
    return outcomeOf(grpcOf(user).call('Strong/Transact', request));
  },
  'gRPC pipeline': async (user, name) => {
    const [pipeline, key] = [grpcOf(user).pipeline(), Buffer.from(name)];
    pipeline.on('error', () => {});
    pipeline.write({ set: { key, value: json } });
    pipeline.end();
    return outcomeOf(once(pipeline, 'data'));
  },
  Thrift: async (user, key) => {
    const socket = connectSocket(server.thriftPort, '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    const client = clientOn(socket, 'compact');
    await client.login(new types.Credentials({ token: keyOf(user) }));
    const value = new types.Value({ data, encoding: types.Encoding.JSON });
    const request = new types.PutRequest({ key: Buffer.from(key), value });
    return client.put(request, types.Consistency.ONE).then(
      () => 'OK',
      (error) => error.status,
    );
  },
};

it.each(Object.entries(WRITES))('%s over the budget changes nothing', async (name, write) => {
  const key = name.replaceAll(' ', '-');
  const path = `/v1/${name.includes('strong') ? 'strong/' : ''}keys/${key}`;
  const before = await refusals();
  expect(await write('eve', key)).toBe('TOO_LARGE');
  expect([await statusOf(http('root', `GET ${path}`)), await refusals()]).toEqual([
    'NOT_FOUND',
    before + 1,
  ]);
  expect(await write('ann', key)).toBe('OK');
  expect(await (await http('root', `GET ${path}`)).text()).toBe(DOCUMENT);
});

it('a JSON reply has a budget, and a transaction that has run is not refused for it', async () => {
  const ann = clientOf('ann');
  await http('ann', 'PUT /v1/keys/document', DOCUMENT);
  await http('ann', 'PUT /v1/strong/keys/document', DOCUMENT);
  await ann.set('packed', JSON.parse(DOCUMENT));
  const outcomes = async (user: string): Promise<unknown[]> => {
    const read = '{"on_success":[{"op":"get","key":"document"}]}';
    const transaction = await (await http(user, 'POST /v1/strong/txn', read)).text();
    return [
      await statusOf(http(user, 'POST /v1/batch/get', '{"items":[{"key":"document"}]}')),
      (await http(user, 'HEAD /v1/keys/packed')).headers.get('content-type'),
      transaction.includes('"base64"'),
    ];
  };
  expect(await outcomes('ann')).toEqual(['OK', 'application/json', false]);
  expect(await outcomes('eve')).toEqual(['TOO_LARGE', 'application/vnd.msgpack', true]);
});

it('a large message reaches each pattern, and costly patterns end their connection', async () => {
  const subscriber = async (user: string, ...patterns: string[]): Promise<RespClient> => {
    const client = await openClient(server.respPort);
    await client.call('AUTH', keyOf(user));
    for (const pattern of patterns) await client.call('PSUBSCRIBE', pattern);
    return client;
  };
  const ann = await subscriber('ann', 'a*', '*a');
  const eve = await subscriber('eve', `*${'a'.repeat(100)}b`);
  const closed = once(eve.socket, 'close');
  const channel = 'a'.repeat(1000);
  await clientOf('ann').publish(channel, DOCUMENT);
  for (const pattern of ['a*', '*a'])
    expect(plainValue(await ann.read())).toEqual(['pmessage', pattern, channel, DOCUMENT]);
  await closed;
});

it('one user cannot fill a strong shard, not even after a restore', async () => {
  const [ann, eve] = [clientOf('ann').strong, clientOf('eve').strong];
  const value = 'x'.repeat(20_000);
  const keys: string[] = [];
  const tryAdd = (): Promise<boolean> => eve.set(`{full}${keys.length}`, value).catch(() => false);
  while (await tryAdd()) keys.push(`{full}${keys.length}`);
  expect(await ann.set('{full}ann', value)).toBe(true);
  await ann.del('{full}ann');
  const backup = new Uint8Array(await (await http('root', 'POST /cache/backup')).arrayBuffer());
  await Promise.all(keys.map((key) => eve.del(key)));
  const restored = await http('root', 'POST /cache/restore', backup);
  expect(await restored.json()).toMatchObject({ refused: 0 });
  await expect(eve.set('{full}more', value)).rejects.toMatchObject({ code: 'NO_SPACE' });
  expect(await ann.set('{full}ann', value)).toBe(true);
});
