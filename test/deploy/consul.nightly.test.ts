/** Real nodes with a real Consul agent. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { makeAuthority, makeCertificate, writeCertificate } from '../e2e/support/certificates.js';
import { fetchNodes } from '../e2e/support/cluster.js';
import { freePort } from '../e2e/support/ports.js';
import type { TestServer } from '../e2e/support/server.js';
import { tempDir } from '../support/tempDir.js';
import { ConsulAgent, MANAGEMENT_TOKEN } from './support/consul.js';
import { expectOneCluster, formRepeatedly, POLL, startNode } from './support/formation.js';

async function createAgent(settings: readonly string[] = []): Promise<ConsulAgent> {
  const agent = await ConsulAgent.create(settings);
  onTestFinished(() => agent.kill());
  return agent;
}

async function start(name: string, url: string, ...flags: string[]): Promise<TestServer> {
  const node = await startNode(name, ['--discovery', 'consul', '--consul-url', url, ...flags]);
  onTestFinished(async () => void (await node.stop('SIGKILL')));
  return node;
}

function expectListed(agent: ConsulAgent, nodes: readonly TestServer[], status: string) {
  const expected = Object.fromEntries(nodes.map(({ port }) => [port, status]));
  return expect.poll(() => agent.statuses('orlop'), POLL).toEqual(expected);
}

it('forms a cluster that outlives the agent, registers again, and deregisters', async () => {
  const agent = await createAgent();
  const [a, b] = await Promise.all([start('a', agent.url), start('b', agent.url)]);
  await expect.poll(a.output, POLL).toContain('ECONNREFUSED');
  await agent.start();
  await expectListed(agent, [a, b], 'warning');
  const c = await start('c', agent.url);
  const clusterId = await expectOneCluster([a, b, c]);
  await expectListed(agent, [a, b, c], 'passing');

  const { topology } = await fetchNodes(c);
  await agent.kill();
  await expect.poll(c.output, POLL).toContain('Consul discovery failed');
  await expect.poll(c.output, POLL).toContain('Consul registration failed');
  expect((await fetch(`${c.httpUrl}/v1/keys/k`, { method: 'PUT', body: 'v' })).ok).toBe(true);
  await expect.poll(async () => (await fetch(`${a.httpUrl}/v1/keys/k`)).text(), POLL).toBe('v');
  expect((await fetchNodes(c)).seeds).toHaveLength(3);
  expect((await fetchNodes(c)).topology).toEqual(topology);

  await agent.start();
  await expectListed(agent, [a, b, c], 'passing');
  const d = await start('d', agent.url);
  expect(await expectOneCluster([a, b, c, d])).toBe(clusterId);
  expect(await d.stop()).toEqual({ code: 0, signal: null });
  await expectListed(agent, [a, b, c], 'passing');

  agent.signal('SIGSTOP');
  expect(await c.stop()).toEqual({ code: 0, signal: null });
  expect(c.output()).toContain('failed to deregister from Consul');
}, 900_000);

it('works over HTTPS with the documented ACL policy, and never logs a token', async () => {
  const folder = tempDir();
  const issuer = await makeAuthority({ name: 'authority' });
  const [, cert, , key] = writeCertificate(folder, 'agent', await makeCertificate({ issuer }));
  const [caFile, tokenFile] = [join(folder, 'ca.pem'), join(folder, 'token')];
  writeFileSync(caFile, issuer.cert);
  const port = await freePort();
  const tokens = `tokens { master = "${MANAGEMENT_TOKEN}" agent = "${MANAGEMENT_TOKEN}" }`;
  const agent = await createAgent([
    'primary_datacenter = "dc1"',
    `acl { enabled = true default_policy = "deny" ${tokens} }`,
    `ports { https = ${port} }`,
    `cert_file = "${cert}"`,
    `key_file = "${key}"`,
  ]);
  await agent.start();
  await agent.request('PUT', 'acl/policy', {
    Name: 'orlop',
    Rules: 'service "orlop" { policy = "write" }\nnode_prefix "" { policy = "read" }',
  });
  const { SecretID } = await agent.request<{ SecretID: string }>('PUT', 'acl/token', {
    Policies: [{ Name: 'orlop' }],
  });

  writeFileSync(tokenFile, 'wrong-token');
  const flags = ['--consul-ca', caFile, '--consul-token-file', tokenFile, '--log-level', 'debug'];
  const url = `https://127.0.0.1:${port}`;
  const nodes = await Promise.all(['a', 'b', 'c'].map((name) => start(name, url, ...flags)));
  for (const node of nodes) await expect.poll(node.output, POLL).toContain('HTTP status 403');
  writeFileSync(tokenFile, SecretID);
  await expectOneCluster(nodes);
  await expectListed(agent, nodes, 'passing');
  for (const node of nodes) {
    await node.stop();
    expect(node.output()).not.toMatch(new RegExp(`wrong-token|${SecretID}`));
  }
  await expectListed(agent, [], 'passing');
}, 900_000);

it('forms one cluster 20 times', async () => {
  const agent = await createAgent();
  await agent.start();
  const flags = ['--discovery', 'consul', '--consul-url', agent.url];
  await formRepeatedly('test/deploy/consul', flags);
}, 1_800_000);
