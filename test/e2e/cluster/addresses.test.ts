/** Nodes that are reached at other addresses than they listen on. */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { connect } from '../../../src/client/index.js';
import type { MembersDocument } from '../../../src/protocol/http/clusterDocuments.js';
import { hasIpv6 } from '../../support/ipv6.js';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { hasMountNamespaces, withHostsFile } from '../support/mountNamespace.js';
import { PortForwarder } from '../support/portForwarder.js';
import { freePort, freePorts } from '../support/ports.js';
import type { ServerOptions, TestServer } from '../support/server.js';
import { startTemporaryServer } from '../support/temporaryServer.js';

const TOKEN = 'open-sesame';
const SECRETS = { ORLOP_AUTH_TOKEN: TOKEN, ORLOP_CLUSTER_KEY: randomBytes(32).toString('hex') };
const authorization = `Bearer ${TOKEN}`;

const temp = useTempDir();
const [peerForwarder, clientForwarder] = [new PortForwarder(), new PortForwarder()];
afterEach(() => {
  for (const forwarder of [peerForwarder, clientForwarder]) forwarder.close();
});

type Flags = Readonly<Record<string, string | number>>;

function start(flags: Flags, options: ServerOptions = {}): Promise<TestServer> {
  return startTemporaryServer({
    flags: Object.entries(flags).flatMap(([name, value]) => [`--${name}`, String(value)]),
    environment: { ...SECRETS, ORLOP_ALLOW_PLAINTEXT: 'true' },
    skipReadiness: true,
    ...options,
  });
}

async function nodesOf({ httpUrl }: TestServer): Promise<MembersDocument> {
  const reply = await fetch(`${httpUrl}/cache/cluster/nodes`, { headers: { authorization } });
  return (await reply.json()) as MembersDocument;
}

/** Waits until every node sees all others alive, and can write to all of them. */
async function expectConnected(servers: readonly TestServer[]): Promise<void> {
  for (const server of servers) {
    const state = async () => {
      const { nodes, topology } = await nodesOf(server);
      return [nodes.map(({ state }) => state), topology?.members.length, topology?.migrating];
    };
    await expect.poll(state).toEqual([servers.map(() => 'alive'), servers.length, false]);
    const request = { method: 'PUT', body: '1', headers: { authorization, 'orlop-level': 'all' } };
    const put = async () => (await fetch(`${server.httpUrl}/v1/keys/k`, request)).status;
    await expect.poll(put).toBe(204);
  }
}

async function expectOwnSeeds(servers: readonly TestServer[]): Promise<void> {
  for (const [at, server] of servers.entries()) {
    const own = async () => (await nodesOf(server)).seeds.slice(0, 3).map(({ self }) => self);
    await expect.poll(own).toEqual(servers.map((_, other) => other === at));
  }
}

test.runIf(hasIpv6)('a cluster forms over mapped ports and both IP families', async () => {
  const [gossipA = 0, gossipB = 0, gossipC = 0] = await freePorts(3);
  const inner = { host: '127.0.0.1', port: await freePort() };
  const outer = { host: '::1', port: 0 };
  const mappedPort = await peerForwarder.forwardTcp(outer, inner);
  const mappedGossip = await peerForwarder.forwardUdp(outer, { ...inner, port: gossipA });
  const clientPort = await clientForwarder.forwardTcp({ host: '127.0.0.3', port: 0 }, inner);
  const seeds = `[0:0:0:0:0:0:0:1]:${mappedGossip},[::1]:${gossipB},127.0.0.2:${gossipC}`;
  const mapped = {
    advertise: `[::1]:${mappedPort}`,
    'advertise-gossip-port': mappedGossip,
    'advertise-client': `127.0.0.3:${clientPort}`,
  };
  // The kernel sends this node's responses from 127.0.0.1, not from the address it advertises.
  const dualStack = { host: '::', advertise: '127.0.0.2', port: await freePort() };
  const flagsC = { name: 'c', join: seeds, 'gossip-port': gossipC, ...dualStack };
  const [a, b, c] = await Promise.all([
    start({ name: 'a', join: seeds, 'gossip-port': gossipA, ...inner, ...mapped }),
    start({ name: 'b', join: seeds, 'gossip-port': gossipB, host: '::1' }, { host: '[::1]' }),
    start(flagsC),
  ]);
  await expectConnected([a, b, c]);
  await expectOwnSeeds([a, b, c]);
  expect(peerForwarder.connections).toBeGreaterThan(0);
  expect(clientForwarder.connections).toBe(0);

  const cache = connect(b.url, { token: TOKEN, timeoutMs: 60_000 });
  const readAll = async (): Promise<number> => {
    await cache.getMany(Array.from({ length: 64 }, (_, n) => `key ${n}`));
    return clientForwarder.connections;
  };
  await expect.poll(readAll).toBeGreaterThan(0);
  await cache.close();

  const run = (...args: string[]) =>
    orlop([...args, '--url', b.url, '--timeout', '60s'], { variables: SECRETS });
  const { stdout } = await run('cluster', 'status');
  expect(stdout).toContain(`127.0.0.3:${clientPort}`);
  expect(stdout).toContain(`[::1]:${b.port}`);

  // The node that is asked reads the others at their peer addresses.
  const before = clientForwarder.connections;
  const backup = () => run('backup', join(temp.root, 'cluster.orlop'));
  await expect.poll(backup).toMatchObject({ code: 0 });
  expect(clientForwarder.connections).toBe(before);
});

test.runIf(hasMountNamespaces && hasIpv6)(
  'nodes advertise DNS names, and follow a name to its new address @nightly',
  async () => {
    const hostsFile = join(temp.root, 'hosts');
    // Each name also has an address at which its node does not listen.
    const setHosts = (c: string): void =>
      writeFileSync(hostsFile, `127.0.0.2 a\n::1 a b\n127.0.0.9 b\n${c} c alias-of-c\n`);
    setHosts('127.0.0.4');
    const wrapper = withHostsFile(hostsFile);
    const [gossipA = 0, gossipB = 0, gossipC = 0] = await freePorts(3);
    const inner = { host: '127.0.0.1', port: await freePort() };
    const [port, gossipPort] = [await freePort(), await freePort()];
    const forwardFrom = async (host: string): Promise<void> => {
      await peerForwarder.forwardTcp({ host, port }, inner);
      await peerForwarder.forwardUdp({ host, port: gossipPort }, { ...inner, port: gossipC });
    };
    await forwardFrom('127.0.0.4');
    const seeds = `A:${gossipA},b:${gossipB},alias-of-c:${gossipPort}`;
    const flags = (name: string, gossip: number): Flags => {
      return { name, advertise: name, join: seeds, 'gossip-port': gossip };
    };
    const mapped = { ...inner, advertise: `c:${port}`, 'advertise-gossip-port': gossipPort };
    const servers = await Promise.all([
      start({ ...flags('a', gossipA), host: '0.0.0.0' }, { wrapper }),
      start({ ...flags('b', gossipB), host: '::1' }, { wrapper, host: '[::1]' }),
      start({ ...flags('c', gossipC), ...mapped }, { wrapper }),
    ]);
    await expectConnected(servers);
    await expectOwnSeeds(servers);

    peerForwarder.close();
    setHosts('127.0.0.5');
    await forwardFrom('127.0.0.5');
    // The status asks every member over gossip, so it has their figures only if they are reached.
    const uptimes = async () => {
      const path = `${servers[0].httpUrl}/cache/cluster/status`;
      const status = await (await fetch(path, { headers: { authorization } })).json();
      return (status as { nodes: { uptime: unknown }[] }).nodes.map(({ uptime }) => uptime);
    };
    await expect.poll(uptimes).toEqual(servers.map(() => expect.any(Number)));
    await expectConnected(servers);
  },
);
