/** Three nodes with every port, TLS, users and a firewall. Each key has two owners. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { systemRandom } from '../../../src/base/random.js';
import type { MembersDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { hashPassword } from '../../../src/security/credentialHashing.js';
import { bySet } from '../../support/sets.js';
import { waitFor } from '../../support/waitFor.js';
import {
  fetchTls,
  makeAuthority,
  makeCertificate,
  type TestCertificate,
  writeCertificate,
} from '../support/certificates.js';
import { NO_FAULTS, SHARDED } from '../support/cluster.js';
import { freePorts } from '../support/ports.js';
import { keyOf, SecretFolder, usersFile } from '../support/security.js';
import { RPC_PORT_FLAGS, startServer, type TestServer } from '../support/server.js';
import type { Consistency, ProtocolAdapter, Target } from './adapter.js';

export const MAX_VALUE_BYTES = 64 * 1024;
export const PASSWORD = 'correct horse';

const USERS = {
  root: ['admin'],
  app: ['writer'],
  viewer: ['reader'],
  shop: ['shop'],
  small: ['small'],
  slow: ['writer'],
  leaving: ['writer'],
  observer: ['monitor'],
  demoted: ['writer'],
};
const ROLES = {
  shop: [
    { allow: ['read', 'write'], prefixes: ['cart:'] },
    { allow: ['read'], prefixes: ['product:'] },
  ],
  small: [{ allow: ['read', 'write'] }],
};
const FIREWALL = {
  roles: { small: { 'max-value': '16b' } },
  users: { slow: { 'requests-per-second': 1, burst: 2 } },
  'login-backoff': { failures: 10_000 },
};

export function portOf(server: TestServer, { port }: ProtocolAdapter): number {
  return port === 'main' ? server.port : server[`${port}Port`];
}

export class SecureCluster {
  readonly servers: TestServer[] = [];
  readonly #folder = new SecretFolder();
  #authority: TestCertificate | undefined;
  #passwordHash = '';

  get #tls(): { ca: string } {
    return { ca: this.#authority?.cert ?? '' };
  }

  async start(): Promise<void> {
    const folder = this.#folder;
    const issuer = await makeAuthority();
    this.#authority = issuer;
    this.#passwordHash = await hashPassword(PASSWORD, systemRandom);
    const gossipPorts = await freePorts(3);
    const flags = [
      ...NO_FAULTS,
      ...RPC_PORT_FLAGS,
      ...['--resp-port', '0', ...SHARDED],
      ...writeCertificate(folder.path, 'server', await makeCertificate({ issuer })),
      ...['--tls-ca', folder.write('ca.pem', issuer.cert), '--tls-client-auth', 'optional'],
      ...['--users-file', this.writeUsers(), '--firewall-file', this.writeFirewall()],
      ...['--cluster-key-file', folder.write('key', randomBytes(32).toString('base64'))],
      ...['--join', gossipPorts.map((port) => `127.0.0.1:${port}`).join(',')],
      ...['--replicas', '2', '--memory', '16mb', '--max-value', `${MAX_VALUE_BYTES}b`],
      // A test may leave a connection without a login for long on a slow machine.
      ...['--frame-timeout', '10m'],
    ];
    await Promise.all(
      gossipPorts.map(async (port, n) => {
        const own = ['--name', `node-${n}`, '--gossip-port', `${port}`];
        // Without I/O threads a node starts faster, and that way of serving is covered too.
        if (n > 0) own.push('--threads', bySet({ ci: '0', nightly: '1' }));
        this.servers[n] = await startServer({ flags: [...flags, ...own], tls: this.#tls });
      }),
    );
    for (const server of this.servers)
      await waitFor(async () =>
        expect(await this.#stateOf(server)).toBe('3 members, stable, recovered'),
      );
  }

  async #stateOf(server: TestServer): Promise<string> {
    const { topology } = JSON.parse(
      await this.fetch(server, '/cache/cluster/nodes'),
    ) as MembersDocument;
    const { recovering } = JSON.parse(await this.fetch(server, '/cache/replication'));
    const state = [
      topology?.migrating ? 'migrating' : 'stable',
      recovering ? 'behind' : 'recovered',
    ];
    return `${topology?.members.length} members, ${state.join(', ')}`;
  }

  /** The body of a GET as the administrator. */
  async fetch({ httpUrl }: TestServer, path: string): Promise<string> {
    const headers = { authorization: `Bearer ${keyOf('root')}` };
    return (await fetchTls(`${httpUrl}${path}`, this.#tls, { headers })).body;
  }

  /** Sets the default level on every node. */
  async setLevel(consistency: Consistency): Promise<void> {
    const headers = {
      authorization: `Bearer ${keyOf('root')}`,
      'content-type': 'application/json',
    };
    const request = {
      method: 'POST',
      headers,
      body: JSON.stringify({ settings: { consistency } }),
    };
    const url = `${this.servers[0]?.httpUrl}/v1/settings`;
    expect((await fetchTls(url, this.#tls, request)).status).toBe(200);
  }

  /** Writes the users file with these users' roles replaced, and returns its path. */
  writeUsers(changes: Record<string, string[]> = {}, removed = ''): string {
    const file = JSON.parse(usersFile({ ...USERS, ...changes }, ROLES));
    file.users.viewer.password = this.#passwordHash;
    delete file.users[removed];
    return this.#folder.write('users.yaml', JSON.stringify(file));
  }

  writeFirewall(rules: object = {}): string {
    return this.#folder.write('firewall.yaml', JSON.stringify({ ...FIREWALL, ...rules }));
  }

  /** Without credentials. */
  target(adapter: ProtocolAdapter, node: number): Target {
    const server = this.servers[node % this.servers.length] as TestServer;
    return { host: '127.0.0.1', port: portOf(server, adapter), tls: this.#tls };
  }

  async certificateOf(name: string): Promise<NonNullable<Target['tls']>> {
    const { cert, key } = await makeCertificate({
      name,
      issuer: this.#authority as TestCertificate,
    });
    return { ...this.#tls, cert, key };
  }

  async stop(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop('SIGKILL')));
  }
}
