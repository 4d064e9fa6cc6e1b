/** Siblings on three node processes with two copies of each key, through the client and HTTP. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Client, connect } from '../../../src/client/index.js';
import { tempDir } from '../../support/tempDir.js';
import { waitFor } from '../../support/waitFor.js';
import { orlop } from '../support/cli.js';
import { NO_FAULTS } from '../support/cluster.js';
import { TestCluster } from '../support/testCluster.js';

const cluster = TestCluster.shared([...NO_FAULTS, '--replicas', '2']);
let client: Client;

beforeAll(async () => {
  await cluster.waitUntilReady();
  const urls = cluster.servers.map(({ url }) => url);
  client = connect(urls, { level: 'all', timeoutMs: 60_000 });
});

afterAll(() => client?.close());

async function http(
  node: number,
  method: string,
  path: string,
  body?: string,
  type = 'text/plain',
) {
  const headers = { 'orlop-level': 'all', 'content-type': type };
  const init = { method, headers, ...(body !== undefined && { body }) };
  const response = await fetch(`${cluster.at(node).httpUrl}${path}`, init);
  const text = await response.text();
  return { status: response.status, json: text === '' ? undefined : JSON.parse(text) };
}

const valuesOf = async (key: string): Promise<unknown[]> =>
  (await client.getSiblings(key)).values.sort();

it('keeps concurrent writes through all nodes, until a write with the context', async () => {
  const values = Array.from({ length: 24 }, (_, n) => `value ${n}`).sort();
  const writes = values.map((value, n) => http(n % 3, 'PUT', '/v1/siblings/cart', value));
  expect(new Set((await Promise.all(writes)).map(({ status }) => status))).toEqual(new Set([204]));
  const read = await client.getSiblings('cart');
  expect(read.values.sort()).toEqual(values);
  await client.putSibling('cart', { items: 24 }, read.context);
  for (const node of [0, 1, 2]) {
    const { json } = await http(node, 'GET', '/v1/siblings/cart');
    expect(json.siblings).toEqual([{ json: { items: 24 } }]);
  }
});

it('serves each content type over HTTP, and deletes with a context', async () => {
  const path = '/v1/siblings/a%20b';
  expect(await http(0, 'GET', path)).toEqual({ status: 200, json: { context: '', siblings: [] } });
  await http(0, 'PUT', path, 'text');
  await http(0, 'PUT', path, '[1, 2]', 'application/json');
  await http(0, 'PUT', path, 'raw', 'image/png');
  const { context, siblings } = (await http(1, 'GET', path)).json;
  expect(new Set(siblings)).toEqual(
    new Set([{ text: 'text' }, { json: [1, 2] }, { base64: 'cmF3' }]),
  );
  await http(2, 'PUT', `${path}?context=${context}&ttl=1h`, 'one');
  expect(await client.ttl('a b')).toBeLessThanOrEqual(3_600_000);
  const latest = (await client.getSiblings('a b')).context;
  expect((await http(2, 'DELETE', `${path}?context=${latest}`)).status).toBe(204);
  expect(await valuesOf('a b')).toEqual([]);
});

it('refuses bad contexts and keys of the other type at every level', async () => {
  await Promise.all([client.set('plain', 1), client.putSibling('multi', 1, '')]);
  const { context } = await client.getSiblings('multi');
  for (const level of ['one', 'quorum'] as const) {
    const calls = [
      client.get('multi', { level }),
      client.incr('multi', 1, { level }),
      client.getSiblings('plain', { level }),
      client.putSibling('plain', 2, '', { level }),
      client.putSibling('absent', 2, context, { level }),
      client.putSibling('multi', 2, '?', { level }),
    ];
    const codes = await Promise.all(calls.map((call) => call.catch(({ code }) => code)));
    expect(codes).toEqual([...Array(4).fill('WRONG_TYPE'), 'BAD_CONTEXT', 'BAD_CONTEXT']);
    expect(await client.has('multi', { level })).toBe(true);
  }
  const replies = await Promise.all([
    http(0, 'GET', '/v1/keys/multi'),
    http(0, 'GET', '/v1/siblings/plain'),
    http(0, 'PUT', '/v1/siblings/multi?context=AAAA', 'v'),
    http(0, 'PUT', '/v1/siblings/multi?context=!', 'v'),
    http(0, 'DELETE', '/v1/siblings/multi'),
  ]);
  expect(replies.map(({ status, json }) => `${status} ${json.code}`)).toEqual([
    ...Array(2).fill('409 WRONG_TYPE'),
    ...Array(3).fill('400 BAD_CONTEXT'),
  ]);
  expect([await client.get('plain'), await valuesOf('multi')]).toEqual([1, [1]]);
});

it('a cluster backup has the siblings, and a restore joins them with newer ones', async () => {
  const [file, url] = [join(tempDir(), 'backup'), cluster.at(0).url];
  const modes = Object.entries({ overwritten: [], merged: ['--merge'] });
  for (const [key] of modes)
    await Promise.all(['a', 'b'].map((value) => client.putSibling(key, value, '')));
  expect(await orlop(['backup', file, '--cluster', '--url', url])).toMatchObject({ code: 0 });
  for (const [key, flags] of modes) {
    await client.del(key);
    await client.putSibling(key, 'c', '');
    expect(await orlop(['restore', file, ...flags, '--url', url])).toMatchObject({ code: 0 });
    await waitFor(async () => expect(await valuesOf(key)).toEqual(['a', 'b', 'c']));
  }
});
