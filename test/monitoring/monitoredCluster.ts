/** Three real nodes with every feature that has metrics, and a client that keeps them busy. */
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { connect } from '../../src/client/index.js';
import {
  makeAuthority,
  makeCertificate,
  type TestCertificate,
  writeCertificate,
} from '../e2e/support/certificates.js';
import { freePorts } from '../e2e/support/ports.js';
import { keyOf, type SecretFolder, usersFile } from '../e2e/support/security.js';
import { startServer, type TestServer } from '../e2e/support/server.js';

export interface MonitoredCluster {
  readonly authority: TestCertificate;
  readonly nodes: Readonly<Record<'a' | 'b' | 'c', TestServer>>;
  /** A remote cluster of one node, with the same key. */
  readonly remote: TestServer;
}

/** The certificate of each node is `NAME.pem` in `folder`, and expires tomorrow. */
export async function startMonitoredCluster(folder: SecretFolder): Promise<MonitoredCluster> {
  const authority = await makeAuthority();
  const ports = await freePorts(3);
  const keyFile = folder.write('cluster-key', randomBytes(32).toString('base64'));
  const remote = await startServer({
    flags: [
      ...['--cluster', 'west', '--cluster-key-file', keyFile, '--memory', '16mb'],
      ...writeCertificate(folder.path, 'west', await makeCertificate({ issuer: authority })),
    ],
    tls: { ca: authority.cert },
  });
  const shared = {
    remote: `west=wss://127.0.0.1:${remote.port}`,
    join: ports.map((port) => `127.0.0.1:${port}`).join(','),
    memory: '16mb',
    'max-value': '64kb',
    quota: '1=64kb:volatile',
    tier: 'ssd:256mb',
    'cluster-key-file': keyFile,
    'users-file': folder.write(
      'users.yaml',
      usersFile({ app: ['writer'], prometheus: ['monitor'] }),
    ),
    'tls-ca': folder.write('ca.pem', authority.cert),
    'tls-client-auth': 'optional',
  };
  const start = async (name: string, at: number): Promise<TestServer> => {
    const settings = {
      ...shared,
      name,
      'gossip-port': ports[at],
      'data-dir': join(folder.path, name),
    };
    const flags = [
      ...Object.entries(settings).flatMap(([flag, value]) => [`--${flag}`, String(value)]),
      ...writeCertificate(folder.path, name, await makeCertificate({ issuer: authority })),
    ];
    return startServer({ flags, tls: { ca: authority.cert } });
  };
  const [a, b, c] = await Promise.all([start('a', 0), start('b', 1), start('c', 2)]);
  return { authority, nodes: { a, b, c }, remote };
}

/** Writes more than fits in memory and reads old keys, which come from the tier, until aborted. */
export async function runLoad(
  { authority, nodes }: MonitoredCluster,
  signal: AbortSignal,
): Promise<void> {
  const client = connect(nodes.a.url, { tls: { ca: authority.cert }, credentials: keyOf('app') });
  const value = randomBytes(48 * 1024);
  const keys = 500;
  for (let at = 0; !signal.aborted; at++) {
    // A write may time out on a busy machine. The test checks the metrics, not the responses.
    await Promise.allSettled([
      client.set(`key-${at % keys}`, value),
      client.get(`key-${(at + 1) % keys}`),
    ]);
    if (at >= keys) await wait(50);
  }
  await client.close();
}
