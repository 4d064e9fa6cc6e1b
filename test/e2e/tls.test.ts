/** TLS on real nodes: verification in both directions, reloads, clusters and the command line. */
import { execFile } from 'node:child_process';
import { randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { type ConnectionOptions, connect as connectTls, createServer } from 'node:tls';
import { promisify } from 'node:util';
import * as x509 from '@peculiar/x509';
import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { type Client, type ClientOptions, connect } from '../../src/client/index.js';
import type { MembersDocument } from '../../src/protocol/http/clusterDocuments.js';
import { bySet, nightlyAfterFirst } from '../support/sets.js';
import { tempDir } from '../support/tempDir.js';
import {
  fetchTls,
  makeAuthority,
  makeCertificate,
  type TestCertificate,
  writeCertificate,
} from './support/certificates.js';
import { orlop } from './support/cli.js';
import {
  belowIntermediate,
  INVALID_CLIENT_CERTIFICATES,
  INVALID_SERVER_CERTIFICATES,
} from './support/invalidCertificates.js';
import { tryLink } from './support/keyedLink.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { freePort, freePorts } from './support/ports.js';
import { type ServerOptions, startServer, type TestServer } from './support/server.js';

const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 };

const folder = tempDir();
const caFile = join(folder, 'ca.pem');
const authority = await makeAuthority();
const ca = authority.cert;
/** Intermediates whose root no CA file has. The last may issue only certificates of servers. */
const foreignRoot = await makeAuthority({ name: 'foreign root' });
const serverAuth = new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]);
const anchor = await makeAuthority({ name: 'anchor', issuer: foreignRoot });
const sibling = await makeAuthority({ name: 'sibling', issuer: foreignRoot });
const forServers = await makeAuthority({
  name: 'servers',
  issuer: foreignRoot,
  extensions: [serverAuth],
});
writeFileSync(caFile, ca + anchor.cert + forServers.cert);
const issue = (): Promise<TestCertificate> => makeCertificate({ issuer: authority });
const serverFlags = writeCertificate(folder, 'server', await issue());
const OPTIONAL = ['--tls-ca', caFile, '--tls-client-auth', 'optional'];

const servers: TestServer[] = [];
const clients: Client[] = [];
afterEach(async () => {
  await Promise.all(clients.splice(0).map((client) => client.close({ drainMs: 1 })));
  await Promise.all(servers.splice(0).map((server) => server.stop('SIGKILL')));
});

async function start(flags: readonly string[], options: ServerOptions = {}): Promise<TestServer> {
  const server = await startServer({ flags, tls: { ca }, ...options });
  servers.push(server);
  return server;
}

function open(url: string, options: ClientOptions = {}): Client {
  const client = connect(url, { ...PATIENT, tls: { ca }, ...options });
  clients.push(client);
  return client;
}

/** `connected`, or why the client's first attempt failed. */
function firstAttempt(url: string, tls: ClientOptions['tls']): Promise<string> {
  return new Promise((resolve) => {
    open(url, {
      tls,
      onEvent: (event) => resolve('error' in event ? event.error.message : event.type),
    });
  });
}

const serialOf = ({ cert }: TestCertificate): string => new X509Certificate(cert).serialNumber;

async function servedSerial(port: number, options: ConnectionOptions = {}): Promise<string> {
  const socket = connectTls({ host: '127.0.0.1', port, ca, ...options });
  try {
    await once(socket, 'secureConnect');
    return socket.getPeerCertificate().serialNumber;
  } finally {
    socket.destroy();
  }
}

/** Enough connections to reach every thread. */
async function servedSerials({ port }: TestServer): Promise<string[]> {
  return [...new Set(await Promise.all([1, 2, 3, 4].map(() => servedSerial(port))))];
}

describe.each(nightlyAfterFirst(LISTENER_NAMES))('the %s listener', (listener) => {
  const flags = [...serverFlags, '--listener', listener];
  let server: TestServer;
  beforeAll(async () => {
    // With a data log, the loading server has the port first.
    const data = ['--data-dir', join(folder, listener)];
    server = await startServer({ flags: [...flags, ...OPTIONAL, ...data], tls: { ca } });
  });
  afterAll(async () => expect(await server.stop()).toEqual({ code: 0, signal: null }));

  it('replies to an HTTP client that ends its side with its request', async () => {
    const socket = connectTls({ host: '127.0.0.1', port: server.port, ca });
    socket.end('GET /v1/keys/absent HTTP/1.1\r\nhost: localhost\r\n\r\n');
    expect((await socket.toArray()).join('')).toMatch(/^HTTP\/1.1 404 /);
  });

  it('serves small and large values over wss and https', async () => {
    const client = open(server.url);
    const large = randomBytes(1024 * 1024).toString('hex');
    await Promise.all([client.set('small', 'a'), client.set('large', large)]);
    // Together, these exceed the limit at which the node pauses a connection.
    const reads = await Promise.all(Array.from({ length: 24 }, () => client.get('large')));
    expect(reads.every((value) => value === large)).toBe(true);
    expect(await client.get('small')).toBe('a');
    const { body } = await fetchTls(`${server.httpUrl}/v1/keys/large`, { ca });
    expect(body === large).toBe(true);
  });

  it('keeps a connection on which large values move both ways at once', async () => {
    const client = open(server.url);
    const value = randomBytes(1024 * 1024);
    const exchange = async (_: unknown, n: number): Promise<void> => {
      for (let round = 0; round < bySet({ ci: 2, nightly: 6 }); round++) {
        await client.set(`large:${n}`, value);
        await client.get(`large:${n}`);
      }
    };
    await expect(Promise.all(Array.from({ length: 16 }, exchange))).resolves.toHaveLength(16);
  });

  it('accepts valid client certificates, also below an intermediate', async () => {
    for (const { cert, key } of [await issue(), await belowIntermediate({})(authority)]) {
      expect(await firstAttempt(server.url, { ca, cert, key })).toBe('connected');
      expect((await fetchTls(`${server.httpUrl}/livez`, { ca, cert, key })).status).toBe(200);
    }
  });

  it('ends a chain at an intermediate in tls-ca, as curl 7.88 does', async () => {
    const outcomesBelow = async (issuer: TestCertificate): Promise<boolean[]> => {
      const { cert, key } = await makeCertificate({ issuer });
      const reply = await fetchTls(`${server.httpUrl}/livez`, { ca, cert, key }).catch(() => {});
      return [(await firstAttempt(server.url, { ca, cert, key })) === 'connected', !!reply];
    };
    expect(await outcomesBelow(anchor)).toEqual([true, true]);
    for (const other of [sibling, foreignRoot, forServers])
      expect(await outcomesBelow(other), other.subject).toEqual([false, false]);
  });

  it('asks a function for the certificate before each attempt', async () => {
    const certificates = [undefined, await makeCertificate(), await issue()];
    const tls = async () => {
      const next = certificates.shift();
      if (next === undefined) throw new Error('not yet');
      return { ca, cert: next.cert, key: next.key };
    };
    const errors: string[] = [];
    const client = open(server.url, {
      tls,
      onEvent: (event) => 'error' in event && errors.push(event.error.message),
    });
    await client.ping();
    expect(errors[0]).toMatch(/the tls function failed: not yet/);
    expect(certificates).toEqual([]);
  });

  it.each(Object.entries(INVALID_CLIENT_CERTIFICATES))(
    'refuses a client certificate %s',
    async (_, make) => {
      const { cert, key } = await make(authority);
      expect(await firstAttempt(server.url, { ca, cert, key })).toMatch(/^cannot connect/);
      await expect(fetchTls(`${server.httpUrl}/livez`, { ca, cert, key })).rejects.toThrow();
    },
  );

  it('speaks TLS 1.2 and 1.3, but not TLS 1.1, CBC or plain text', async () => {
    const only = (version: 'TLSv1.1' | 'TLSv1.2' | 'TLSv1.3') => {
      const ciphers = 'DEFAULT@SECLEVEL=0';
      return servedSerial(server.port, { minVersion: version, maxVersion: version, ciphers });
    };
    expect(await only('TLSv1.2')).toBe(await only('TLSv1.3'));
    await expect(only('TLSv1.1')).rejects.toThrow(/alert protocol version|disconnected|ECONNRESET/);
    const cbc = { maxVersion: 'TLSv1.2', ciphers: 'ECDHE-ECDSA-AES128-SHA' } as const;
    await expect(servedSerial(server.port, cbc)).rejects.toThrow();
    await expect(fetch(`http://127.0.0.1:${server.port}/livez`)).rejects.toThrow();
  });

  it('serves curl and openssl s_client', async () => {
    const run = promisify(execFile);
    const curl = await run('curl', ['-sS', '--cacert', caFile, `${server.httpUrl}/livez`]);
    expect(curl.stdout).toContain('"ok"');
    const verify = ['-CAfile', caFile, '-verify_return_error', '-verify_ip', '127.0.0.1'];
    const openssl = run('openssl', ['s_client', '-connect', `127.0.0.1:${server.port}`, ...verify]);
    openssl.child.stdin?.end();
    expect((await openssl).stdout).toContain('Verification: OK');
  });

  it('limits the number of unfinished handshakes, and recovers', async () => {
    const { port } = await start([...flags, '--threads', '0'], { openFiles: 256 });
    let closed = 0;
    const sockets = Array.from({ length: 300 }, () =>
      connectTcp(port, '127.0.0.1')
        .on('error', () => {})
        .on('close', () => closed++)
        .resume(),
    );
    await expect.poll(() => closed).toBeGreaterThan(300 - 256);
    for (const socket of sockets) socket.destroy();
    await expect.poll(() => servedSerial(port)).toBeDefined();
  });

  it('closes a handshake that stalls or trickles', async () => {
    const [silent, slow] = [0, 1].map(() => connectTcp(server.port, '127.0.0.1').resume());
    // The header of a handshake record of 4 KiB, and of a ClientHello that fills it.
    slow?.write(Uint8Array.of(22, 3, 1, 16, 0, 1, 0, 15, 252));
    const timer = setInterval(() => slow?.write('x'), 500);
    for (const socket of [silent, slow]) socket?.on('error', () => {});
    await expect.poll(() => silent?.destroyed && slow?.destroyed).toBe(true);
    clearInterval(timer);
  });
});

const RELOAD_CASES = LISTENER_NAMES.flatMap((listener) =>
  bySet({ ci: [1], nightly: [0, 2] }).map((threads) => {
    return { listener, threads };
  }),
);

describe.each(nightlyAfterFirst(RELOAD_CASES))(
  'a reload ($listener, $threads threads)',
  ({ listener, threads }) => {
    const name = `${listener}-${threads}`;
    const flags = ['--listener', listener, '--threads', String(threads)];

    it('fails no call under load, and a bad file keeps the last certificate', async () => {
      const [first, second] = [await issue(), await issue()];
      const environment = { ORLOP_FAULT_INJECTION: '1' };
      const files = writeCertificate(folder, name, first);
      const server = await start([...flags, ...files, '--log-level', 'debug'], { environment });
      const events: string[] = [];
      const client = open(server.url, { onEvent: ({ type }) => events.push(type) });
      let isLoaded = true;
      const repeat = async (call: (n: number) => Promise<void>): Promise<void> => {
        for (let n = 0; isLoaded; n++) await call(n);
      };
      const rotate = async (): Promise<void> => {
        await client.ping();
        writeCertificate(folder, name, second);
        await expect.poll(() => servedSerials(server)).toEqual([serialOf(second)]);
        writeCertificate(folder, name, { cert: first.cert, key: second.key });
        await expect.poll(server.output).toMatch(/does not match.*keeping the previous/);
      };
      await Promise.all([
        rotate().finally(() => (isLoaded = false)),
        repeat(async (n) => expect(await client.incr('calls')).toBe(n + 1)),
        repeat(async () =>
          expect((await fetchTls(`${server.httpUrl}/livez`, { ca })).status).toBe(200),
        ),
      ]);
      expect(events.filter((type) => type !== 'topology')).toEqual(['connected']);
      if (threads > 0) {
        // The files are still bad, so the new thread must get the certificate from the main thread.
        server.process.kill('SIGUSR2');
        const started = (): number => server.output().split('I/O thread ready').length - 1;
        await expect.poll(started).toBe(threads + 1);
      }
      expect(await servedSerials(server)).toEqual([serialOf(second)]);
      expect(await server.stop()).toEqual({ code: 0, signal: null });
    });

    it('stops trusting an authority that is removed', async () => {
      const [client, next] = [await issue(), await makeAuthority({ name: 'next' })];
      const trusted = join(folder, `${name}-ca.pem`);
      writeFileSync(trusted, ca);
      const clientAuth = ['--tls-ca', trusted, '--tls-client-auth', 'optional'];
      const { url } = await start([...flags, ...serverFlags, ...clientAuth]);
      const attempt = ({ cert, key }: TestCertificate) => firstAttempt(url, { ca, cert, key });
      expect(await attempt(client)).toBe('connected');
      writeFileSync(trusted, next.cert);
      await expect.poll(() => attempt(client)).toMatch(/^cannot connect/);
      const successor = await makeCertificate({ issuer: next });
      await expect.poll(() => attempt(successor)).toBe('connected');
    });
  },
);

describe('the client', () => {
  /** Whether the client sends anything to a server with this certificate. */
  async function trusts(
    { cert, key }: TestCertificate,
    servername?: string,
    trusted = ca,
  ): Promise<boolean> {
    let hasData = false;
    const server = createServer({ cert, key }, (socket) => {
      socket.on('error', () => {});
      socket.once('data', () => {
        hasData = true;
        socket.destroy();
      });
    });
    await once(server.listen(0, 'localhost'), 'listening');
    const { port } = server.address() as AddressInfo;
    await firstAttempt(`wss://localhost:${port}`, { ca: trusted, servername });
    server.close();
    return hasData;
  }

  it('trusts a valid certificate, and one for its servername', async () => {
    expect(await trusts(await issue())).toBe(true);
    const shared = await makeCertificate({ issuer: authority, hosts: ['cache.example'] });
    expect(await trusts(shared, 'cache.example')).toBe(true);
    expect(await trusts(await issue(), 'cache.example')).toBe(false);
  });

  it('ends a chain at an intermediate in tls.ca, as curl 7.88 does', async () => {
    const trustsBelow = async (issuer: TestCertificate) =>
      trusts(await makeCertificate({ issuer }), undefined, anchor.cert + forServers.cert);
    expect(await Promise.all([anchor, forServers, sibling].map(trustsBelow))).toEqual([
      true,
      true,
      false,
    ]);
  });

  it.each(Object.entries(INVALID_SERVER_CERTIFICATES))(
    'refuses a server certificate %s',
    async (_, make) => expect(await trusts(await make(authority))).toBe(false),
  );
});

it('a peer needs only the cluster key where clients need a certificate', async () => {
  const key = Buffer.alloc(32, 1);
  const required = ['--tls-ca', caFile, '--tls-client-auth', 'required'];
  const flags = [...serverFlags, ...required, '--cluster-key', key.toString('hex')];
  const { port } = await start(flags, { tls: { ca, ...(await issue()) } });
  expect(await tryLink(port, key)).toBe('up');
  expect(await tryLink(port, Buffer.alloc(32, 2))).toBe('key rejected');
});

describe('a cluster of three', () => {
  const token = 'open-sesame';
  const environment = { ORLOP_AUTH_TOKEN: token };
  const headers = { authorization: `Bearer ${token}` };

  /** Returns a function that starts node `n`. The nodes alternate between the listeners. */
  async function launcher(name: string) {
    const gossipPorts = await freePorts(3);
    const ports = [await freePort(), await freePort(), await freePort()];
    const seeds = gossipPorts.map((port) => `127.0.0.1:${port}`).join(',');
    return (n: number, tlsFlags: readonly string[]): Promise<TestServer> => {
      const flags = [
        ...['--name', `n${n}`, '--port', `${ports[n]}`, '--gossip-port', `${gossipPorts[n]}`],
        ...['--join', seeds, '--memory', '16mb', '--data-dir', join(folder, `${name}-${n}`)],
        ...['--listener', LISTENER_NAMES[n % LISTENER_NAMES.length] ?? '', ...tlsFlags],
      ];
      const tls = tlsFlags.length > 0 ? { ca } : undefined;
      return start(flags, { environment, tls, skipReadiness: true });
    };
  }

  async function call(server: TestServer, path: string, method = 'GET') {
    const init = { method, headers: { ...headers, 'orlop-level': 'all' } };
    const url = server.httpUrl + path;
    if (url.startsWith('https:')) return fetchTls(url, { ca }, init);
    const reply = await fetch(url, init);
    return { status: reply.status, body: await reply.text() };
  }

  /** Waits until each node can write to all three. */
  async function waitForLinks(nodes: readonly TestServer[]): Promise<void> {
    for (const node of nodes) {
      const state = async (): Promise<string> => {
        const { body } = await call(node, '/cache/cluster/nodes');
        const { topology } = JSON.parse(body) as MembersDocument;
        const ready = await call(node, '/readyz');
        const put = await call(node, '/v1/keys/link', 'PUT');
        return `${topology?.members.length} ${topology?.migrating} ${ready.status} ${put.status}`;
      };
      await expect.poll(state).toBe('3 false 200 204');
    }
  }

  it('serves quorum writes and the CLI, and a client verifies each node @nightly', async () => {
    const launch = await launcher('tls');
    const misnamed = await makeCertificate({ issuer: authority, hosts: ['localhost'] });
    const lastFlags = writeCertificate(folder, 'last', await issue());
    const nodes = await Promise.all(
      [serverFlags, serverFlags, lastFlags].map((flags, n) => launch(n, [...flags, ...OPTIONAL])),
    );
    await waitForLinks(nodes);
    const [seed = '', second = '', last = ''] = nodes.map(({ url }) => url);
    const outcomes = new Map<string, string>();
    const follow = (): Client =>
      open(seed, {
        token,
        level: 'quorum',
        onEvent: (event) => {
          if (event.type === 'connected') outcomes.set(event.url, 'connected');
          if (event.type === 'disconnected') outcomes.set(event.url, event.error.message);
        },
      });
    const client = follow();
    const keys = Array.from({ length: 50 }, (_, n) => `key ${n}`);
    await Promise.all(keys.map((key) => client.set(key, key)));
    expect(await Promise.all(keys.map((key) => client.get(key)))).toEqual(keys);
    for (const url of [second, last]) {
      await expect.poll(() => outcomes.get(`${url}/v1`)).toBe('connected');
    }

    const variables = { ...environment, ORLOP_CLIENT_TLS_CA: caFile };
    const connection = ['--url', seed, '--timeout', '60s'];
    const file = join(folder, 'cluster.backup');
    const backup = ['backup', '--cluster', file, '--tls-ca', caFile, ...connection];
    expect(await orlop(backup, { variables: environment })).toMatchObject({ code: 0 });
    const commands = [['restore', file], ['stats'], ['cluster', 'nodes'], ['get', 'key 1']];
    for (const command of commands) {
      expect(await orlop([...command, ...connection], { variables })).toMatchObject({ code: 0 });
    }

    writeCertificate(folder, 'last', misnamed);
    await expect.poll(() => firstAttempt(last, { ca })).toContain('altnames');
    const status = async () => (await call(nodes[0] as TestServer, '/cache/cluster/status')).body;
    await expect.poll(status).toMatch(/"degraded".*the TLS certificate of n2 is not valid/);
    const later = follow();
    await Promise.all(keys.map((key) => later.get(key)));
    await expect.poll(() => outcomes.get(`${last}/v1`)).toContain('altnames');
  });

  it('switches to TLS by a rolling restart @nightly', async () => {
    const launch = await launcher('rolling');
    const nodes = await Promise.all([0, 1, 2].map((n) => launch(n, [])));
    await waitForLinks(nodes);
    for (const n of nodes.keys()) {
      await nodes[n]?.stop();
      nodes[n] = await launch(n, serverFlags);
      await waitForLinks(nodes);
    }
  });
});

describe('the command line', () => {
  it('makes certificates that a node and a client accept, and reuses the CA', async () => {
    const dir = join(folder, 'dev');
    const file = (name: string): string => join(dir, `${name}.pem`);
    expect((await orlop(['cert', 'dev', '--dir', dir, '--client', 'alice'])).code).toBe(0);
    const firstCa = readFileSync(file('ca'), 'utf8');
    expect((await orlop(['cert', 'dev', '--dir', dir, '--host', 'cache.example'])).code).toBe(0);
    const parse = (name: string) => new X509Certificate(readFileSync(file(name)));
    expect(parse('client-alice').subject).toBe('CN=alice');
    expect(parse('server').checkHost('cache.example')).toBeDefined();
    expect(parse('server').checkIP('::1')).toBeDefined();
    for (const name of ['ca', 'server', 'client-alice']) {
      expect(statSync(file(`${name}-key`)).mode & 0o777).toBe(0o600);
    }
    const pair = (name: string) => ['--tls-cert', file(name), '--tls-key', file(`${name}-key`)];
    const trust = ['--tls-ca', file('ca')];
    const flags = [...pair('server'), ...trust, '--tls-client-auth', 'optional'];
    const { port } = await start(flags, { tls: { ca: firstCa } });
    const ping = ['ping', '--url', `localhost:${port}`, '--timeout', '60s', ...trust];
    expect((await orlop([...ping, ...pair('client-alice')])).code).toBe(0);
    const stats = ['stats', ...ping.slice(1), ...pair('server')];
    expect((await orlop(stats)).stderr).toContain('cannot reach https://localhost');
  });

  it('says in one line that a node has no TLS, over WebSocket and HTTP', async () => {
    const server = await startServer();
    servers.push(server);
    for (const command of ['ping', 'stats']) {
      const { stderr } = await orlop([command, '--url', `wss://127.0.0.1:${server.port}`]);
      expect(stderr).toMatch(/^orlop: cannot [\w ]+ \S+: the other side does not use TLS.*\n$/);
    }
  });

  it.each([['serve'], ['config', '--check']])('%s reports a broken file', async (...command) => {
    const expired = await makeCertificate({ validDays: [-2, -1] });
    const run = await orlop([...command, ...writeCertificate(folder, 'expired', expired)]);
    expect(run.code).toBe(2);
    expect(run.stderr).toMatch(/expired\.pem, line 1: the certificate expired on .* Renew it/);
  });

  it.each([
    [['cert', 'dev', '--dir', folder, '--client', '../x'], '--client must be'],
    [['cert', 'dev', '--dir', folder, '--host', 'a:1'], '--host must be'],
    [['cert', 'dev', '--dir', folder], 'ca-key.pem: no such file'],
    [['stats', '--url', 'http://localhost:1', '--tls-ca', caFile], 'is not encrypted'],
    [['ping', '--tls-cert', caFile], 'both --tls-cert and --tls-key'],
  ])('rejects %j', async (args, message) => {
    expect(await orlop(args)).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
  });
});
