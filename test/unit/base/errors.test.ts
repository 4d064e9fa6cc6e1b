import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { connect, createServer } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { messageOf } from '../../../src/base/errors.js';

describe('messageOf', () => {
  test('leaves an ordinary message as it is, and converts what is not an error', () => {
    expect(messageOf(new Error('write EPIPE'))).toBe('write EPIPE');
    expect(messageOf(404)).toBe('404');
  });

  test("gives only the reason of a TLS failure, without OpenSSL's source location", async () => {
    // Without a certificate, the server refuses every handshake.
    const server = createServer().listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const [error] = await once(connect({ host: '127.0.0.1', port }), 'error');
    expect(messageOf(error)).toMatch(/^TLS failed: [\w/]+ alert handshake failure$/);
  });
});
