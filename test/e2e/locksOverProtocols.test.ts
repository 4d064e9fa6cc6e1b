/** The locks of REST and gRPC, together with those of the client, on two nodes. */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../src/client/index.js';
import { NO_FAULTS } from './support/cluster.js';
import { GrpcClient, orlopStatusOf } from './support/grpcClient.js';
import { request } from './support/security.js';
import { TestCluster } from './support/testCluster.js';

/** Resolves to the token, `released`, `refused` or the status of an error. */
type Send = (action: string, key: string, fields: object) => Promise<bigint | string>;

const cluster = TestCluster.shared([...NO_FAULTS, '--grpc-port', '0'], 2);
const HOUR = { ttl_ms: 3_600_000 };
let client: Client;
let grpcClient: GrpcClient;

beforeAll(async () => {
  await cluster.waitUntilReady();
  client = connect(cluster.at(0).url, { timeoutMs: 30_000, name: 'native' });
  grpcClient = new GrpcClient(`127.0.0.1:${cluster.at(1).grpcPort}`);
  await (await client.lock('{t}')).release();
});

afterAll(async () => {
  grpcClient?.close();
  await client?.close();
});

const rest: Send = async (action, key, fields) => {
  const headers = { 'content-type': 'application/json' };
  const path = `/v1/strong/locks/${action.toLowerCase()}/${encodeURIComponent(key)}`;
  const init = { method: 'POST', headers, body: JSON.stringify(fields) };
  const { status, text } = await request(cluster.at(0), '', path, init);
  if (status === 200) return BigInt(JSON.parse(text).token);
  return { 204: 'released', 412: 'refused' }[status] ?? JSON.parse(text).code;
};

const grpc: Send = async (action, key, fields) => {
  try {
    const message = { key: Buffer.from(key), ...fields };
    const response: unknown = await grpcClient.call(`Strong/${action}Lock`, message);
    const { applied, token } = response as { applied: boolean; token?: string };
    if (!applied) return 'refused';
    return token === undefined ? 'released' : BigInt(token);
  } catch (error) {
    return `${orlopStatusOf(error)}`;
  }
};

async function listed(key: string) {
  for await (const lock of client.strong.locks()) if (lock.name === key) return lock;
  return undefined;
}

describe.each([
  ['rest', rest, grpc],
  ['grpc', grpc, rest],
])('over %s', (name, send, sendOther) => {
  const owner = `${name}/${randomUUID()}`;

  it('a lock excludes all other owners, and its calls can be repeated anywhere', async () => {
    const key = `{t}${name}/held`;
    const token = await send('Acquire', key, { owner });
    expect(await sendOther('Acquire', key, { owner })).toBe(token);
    expect(await send('Renew', key, { owner, ...HOUR })).toBe(token);
    const lock = await listed(key);
    expect(lock?.token).toBe(token);
    expect(lock?.ttlMs).toBeGreaterThan(15_000);
    await expect(client.lock(key, { wait: 0 })).rejects.toMatchObject({ code: 'LOCK_TIMEOUT' });
    // What others can see of the owner is of no use to them.
    const thief = { owner: lock?.holder };
    expect(await send('Acquire', key, thief)).toBe('refused');
    expect(await send('Renew', key, { ...thief, ...HOUR })).toBe('refused');
    expect(await send('Release', key, thief)).toBe('refused');
    expect(await send('Release', key, { owner })).toBe('released');
    expect(await send('Renew', key, { owner, ...HOUR })).toBe('refused');
    expect(await listed(key)).toBeUndefined();
  });

  it('a waiter keeps its place among those of the client, and a lease ends', async () => {
    const key = `{t}${name}/queued`;
    const first = await client.lock(key);
    const wait = () => send('Acquire', key, { owner, wait: true });
    expect(await wait()).toBe('refused');
    const third = client.lock(key);
    await expect.poll(async () => (await listed(key))?.waiters.length).toBe(2);
    await Promise.all([wait(), first.release()]);
    const token = (await wait()) as bigint;
    expect(token).toBeGreaterThan(first.token);
    await send('Renew', key, { owner, ttl_ms: 1000 });
    expect((await third).token).toBeGreaterThan(token);
    expect(await send('Renew', key, { owner, ...HOUR })).toBe('refused');
  });

  it('bad arguments take no lock', async () => {
    const key = `{t}${name}/bad`;
    const owners = [undefined, 'worker', `${owner}/1`, 'o'.repeat(65), 'é'.repeat(16)];
    const ttls = [0, 999, 86_400_001].map((ttl_ms) => ({ owner, ttl_ms }));
    for (const fields of [...owners.map((bad) => ({ owner: bad })), ...ttls])
      expect(await send('Acquire', key, fields)).toBe('BAD_REQUEST');
    expect(await send('Acquire', '', { owner })).toBe('BAD_REQUEST');
    expect(await send('Renew', key, { owner })).toBe('BAD_REQUEST');
    expect(await listed(key)).toBeUndefined();
  });
});

it('a key that is too long is refused', async () => {
  expect(await grpc('Acquire', 'k'.repeat(70_000), { owner: randomUUID() })).toBe('BAD_REQUEST');
});

it('a wait is not a slow request', async () => {
  const key = '{t}awaited';
  await client.strong.set(key, 'taken');
  const waits = [rest, grpc].map((send) =>
    send('Acquire', key, { owner: randomUUID(), wait: true }),
  );
  expect(await Promise.all(waits)).toEqual(['refused', 'refused']);
  const { text } = await request(cluster.at(0), '', '/v1/diagnostics/slowlog');
  const nodes: { requests: object[] }[] = JSON.parse(text).nodes;
  const slow = nodes.flatMap(({ requests }) => requests);
  expect(slow).not.toContainEqual(expect.objectContaining({ command: 'lock', key }));
});
