/** The server's side of the TLS handshake on node:tls, for sockets that are already accepted. */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { TLS_CIPHERS, type TlsCredentials } from '../../security/tlsFiles.js';

const verifiedCertificates = new WeakMap<Socket, string>();

/** The client's certificate in PEM if it was verified, and otherwise the empty string. */
export function clientCertificateOf(socket: Socket): string {
  return verifiedCertificates.get(socket) ?? '';
}

export class TlsAcceptor {
  readonly #server: Server;

  /**
   * `serve` gets the connections that complete the handshake within `timeoutMs`, with a valid
   * client certificate or with none. All others are closed.
   */
  constructor(
    credentials: TlsCredentials,
    timeoutMs: number,
    serve: (socket: Socket) => void,
    alpnProtocols?: readonly string[],
  ) {
    this.#server = createServer({
      ...credentials,
      ...(alpnProtocols && { ALPNProtocols: [...alpnProtocols] }),
      minVersion: 'TLSv1.2',
      ciphers: TLS_CIPHERS,
      // A renegotiation could replace the certificate that was verified.
      secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
      handshakeTimeout: timeoutMs,
      requestCert: credentials.ca !== undefined,
      // This would also reject a missing certificate, which is decided on with the request.
      rejectUnauthorized: false,
    });
    this.#server.on('tlsClientError', (_, socket) => socket.destroy());
    this.#server.on('secureConnection', (socket: TLSSocket) => {
      const certificate = socket.getPeerX509Certificate();
      if (certificate !== undefined && !socket.authorized) {
        socket.destroy();
        return;
      }
      if (certificate !== undefined) verifiedCertificates.set(socket, certificate.toString());
      serve(socket);
    });
  }

  /** `socket` closes when the TLS connection on it does, and the other way round. */
  accept(socket: Socket): void {
    // Otherwise a client that leaves during the handshake would hold its socket until the timeout.
    socket.allowHalfOpen = false;
    this.#server.emit('connection', socket);
  }
}
