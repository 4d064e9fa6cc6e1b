/** A node whose system resolver is a socket on loopback that never answers. */
import { createSocket } from 'node:dgram';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { tempDir } from '../support/tempDir.js';
import { hasMountNamespaces, withResolverFile } from './support/mountNamespace.js';
import { request } from './support/security.js';
import { startTemporaryServer } from './support/temporaryServer.js';

/** `resolv.conf` has no port, and binding port 53 needs root. */
const canMockResolver = hasMountNamespaces && process.getuid?.() === 0;
const RESOLVER = `127.53.${process.pid % 256}.1`;

const JWT = ['--jwt-issuer', 'a', '--jwt-audience', 'b', '--jwt-jwks-url', 'https://login.test/'];
const TOKEN = `${Buffer.from('{"alg":"RS256"}').toString('base64url')}.e30.AAAA`;

it.runIf(canMockResolver).each([
  ['the main thread', ['--join', 'seed.test:7701', '--threads', '0']],
  ['an I/O thread', JWT],
])('exits while %s is in the getaddrinfo of glibc 2.36', async (_, flags) => {
  const queries: string[] = [];
  const resolver = createSocket('udp4', (query) => queries.push(query.toString('hex')));
  await new Promise<void>((resolve) => resolver.bind(53, RESOLVER, resolve));
  onTestFinished(() => void resolver.close());
  const file = join(tempDir(), 'resolv.conf');
  writeFileSync(file, `nameserver ${RESOLVER}\noptions timeout:30 attempts:2\n`);
  const wrapper = withResolverFile(file);
  const node = await startTemporaryServer({ flags, wrapper, skipReadiness: true });
  if (flags === JWT) expect((await request(node, TOKEN, '/v1/keys/k')).status).toBe(503);
  await expect.poll(() => queries.length).toBeGreaterThan(0);
  expect(await node.stop()).toEqual({ code: 0, signal: null });
  expect(node.output()).toContain('"msg":"stopped"');
  // A node that waited for the lookup would have repeated its query.
  expect(queries).toEqual([...new Set(queries)]);
});
