/** Tests the TLS transports below the level of a node. */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createServer } from 'node:net';
import { connect, createServer as createTlsServer } from 'node:tls';
import { describe, expect, it, onTestFinished } from 'vitest';
import { WebSocketServer } from 'ws';
import { systemRandom } from '../../src/base/random.js';
import { systemTimers } from '../../src/base/timers.js';
import { NO_CREDENTIALS } from '../../src/cluster/transport/peerCredentials.js';
import { PeerLink } from '../../src/cluster/transport/peerLink.js';
import { PEER_LINK_HEADER } from '../../src/security/remoteEndpoint.js';
import type { TlsCredentials } from '../../src/security/tlsFiles.js';
import { openLoadingServer } from '../../src/server/listeners/loadingServer.js';
import { remoteEndpointOf } from '../../src/server/listeners/node/nodeExchange.js';
import { TlsAcceptor } from '../../src/server/listeners/tlsAcceptor.js';
import { loadBinding } from '../../src/server/listeners/uws/binding.js';
import { createSslApp } from '../../src/server/listeners/uws/sslApp.js';
import { remoteEndpointOf as uwsEndpointOf } from '../../src/server/listeners/uws/uwsApp.js';
import { MAX_RECORD_BYTES } from '../../src/sockets/tlsRecords.js';
import { listenInTest } from '../support/listen.js';
import { fetchTls, makeAuthority, makeCertificate } from './support/certificates.js';
import { LISTENER_NAMES } from './support/listeners.js';

const HOST = '127.0.0.1';
const authority = await makeAuthority();
const ca = authority.cert;
const { cert, key } = await makeCertificate({ issuer: authority });
const alice = await makeCertificate({ issuer: authority, name: 'alice' });

/** Starts a server that responds with the certificate of the remote endpoint. */
async function echoCertificate(listener: string, tls: TlsCredentials): Promise<number> {
  if (listener === 'portable') {
    const http = createHttpServer((request, reply) =>
      reply.end(remoteEndpointOf(request).certificate),
    );
    const acceptor = new TlsAcceptor(tls, 60_000, (socket) => http.emit('connection', socket));
    return listenInTest(createServer((socket) => acceptor.accept(socket)));
  }
  const binding = await loadBinding();
  if ('reason' in binding) throw new Error(binding.reason);
  const app = createSslApp(binding, tls);
  onTestFinished(() => void app.close());
  app.any('/*', (reply, request) => reply.end(uwsEndpointOf(reply, request).certificate));
  // A node never lets uWebSockets.js listen, so its types lack these methods.
  const server = app as typeof app & {
    listen(host: string, port: number, flags: number, done: (socket: object | false) => void): void;
  };
  const calls = binding as typeof binding & { us_socket_local_port(socket: object): number };
  return new Promise((resolve) => {
    server.listen(HOST, 0, 0, (socket) => resolve(socket ? calls.us_socket_local_port(socket) : 0));
  });
}

describe.each(LISTENER_NAMES)('the remote endpoint (%s)', (listener) => {
  it('has the verified certificate, or none', async () => {
    const url = `https://${HOST}:${await echoCertificate(listener, { cert, key, ca })}`;
    const { body } = await fetchTls(url, { ca, ...alice });
    expect(new X509Certificate(body).subject).toBe('CN=alice');
    expect(await fetchTls(url, { ca })).toEqual({ status: 200, body: '' });
  });

  it('has no certificate if clients are not asked for one', async () => {
    const url = `https://${HOST}:${await echoCertificate(listener, { cert, key })}`;
    expect(await fetchTls(url, { ca, ...alice })).toEqual({ status: 200, body: '' });
  });

  it('has no certificate when a refused client resumes its session', async () => {
    const port = await echoCertificate(listener, { cert, key, ca });
    const forged = await makeCertificate({ name: 'alice' });
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      let session: Buffer | undefined;
      let received = '';
      for (let attempt = 0; attempt < 2; attempt++) {
        const socket = connect({ host: HOST, port, ca, ...forged, maxVersion, session });
        socket.on('session', (ticket) => (session = ticket)).on('error', () => {});
        socket.on('data', (chunk) => (received += chunk));
        socket.write('GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n');
        await new Promise((resolve) => socket.on('close', resolve));
      }
      expect(received).toBe('');
    }
  });
});

it('the loading server speaks TLS', async () => {
  const server = await openLoadingServer(HOST, 0, () => ({ pass: 1, share: 0.5 }), { cert, key });
  onTestFinished(() => server.close());
  const url = `https://${HOST}:${server.port}`;
  expect((await fetchTls(`${url}/livez`, { ca })).status).toBe(200);
  expect((await fetchTls(`${url}/readyz`, { ca })).body).toContain('"percent":50');
});

describe('a peer link', () => {
  function startLink(port: number, hasTls: boolean, name = 'a'): PeerLink {
    const link = new PeerLink({
      host: HOST,
      port,
      name,
      expected: () => undefined,
      credentials: { ...NO_CREDENTIALS, hasTls },
      timers: systemTimers,
      random: systemRandom,
      onUp: () => {},
      onDown: () => {},
      onResponses: () => {},
    });
    link.start();
    return link;
  }

  it.each([false, true])('sends its header (TLS: %s)', async (hasTls) => {
    const http = createHttpServer();
    const secure = createTlsServer({ cert, key }, (socket) => http.emit('connection', socket));
    const link = startLink(await listenInTest(hasTls ? secure : http), hasTls);
    const [request, socket] = await once(http, 'upgrade');
    link.stop();
    socket.destroy();
    expect(request.headers[PEER_LINK_HEADER]).toBe('1');
  });

  it('without a key sends the small TLS records that uWebSockets.js needs', async () => {
    const http = createHttpServer();
    const secure = createTlsServer({ cert, key }, (socket) => http.emit('connection', socket));
    const link = startLink(await listenInTest(secure), true, 'a'.repeat(3 * MAX_RECORD_BYTES));
    const [socket, request] = await once(new WebSocketServer({ server: http }), 'connection');
    // Node emits each record by itself.
    const sizes: number[] = [];
    request.socket.on('data', (record: Buffer) => sizes.push(record.length));
    await once(socket, 'message');
    link.stop();
    socket.terminate();
    expect(Math.max(...sizes)).toBe(MAX_RECORD_BYTES);
  });
});
