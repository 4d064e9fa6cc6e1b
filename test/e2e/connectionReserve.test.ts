/** Clients cannot take the connections and descriptors of peers, probes and administrators. */
import { once } from 'node:events';
import { Agent, get as httpGet } from 'node:http';
import { connect, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { systemRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import { createCredentials } from '../../src/cluster/transport/peerCredentials.js';
import { PeerLink } from '../../src/cluster/transport/peerLink.js';
import { deriveClusterKey } from '../../src/config/keys.js';
import { SUBPROTOCOL } from '../../src/protocol/wire.js';
import { PEER_LINK_HEADER } from '../../src/security/remoteEndpoint.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { LISTENER_NAMES } from './support/listeners.js';
import { RawSocket } from './support/rawSocket.js';
import { startServer, type TestServer } from './support/server.js';

const TOKEN = 'secret';

async function start(listener: string, flags: readonly string[]): Promise<TestServer> {
  const common = ['--threads', '1', '--cluster', 'test', '--auth-token', TOKEN, '--resp-port', '0'];
  const all = [...common, '--listener', listener, '--frame-timeout', '10m', ...flags];
  const server = await startServer({ openFiles: 300, flags: all });
  onTestFinished(async () => void (await server.stop()));
  return server;
}

function open(port: number, localAddress = '127.0.0.1'): Socket {
  const socket = connect({ port, host: '127.0.0.1', localAddress }).on('error', () => {});
  onTestFinished(() => void socket.destroy());
  return socket.resume();
}

/** Opens Redis connections until one is refused, and returns those that were served. */
async function fillWithClients(server: TestServer): Promise<Socket[]> {
  for (const served: Socket[] = []; ; ) {
    const socket = open(server.respPort);
    socket.write(`AUTH ${TOKEN}\r\n`);
    await new Promise((resolve) => socket.once('data', resolve).once('close', resolve));
    if (socket.destroyed) return served;
    served.push(socket);
  }
}

async function claimToBePeer({ url }: TestServer): Promise<RawSocket> {
  const link = new RawSocket(url, SUBPROTOCOL, { [PEER_LINK_HEADER]: '1' });
  onTestFinished(() => link.socket.terminate());
  await once(link.socket, 'open');
  return link;
}

/** Resolves when the link is up. */
function linkAsPeer({ port }: TestServer): Promise<void> {
  const keys = [deriveClusterKey(TOKEN, 'test')];
  return new Promise((resolve) => {
    const link = new PeerLink({
      host: '127.0.0.1',
      port,
      name: 'peer',
      credentials: createCredentials({ cluster: 'test', keys, authToken: TOKEN }),
      timers: systemTimers,
      random: systemRandom,
      onUp: () => resolve(),
      onDown: () => {},
      onResponses: () => {},
    });
    onTestFinished(() => link.stop());
    link.start();
  });
}

/** The status of a request on a new connection, and whether the node closes that afterwards. */
async function request({ httpUrl }: TestServer, path: string, token = '') {
  const agent = new Agent({ keepAlive: true });
  const headers = token === '' ? {} : { authorization: `Bearer ${token}` };
  const [response] = await once(httpGet(`${httpUrl}${path}`, { agent, headers }), 'response');
  agent.destroy();
  return [response.statusCode, response.headers.connection === 'close' ? 'closed' : 'kept'];
}

it('a peer is accepted beyond max-connections', async () => {
  const server = await start('auto', ['--max-connections', '3']);
  await linkAsPeer(server);
  expect(await fillWithClients(server)).toHaveLength(3);
  await linkAsPeer(server);
  expect((await (await RawSocket.open(server.url)).closed).code).toBe(1013);
});

describe.each(nightlyAfterFirst(LISTENER_NAMES))('the %s listener', (listener) => {
  it('keeps descriptors from the clients of all ports', async () => {
    const server = await start(listener, []);
    const clients = await fillWithClients(server);
    await linkAsPeer(server);
    const silent = Array.from({ length: 100 }, () => open(server.port, '127.0.0.2'));
    await expect.poll(() => silent.filter(({ closed }) => closed).length).toBeGreaterThan(80);
    await expect(claimToBePeer(server)).rejects.toThrow('503');

    await linkAsPeer(server);
    expect(await request(server, '/livez')).toEqual([200, 'closed']);
    expect(await request(server, '/metrics', TOKEN)).toEqual([200, 'kept']);
    expect(await request(server, '/metrics')).toEqual([401, 'closed']);
    expect(await request(server, '/v1/keys/k', TOKEN)).toEqual([503, 'closed']);
    await expect(RawSocket.open(server.url)).rejects.toThrow('503');
    const upload = open(server.port);
    upload.write('PUT /v1/keys/k HTTP/1.1\r\nhost: a\r\ncontent-length: 100\r\n\r\n');
    expect(String(await once(upload, 'data'))).toContain('HTTP/1.1 503');
    await expect.poll(() => upload.closed).toBe(true);

    for (const client of clients) client.destroy();
    await expect.poll(() => request(server, '/v1/keys/k', TOKEN)).toEqual([404, 'kept']);
  });
});
