import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { LAZY_CALL_RUNNER } from '../../../../src/node/commandRunner.js';
import { DRAINING, SharedState } from '../../../../src/pipeline/sharedState.js';
import { Refusal } from '../../../../src/security/accessControl.js';
import type { ClientPrincipal } from '../../../../src/security/clientPrincipal.js';
import { parseFirewallFile } from '../../../../src/security/firewallFile.js';
import { createSharedTables } from '../../../../src/security/rateLimitTables.js';
import type { SecurityPolicy } from '../../../../src/security/securityPolicy.js';
import type { TlsCredentials } from '../../../../src/security/tlsFiles.js';
import { parseUsersFile } from '../../../../src/security/usersFile.js';
import { listenOn } from '../../../../src/server/listeners/listenOn.js';
import type { ClientConnection } from '../../../../src/server/ports/clientConnection.js';
import { PortAcceptor } from '../../../../src/server/ports/portAcceptor.js';
import { ServerThread } from '../../../../src/server/serverThread.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { DAY_MS, makeAuthority, makeCertificate } from '../../../e2e/support/certificates.js';
import { keyOf, usersFile } from '../../../e2e/support/security.js';
import { LIMITS } from '../../../support/connectionHarness.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';

const TIMEOUT_MS = 5000;
const FAST_POLL = { interval: 1 };
const users = (...names: string[]) =>
  parseUsersFile(usersFile(Object.fromEntries(names.map((name) => [name, ['writer']]))), 'users');
const firewall = (text: string) => parseFirewallFile(text, 'firewall');

async function setUp(policy?: SecurityPolicy, tls?: TlsCredentials) {
  const { store, lane, timers } = new PipelineHarness();
  timers.advance(Date.now() - timers.nowMs());
  const sharedState = SharedState.create(1);
  const thread = new ServerThread({
    callRunner: LAZY_CALL_RUNNER,
    store,
    lane,
    sharedState,
    timers,
    clock: timers,
    random: seededRandom(1),
    limits: { ...LIMITS, maxConnections: 3, frameTimeoutMs: TIMEOUT_MS },
    security: policy && { policy, tables: createSharedTables(16, new Uint8Array(32)) },
    writeAudit: () => {},
    handleAdmin: () => Promise.reject(new Error('unexpected admin request')),
    cluster: new ClusterView(),
    log: undefined,
    clusterState: undefined,
    onFailure: (error) => expect.fail(String(error)),
  });
  thread.stop();
  const served: ClientConnection[] = [];
  const options = { name: 'test', alpnProtocols: ['h2'], serve: served.push.bind(served) };
  const acceptor = new PortAcceptor(thread, options, tls);
  const server = createServer((socket) => acceptor.accept(socket));
  const port = await listenOn(server, '127.0.0.1', 0);
  onTestFinished(() => {
    server.close();
    acceptor.destroy();
  });
  /** Connects, and returns both ends once the acceptor has seen the socket. */
  const open = async (): Promise<{ client: Socket; socket: Socket }> => {
    const client = connect(port, '127.0.0.1').on('error', () => {});
    const [socket] = await once(server, 'connection');
    return { client, socket };
  };
  const openServed = async (): Promise<ClientConnection> => {
    expect((await open()).socket.destroyed).toBe(false);
    return served.at(-1) as ClientConnection;
  };
  return { thread, timers, sharedState, acceptor, port, served, open, openServed };
}

async function userOf(connection: ClientConnection | undefined, token: string) {
  const login = await connection?.login(token);
  return login instanceof Refusal ? login.status : (login as ClientPrincipal).userName;
}

async function close({ socket }: { socket: Socket }): Promise<void> {
  await once(socket.destroy(), 'close');
}

describe('a port refuses a socket', () => {
  it.each([
    ['of the node', undefined, 3],
    ['of its address', { firewall: firewall('per-address: { connections: 2 }') }, 2],
  ])('beyond the limit %s, until another closes', async (_, policy, limit) => {
    const { open, openServed, sharedState } = await setUp(policy);
    const first = await openServed();
    for (let n = 1; n < limit; n++) await openServed();
    expect((await open()).socket.destroyed).toBe(true);
    expect(sharedState.connections).toBe(limit);
    await close(first);
    await openServed();
  });

  it('from a denied address, before the TLS handshake', async () => {
    const policy = { firewall: firewall('deny: [127.0.0.0/8]') };
    const { open, sharedState } = await setUp(policy, await makeCertificate());
    expect([(await open()).socket.destroyed, sharedState.connections]).toEqual([true, 0]);
  });

  it('while the node drains', async () => {
    const { open, sharedState } = await setUp();
    sharedState.state = DRAINING;
    expect((await open()).socket.destroyed).toBe(true);
  });
});

it('an unused connection that needs no login stays open, under TCP keepalive', async () => {
  const { open, timers } = await setUp();
  const { socket } = await open();
  const setKeepAlive = vi.spyOn(socket, 'setKeepAlive');
  timers.advance(3 * TIMEOUT_MS);
  expect(setKeepAlive).toHaveBeenCalledWith(true, expect.any(Number));
  expect(socket.destroyed).toBe(false);
});

describe('a port closes a connection', () => {
  it('whose TLS handshake does not finish', async () => {
    const { open, timers } = await setUp(undefined, await makeCertificate());
    const { client, socket } = await open();
    client.write(Uint8Array.of(0x16, 3, 1));
    timers.advance(TIMEOUT_MS);
    expect(socket.destroyed).toBe(true);
  });

  it('that never logs in, or whose login is revoked and not renewed', async () => {
    const { openServed, timers, thread } = await setUp({ users: users('a', 'b') });
    const all = [await openServed(), await openServed(), await openServed()];
    const logins = ['wrong', keyOf('a'), keyOf('b')].map((token, n) => userOf(all[n], token));
    expect(await Promise.all(logins)).toEqual(['UNAUTHENTICATED', 'a', 'b']);
    timers.advance(TIMEOUT_MS);
    expect(all.map(({ socket }) => socket.destroyed)).toEqual([true, false, false]);
    thread.setPolicy({ users: users('b') });
    expect(await userOf(all[1], keyOf('a'))).toBe('UNAUTHENTICATED');
    timers.advance(2 * TIMEOUT_MS);
    expect(all.map(({ socket }) => socket.destroyed)).toEqual([true, true, false]);
  });
});

it('a connection counts against the cap of the user of its latest login', async () => {
  const policy = { users: users('a', 'b'), firewall: firewall('per-user: { connections: 1 }') };
  const { openServed } = await setUp(policy);
  const [first, second] = [await openServed(), await openServed()];
  expect(await first.login(keyOf('a'))).toBe(await first.login(keyOf('a')));
  expect(await userOf(second, keyOf('a'))).toBe('RATE_LIMITED');
  expect(await userOf(first, keyOf('b'))).toBe('b');
  expect(await userOf(second, keyOf('a'))).toBe('a');
  await close(first);
  expect(await userOf(second, keyOf('b'))).toBe('b');
});

it('TLS uses ALPN, and a required certificate is a login until it expires', async () => {
  const issuer = await makeAuthority();
  const { cert, key } = await makeCertificate({ name: 'a', issuer });
  const ca = issuer.cert;
  const policy = { users: users('a'), requiresCertificate: true };
  const { port, served, timers, sharedState } = await setUp(policy, { cert, key, ca });
  const options = { port, host: '127.0.0.1', ca, ALPNProtocols: ['h2'] };
  await new Promise((done) =>
    connectTls(options)
      .on('error', () => {})
      .on('close', done)
      .resume(),
  );
  await expect.poll(() => sharedState.connections, FAST_POLL).toBe(0);
  expect(served).toEqual([]);
  const client = connectTls({ ...options, cert, key }).on('error', () => {});
  await expect.poll(() => served.length, FAST_POLL).toBe(1);
  timers.advance(3 * TIMEOUT_MS);
  expect(served[0]?.socket.destroyed).toBe(false);
  expect([client.alpnProtocol, await userOf(served[0], '')]).toEqual(['h2', 'a']);
  timers.nowMs = () => Date.now() + 2 * DAY_MS;
  expect(await userOf(served[0], '')).toBe('UNAUTHENTICATED');
});
