/** CLIENT TRACKING on one node with users and two I/O threads. */
import { once } from 'node:events';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { RESP_MEDIA_TYPE } from '../../src/protocol/http/httpRoutes.js';
import { encodeCommand, plainValue, RespClient, type RespValue } from '../support/respClient.js';
import { keyOf, request, SecretFolder, usersFile } from './support/security.js';
import { startServer, type TestServer } from './support/server.js';

const ROLES = {
  shop: [{ allow: ['read', 'write'], prefixes: ['shop:'] }],
  blind: [{ allow: ['write'] }],
};
const USERS = { root: ['admin'], shop: ['shop'], demoted: ['writer'], blinded: ['writer'] };

const folder = new SecretFolder();
let server: TestServer;
let barriers = 0;

beforeAll(async () => {
  const users = folder.write('users.yaml', usersFile(USERS, ROLES));
  const flags = ['--resp-port', '0', '--users-file', users, '--threads', '2'];
  server = await startServer({ flags });
  // A thread whose stream starts late sends a flush, so each starts it before the tests.
  for (let n = 0; n < 4; n++) {
    const client = await RespClient.connect(server.respPort);
    await client.pipeline([
      ['AUTH', keyOf('root')],
      ['CLIENT', 'TRACKING', 'ON'],
    ]);
  }
});

afterAll(async () => {
  await server?.stop('SIGKILL');
});

/** Keeps invalidations apart from replies. A flush is null. */
class Client {
  readonly resp: RespClient;
  readonly invalidated: RespValue[] = [];

  constructor(resp: RespClient) {
    this.resp = resp;
  }

  static async open(user: string, ...commands: string[]): Promise<Client> {
    const client = new Client(await RespClient.connect(server.respPort));
    onTestFinished(() => client.resp.close());
    const replies = await client.send(`HELLO 3 AUTH default ${keyOf(user)}`, ...commands);
    expect(replies.filter((reply) => reply instanceof Error)).toEqual([]);
    return client;
  }

  async #read(): Promise<RespValue | undefined> {
    const value = plainValue(await this.resp.read());
    if (!Array.isArray(value) || !/^(invalidate|message)$/.test(`${value[0]}`)) return value;
    this.invalidated.push(...[value.at(-1) as RespValue].flat());
    return undefined;
  }

  async send(...commands: string[]): Promise<RespValue[]> {
    this.resp.socket.write(Buffer.concat(commands.map((text) => encodeCommand(text.split(' ')))));
    const replies: RespValue[] = [];
    while (replies.length < commands.length) {
      const reply = await this.#read();
      if (reply !== undefined) replies.push(reply);
    }
    return replies;
  }

  /** Takes the invalidations before that of `key`. */
  async until(key: string | null): Promise<RespValue[]> {
    while (!this.invalidated.includes(key)) await this.#read();
    return this.invalidated.splice(0, this.invalidated.indexOf(key) + 1).slice(0, -1);
  }
}

/** Writes, and returns all invalidations up to a last write, whose key every mode tracks. */
async function afterWrites(client: Client, ...writes: string[]): Promise<RespValue[]> {
  const barrier = `shop:barrier${barriers++}`;
  await client.send('CLIENT CACHING YES', `GET ${barrier}`);
  // The peek that follows the read could otherwise report the barrier ahead of the stream.
  for (let n = 0; n < 2; n++) await client.send(`EXISTS ${barrier}`);
  await Client.open('root', ...writes, `SET ${barrier} 1`);
  return client.until(barrier);
}

/** BCAST may report writes from just before it began, and two threads' writes in either order. */
async function openSettled(user: string, ...commands: string[]): Promise<Client> {
  const client = await Client.open(user, ...commands);
  for (let n = 0; n < 2; n++) await afterWrites(client);
  return client;
}

it('invalidates the keys of every kind of read once, and no others', async () => {
  await Client.open('root', 'MSET a 1 b 1 c 1', 'HSET h f 1');
  const script = "EVAL_RO redis.call('get','e') 1 c";
  const reads = ['GET a', 'MGET b absent', 'MULTI', 'HGET h f', 'EXEC', script];
  const client = await Client.open('root', 'CLIENT TRACKING ON', ...reads);
  const writes = ['EXPIRE a 99', 'DEL b', 'SET c 2', 'SET absent 1', 'HDEL h f', 'INCR e'];
  expect((await afterWrites(client, ...writes)).sort()).toEqual(['a', 'absent', 'b', 'e', 'h']);
  expect(await afterWrites(client, 'SET a 3')).toEqual([]);
});

it('sends the invalidation for an own write right behind its reply', async () => {
  const { resp } = await Client.open('root', 'CLIENT TRACKING ON', 'GET own');
  resp.socket.write('SET own 1\r\nPING\r\n');
  const frames = [await resp.read(), await resp.read(), await resp.read()];
  expect(frames.map(plainValue)).toEqual(['OK', ['invalidate', ['own']], 'PONG']);
});

it('invalidates nothing for a command that changes nothing', async () => {
  await Client.open('root', 'SET held 1', 'HSET fields f 1');
  const client = await Client.open('root', 'CLIENT TRACKING ON', 'MGET held fields none');
  const script = "EVAL redis.call('get',KEYS[1]) 1 held";
  const commands = ['SET held 2 NX', 'HDEL fields other', 'DEL none', 'EXPIRE none 9', script];
  await client.send(...commands);
  expect(await afterWrites(client, ...commands)).toEqual([]);
  expect(await afterWrites(client, 'DEL held')).toEqual(['held']);
});

it.each(['', ' BCAST'])('does not repeat an own write after a later read:%s', async (mode) => {
  const client = await openSettled('root', `CLIENT TRACKING ON${mode}`);
  const writes = ['SET again 1', 'DEL again', 'INCR again', 'EXPIRE again 99', 'DEL again'];
  await client.send('GET again', ...writes.flatMap((write) => [write, 'GET again']));
  expect(client.invalidated.splice(0)).toEqual(writes.map(() => 'again'));
  expect(await afterWrites(client)).toEqual([]);
  expect(await afterWrites(client, 'SET again other')).toEqual(['again']);
});

it('leaves no stale value in a cache that is filled during writes', async () => {
  const [{ resp }, writer] = [await Client.open('root'), await Client.open('root')];
  await resp.call('CLIENT', 'TRACKING', 'ON');
  const last = 300;
  const writing = (async () => {
    for (let n = 0; n < last; n++) await writer.send('INCR race');
  })();
  // A lost invalidation would leave it waiting.
  while ((await resp.call('GET', 'race')) !== `${last}`) expect((await resp.read()).type).toBe('>');
  await writing;
});

it.each([
  ['OPTIN', 'YES', ['marked', 'queued']],
  ['OPTOUT', 'NO', ['plain']],
])('%s applies CLIENT CACHING %s to one command or transaction', async (mode, answer, expected) => {
  const mark = `CLIENT CACHING ${answer}`;
  const reads = [mark, `GET ${mode}marked`, mark, 'MULTI', `GET ${mode}queued`, 'EXEC'];
  const client = await Client.open('root', `CLIENT TRACKING ON ${mode}`, ...reads);
  await client.send(`GET ${mode}plain`);
  const writes = ['marked', 'queued', 'plain'].map((name) => `SET ${mode}${name} 1`);
  expect(await afterWrites(client, ...writes)).toEqual(expected.map((name) => mode + name));
});

it('broadcasts the keys under its prefixes that the user may read', async () => {
  const writes = ['SET shop:b1 1', 'SET shop:x 1', 'SET secret 1', 'DEL shop:b2'];
  const prefixed = await openSettled('root', 'CLIENT TRACKING ON BCAST PREFIX shop:b PREFIX se');
  expect(await afterWrites(prefixed, ...writes)).toEqual(['shop:b1', 'secret', 'shop:b2']);
  const limited = await openSettled('shop', 'CLIENT TRACKING ON BCAST');
  expect(await afterWrites(limited, ...writes)).toEqual(['shop:b1', 'shop:x', 'shop:b2']);
});

it.each(['NOLOOP', 'NOLOOP BCAST'])('%s omits only own writes', async (options) => {
  const client = await openSettled('root', `CLIENT TRACKING ON ${options}`);
  await client.send('MGET n1 n2 n3');
  const replies = await client.send('MSET n1 1 n2 1', 'INCR n1', 'DEL n2', 'SET n3 1', 'GET n1');
  expect(replies).toEqual(['OK', 2, 1, 'OK', '2']);
  for (let n = 0; n < 2; n++) expect(await afterWrites(client)).toEqual([]);
  await client.send('DEL n3');
  expect(await afterWrites(client, 'SET n1 other')).toEqual(['n1']);
  expect(await afterWrites(client, 'SET n3 other')).toEqual(['n3']);
});

it('reports expiry', async () => {
  const client = await Client.open('root', 'CLIENT TRACKING ON');
  // Unless it has already expired.
  if ((await client.send('SET brief 1 PX 200', 'GET brief'))[1] !== null)
    await client.until('brief');
  const broadcast = await Client.open('root', 'CLIENT TRACKING ON BCAST NOLOOP');
  await broadcast.send('SET briefer 1 PX 1');
  await broadcast.until('briefer');
});

it('keeps databases apart, and reports a flush', async () => {
  const client = await Client.open('root', 'SELECT 1', 'CLIENT TRACKING ON', 'GET d', 'SELECT 0');
  expect(await afterWrites(client, 'SET d 1')).toEqual([]);
  expect(await afterWrites(client, 'SELECT 1', 'SET d 1', 'SELECT 0')).toEqual(['d']);
  await Client.open('root', 'SELECT 1', 'FLUSHDB');
  expect(await client.until(null)).toEqual([]);
});

it('redirects to RESP2 subscribers on all threads, but not to another user', async () => {
  const [source, other] = [await Client.open('shop'), await Client.open('root')];
  const lanes = new Set<number>();
  while (lanes.size < 2) {
    const target = await Client.open('shop', 'HELLO 2');
    const [id] = await target.send('CLIENT ID', 'SUBSCRIBE __redis__:invalidate');
    lanes.add(Number(id) % 1000);
    const redirect = `CLIENT TRACKING ON REDIRECT ${id}`;
    expect(`${await other.send(redirect)}`).toMatch(/does not exist/);
    const [, redirected] = await source.send(redirect, 'CLIENT GETREDIR', 'GET shop:r');
    expect(redirected).toBe(id);
    await other.send('INCR shop:r');
    await target.until('shop:r');
    await target.resp.close();
    const breakAndDescribe = async (): Promise<string> =>
      `${await source.send('GET shop:r', 'INCR shop:r', 'CLIENT TRACKINGINFO')}`;
    await expect.poll(breakAndDescribe).toContain('broken');
    source.resp.socket.write('CLIENT TRACKING OFF\r\nPING\r\n');
    while ((await source.resp.read()).text !== 'PONG');
  }
});

it('tells of a target that has sent QUIT and keeps its socket open', async () => {
  const target = await Client.open('shop');
  target.resp.socket.allowHalfOpen = true;
  const [id] = await target.send('CLIENT ID', 'SUBSCRIBE shop:news');
  const source = await Client.open('shop', `CLIENT TRACKING ON REDIRECT ${id}`, 'GET shop:q');
  await Promise.all([once(target.resp.socket, 'end'), target.send('QUIT')]);
  const writer = await Client.open('root');
  expect(await writer.send('SET shop:q 1', 'PUBLISH shop:news x')).toEqual(['OK', 0]);
  expect(plainValue(await source.resp.read())).toEqual(['tracking-redir-broken', id]);
});

it('describes its state, refuses contradictions, and ends with RESET', async () => {
  const client = await Client.open('root', 'CLIENT TRACKING ON BCAST PREFIX zz NOLOOP');
  expect(await client.send('CLIENT TRACKINGINFO', 'CLIENT INFO')).toEqual([
    ['flags', ['on', 'bcast', 'noloop'], 'redirect', 0, 'prefixes', ['zz']],
    expect.stringContaining(' flags=tB '),
  ]);
  const refused = ['ON', 'ON BCAST PREFIX z', 'ON PREFIX a', 'ON BCAST OPTIN', 'MAYBE'];
  for (const options of [...refused, 'ON BCAST REDIRECT 499', 'ON BCAST REDIRECT -1'])
    expect((await client.send(`CLIENT TRACKING ${options}`))[0], options).toBeInstanceOf(Error);
  const replies = await client.send('RESET', `AUTH ${keyOf('root')}`, 'CLIENT GETREDIR');
  expect(replies.at(-1)).toBe(-1);
});

it('keeps its gauges when a thread runs its first commands over HTTP', async () => {
  const headers = { 'content-type': RESP_MEDIA_TYPE };
  await request(server, keyOf('root'), '/v1/commands', { method: 'POST', headers, body: 'PING\n' });
  // The clients of `beforeAll` are still tracking.
  const clients = async (): Promise<string | undefined> => {
    const { text } = await request(server, keyOf('root'), '/metrics');
    return /^orlop_resp_tracking_clients (\d+)/m.exec(text)?.[1];
  };
  await expect.poll(clients).toBe('4');
});

it('flushes when the role changes, and then keeps to the new one', async () => {
  const client = await openSettled('demoted', 'CLIENT TRACKING ON BCAST');
  folder.write('users.yaml', usersFile({ ...USERS, demoted: ['shop'] }, ROLES));
  await client.until(null);
  expect(await afterWrites(client, 'SET secret 2')).toEqual([]);
});

it('flushes when a role that could read all keys can read none', async () => {
  const client = await openSettled('blinded', 'CLIENT TRACKING ON BCAST');
  folder.write('users.yaml', usersFile({ ...USERS, blinded: ['blind'] }, ROLES));
  await client.until(null);
});
