import { once } from 'node:events';
import { connect, createServer } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { messageOf } from '../../../src/base/errors.js';
import { listenInTest } from '../../support/listen.js';

describe('messageOf', () => {
  test('leaves an ordinary message as it is, and converts what is not an error', () => {
    expect(messageOf(new Error('write EPIPE'))).toBe('write EPIPE');
    expect(messageOf(404)).toBe('404');
  });

  test("gives only the reason of a TLS failure, without OpenSSL's source location", async () => {
    // Without a certificate, the server refuses every handshake.
    const server = createServer();
    const port = await listenInTest(server);
    const [error] = await once(connect({ host: '127.0.0.1', port }), 'error');
    expect(messageOf(error)).toMatch(/^TLS failed: [\w/]+ alert handshake failure$/);
  });
});
