/** The encodings of values through the client, HTTP, Redis and the CLI, on one node. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { create, toBinary } from '@bufbuild/protobuf';
import { Redis } from 'ioredis';
import { transformSync } from 'rolldown/utils';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type User, UserSchema } from '../../examples/serializers/shop/v1/shop_pb.js';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import { type Client, connect, type TypedValue } from '../../src/client/index.js';
import { protobuf } from '../../src/protocol/protobuf.js';
import { tempDir } from '../support/tempDir.js';
import { orlop } from './support/cli.js';
import { startServer, type TestServer } from './support/server.js';

const run = promisify(execFile);
const folder = tempDir();
const flags = ['--data-dir', join(folder, 'data'), '--fsync', 'always', '--strong-memory', '1mb'];
const ada = create(UserSchema, { name: 'Ada', id: 2n ** 63n });
const bob = create(UserSchema, { name: 'Bob' });
const MISMATCH = { code: 'SERIALIZER_MISMATCH' };
const bytesOf = (text: string) => new TextEncoder().encode(text);

let server: TestServer;
let users: Client<User>;
let client: Client;
let raw: Client<TypedValue>;

async function start(): Promise<void> {
  server = await startServer({ flags: [...flags, '--resp-port', '0'] });
  users = connect(server.url, { timeoutMs: 60_000, serializer: protobuf(UserSchema) });
  client = users.withSerializer('msgpack');
  raw = users.withSerializer('raw');
}

beforeAll(start);

afterAll(async () => {
  await client?.close();
  await server?.stop('SIGKILL');
});

describe('a client with a serializer', () => {
  it('uses it for single keys, batches and siblings', async () => {
    await users.setMany([['a', ada]]);
    expect(await users.getMany(['a', 'none'])).toEqual([ada, undefined]);
    expect((await users.setWithMeta('a', bob, { returnOld: true })).old).toEqual(ada);
    expect((await users.getWithMeta('a'))?.value).toEqual(bob);
    await expect(client.get('a')).rejects.toMatchObject({ ...MISMATCH, outcome: 'none' });
    const replaced = client.setWithMeta('a', 1, { returnOld: true });
    await expect(replaced).rejects.toMatchObject({ ...MISMATCH, outcome: 'unknown' });
    await users.putSibling('s', ada, '');
    const { values, context } = await users.getSiblings('s');
    expect(values).toEqual([ada]);
    await users.putSibling('s', undefined, context);
    expect((await users.getSiblings('s')).values).toEqual([]);
  });

  it('stores nothing of a batch that has a refused value', async () => {
    const entries = Object.entries({ first: ada, second: {} as User });
    await expect(users.setMany(entries)).rejects.toThrow('at index 1');
    expect(await users.has('first')).toBe(false);
  });

  it('uses it for strong keys and transactions, but not for locks', async () => {
    await users.strong.set('{t}a', ada);
    const { results } = await users.strong.txn({
      compare: [{ key: '{t}a', value: ada }],
      onSuccess: [
        { op: 'set', key: '{t}a', value: bob },
        { op: 'get', key: '{t}a' },
        { op: 'incr', key: '{t}n' },
      ],
    });
    expect(results.map(({ value }) => value)).toEqual([undefined, bob, 1]);
    await expect(client.strong.get('{t}a')).rejects.toMatchObject(MISMATCH);
    await client.withSerializer('json').strong.set('digit', 1);
    await expect(client.strong.incr('digit')).rejects.toMatchObject({ code: 'NOT_A_NUMBER' });
    await (await users.lock('lock')).release();
  });

  it('shares a load only with views of the same format, and any view invalidates it', async () => {
    let finish = (_: User): void => {};
    const loaded = new Promise<User>((resolve) => {
      finish = resolve;
    });
    const first = users.getOrSet('load', () => loaded);
    const joined = client.withSerializer(protobuf(UserSchema)).getOrSet('load', () => bob);
    // The first load has its lease after two round trips, and the delete voids that.
    await client.has('load').then(() => client.has('load'));
    const other = client.getOrSet('load', () => 'other');
    await client.del('load');
    expect(await other).toBe('other');
    await client.del('load');
    finish(ada);
    expect([await first, await joined, await users.has('load')]).toEqual([ada, ada, false]);
    await users.getOrSet('load', () => ada);
    expect(await users.getOrSet('load', () => bob)).toEqual(ada);
    expect([await client.getOrSet('load', () => 1), await client.get('load')]).toEqual([1, 1]);
  });
});

describe.each([
  ['protobuf', protobuf(UserSchema), ada, Buffer.from(toBinary(UserSchema, ada))],
  ['JSON', 'json', { name: 'Ada' }, Buffer.from('{"name":"Ada"}')],
] as const)('%s and a Redis client', (name, serializer, value, bytes) => {
  function open() {
    const redis = new Redis(server.respPort, '127.0.0.1');
    onTestFinished(() => redis.disconnect());
    return { redis, view: client.withSerializer<unknown>(serializer) };
  }

  it('share values', async () => {
    const { redis, view } = open();
    await view.set(name, value);
    expect(await redis.getBuffer(name)).toEqual(bytes);
    await redis.set(name, bytes);
    expect(await view.get(name)).toEqual(value);
    await redis.set(name, 'garbage');
    await expect(view.get(name)).rejects.toMatchObject({ code: 'BAD_VALUE' });
  });

  it('share messages', async () => {
    const { redis, view } = open();
    const received: unknown[] = [];
    await view.subscribe(name, (message) => received.push(message));
    await redis.publish(name, bytes);
    await expect.poll(() => received).toEqual([value]);
    await redis.subscribe(name);
    const [event] = await Promise.all([once(redis, 'messageBuffer'), view.publish(name, value)]);
    expect(event[1]).toEqual(bytes);
  });
});

const VALUES: readonly (readonly [contentType: string, TypedValue])[] = [
  ['application/json', { encoding: 'json', data: bytesOf('[12345678901234567890]') }],
  ['application/vnd.msgpack', { encoding: 'msgpack', data: Uint8Array.of(0x91, 1) }],
  [
    'application/protobuf; messageType=shop.v1.User',
    { encoding: 'protobuf', typeName: 'shop.v1.User', data: toBinary(UserSchema, ada) },
  ],
  [
    'application/vnd.orlop.custom; name=csv',
    { encoding: 'custom', typeName: 'csv', data: bytesOf('a,b') },
  ],
];

const http = (path: string, init?: RequestInit) => fetch(`${server.httpUrl}/v1/${path}`, init);

describe('over HTTP', () => {
  it.each(VALUES)('a body of %s keeps its type', async (type, value) => {
    const { encoding, typeName, data } = value;
    const body = Buffer.from(data);
    await http(`keys/${encoding}`, { method: 'PUT', body, headers: { 'content-type': type } });
    expect(await raw.get(encoding)).toEqual(value);
    const read = await http(`keys/${encoding}`, { headers: { accept: type } });
    expect(read.headers.get('content-type')).toBe(type);
    expect(Buffer.from(await read.arrayBuffer())).toEqual(body);
    const meta = await (await http(`meta/${encoding}`)).json();
    expect([meta.type, meta.type_name]).toEqual([encoding, typeName]);
  });

  it('a sibling whose text is not UTF-8 keeps its bytes', async () => {
    await raw.putSibling('malformed', { encoding: 'text', data: Uint8Array.of(0xff) }, '');
    const { siblings } = await (await http('siblings/malformed')).json();
    expect(siblings).toEqual([{ base64: '/w==', encoding: 'text' }]);
  });

  it('siblings and transactions carry the encoding and the type name', async () => {
    const base64 = Buffer.from(toBinary(UserSchema, ada)).toString('base64');
    const value = { base64, encoding: 'protobuf', type_name: 'shop.v1.User' };
    await users.putSibling('http', ada, '');
    expect((await (await http('siblings/http')).json()).siblings).toEqual([value]);
    const txn = (set: object): string =>
      JSON.stringify({
        on_success: [
          { op: 'set', key: 'k', ...set },
          { op: 'get', key: 'k' },
        ],
      });
    const headers = { 'content-type': 'application/json' };
    const post = (set: object) => http('strong/txn', { method: 'POST', headers, body: txn(set) });
    expect(await (await post(value)).json()).toMatchObject({ results: [{ ok: true }, value] });
    expect(await users.strong.get('k')).toEqual(ada);
    const { stdout } = await orlop(['strong', 'txn', txn(value), '--url', server.url]);
    expect(JSON.parse(stdout).results[1]).toMatchObject(value);
    for (const bad of [
      { ...value, encoding: 'xml' },
      { ...value, type_name: ['a'] },
      { base64, encoding: 'json' },
      { value: 1, encoding: 'json' },
    ])
      expect((await post(bad)).status).toBe(400);
  });
});

it('the CLI stores and prints the data of a value, and names its encoding', async () => {
  const cli = (...args: string[]) => orlop([...args, '--url', server.url]);
  await cli('set', 'cli', 'a,b', '--as', 'custom', '--type', 'csv');
  const { stdout, stderr } = await cli('get', 'cli', '--meta');
  expect([stdout, stderr]).toEqual(['a,b', expect.stringContaining('custom csv')]);
  await cli('set', 'cli', '[12345678901234567890]', '--as', 'json');
  expect((await raw.get('cli'))?.encoding).toBe('json');
  expect((await cli('get', 'cli')).stdout).toBe('[12345678901234567890]\n');
});

describe('the example', () => {
  const example = packageFile('examples', 'serializers');

  it('runs', async () => {
    // Node 20 cannot run TypeScript.
    const { code } = transformSync('main.ts', readFileSync(join(example, 'main.ts'), 'utf8'));
    const args = ['--input-type=module', '--eval', code, 'main.ts', server.url];
    expect((await run(process.execPath, args, { cwd: example })).stdout.split('\n')).toEqual([
      'Ada',
      'dark',
      '<h1>Hello</h1>',
      'the value is stored as protobuf shop.v1.User, but the serializer is protobuf shop.v1.Order',
      '',
    ]);
  });

  it('has current generated code (npm run generate -- serializers)', async () => {
    const template = ['--template', 'examples/serializers/buf.gen.yaml'];
    const buf = packageFile('tools/node_modules/.bin/buf');
    await run(buf, ['generate', ...template, '--output', folder], { cwd: packageRoot() });
    for (const name of ['shop_pb.js', 'shop_pb.d.ts']) {
      const path = join('examples', 'serializers', 'shop', 'v1', name);
      expect(readFileSync(packageFile(path), 'utf8')).toBe(
        readFileSync(join(folder, path), 'utf8'),
      );
    }
  });
});

it('every encoding survives a restart', async () => {
  const keys = VALUES.map(([type]) => type);
  await raw.setMany(VALUES);
  await client.close();
  await server.stop('SIGKILL');
  await start();
  expect(await raw.getMany(keys)).toEqual(VALUES.map(([, value]) => value));
});
