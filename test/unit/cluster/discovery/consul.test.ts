import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { consulSource } from '../../../../src/cluster/discovery/consul.js';
import { PROVIDER_SEEDS_MAX } from '../../../../src/cluster/discovery/provider.js';
import { ProviderHarness, scriptedServer } from '../../../support/providerHarness.js';
import { tempDir } from '../../../support/tempDir.js';

const TOKEN = 'secret-token';

const instance = (address: unknown, Status = 'warning', cluster = 'orlop') => ({
  Service: { ID: 'id', Meta: { orlop_cluster: cluster, orlop_gossip: address } },
  Checks: [{ Status }],
});

async function setUp(tokenFile?: string) {
  const harness = new ProviderHarness();
  const agent = await scriptedServer(createServer(), harness);
  const url = `http://127.0.0.1:${agent.port}`;
  const node = { isReady: false };
  const source = consulSource(
    { provider: 'consul', url, service: 'cache', token: TOKEN, tokenFile, caFile: undefined },
    {
      ...harness.deps,
      cluster: 'orlop',
      gossipAddress: '[fd00::1]:7701',
      clientAddress: { host: 'fd00::1', port: 7700 },
      isReady: () => node.isReady,
    },
  );
  /** Responds to the next query, and returns the index that it had. */
  const respond = async (index: number | string, body: unknown): Promise<string | null> => {
    const { url, response } = await agent.next('/v1/health/service/cache');
    const text = typeof body === 'string' ? body : JSON.stringify(body);
    response.setHeader('x-consul-index', index).end(text);
    return url.searchParams.get('index');
  };
  return { harness, agent, node, respond, source: harness.start(source) };
}

describe('Consul discovery', () => {
  it('registers, reports readiness, registers again when lost, and deregisters', async () => {
    const { agent, node, source } = await setUp();
    const registration = await agent.next('/v1/agent/service/register');
    const { ID, ...definition } = JSON.parse(registration.body);
    expect(definition).toMatchObject({ Name: 'cache', Port: 7700, Check: { Status: 'warning' } });
    expect(registration.headers['x-consul-token']).toBe(TOKEN);
    registration.response.end();
    node.isReady = true;
    (await agent.next(`/check/update/service:${ID}`)).response.end();
    const heartbeat = await agent.next('/v1/agent/');
    expect(JSON.parse(heartbeat.body)).toEqual({ Status: 'passing' });
    heartbeat.response.writeHead(404).end();
    await agent.next('/register');
    const stopped = source.stop();
    (await agent.arrival(`/deregister/${ID}`)).response.end();
    await stopped;
  });

  it('stops although the agent does not respond', async () => {
    const { harness, agent, source } = await setUp();
    await agent.next('/register');
    const stopped = source.stop();
    await agent.arrival('/deregister');
    harness.fire(1_001);
    await stopped;
    expect(harness.lines).toEqual([expect.stringContaining('failed to deregister')]);
  });

  it("follows Consul's rules for the index", async () => {
    const { respond } = await setUp();
    const sent = [];
    for (const index of [7, 7, 9, 3, 0, 4, 'x', 1]) sent.push(await respond(index, []));
    expect(sent).toEqual(['0', '7', '7', '9', '0', '1', '4', '0']);
  });

  it('lists the instances of its cluster, and critical ones only while there is room', async () => {
    const { harness, respond, source } = await setUp();
    const others = [instance('x:1', 'passing', 'other'), instance(7), { Service: { ID: 'web' } }];
    await respond(1, [instance('a:1'), instance('b:1', 'critical'), ...others]);
    await harness.until(() => harness.changes === 1);
    expect(source.addresses()).toEqual(['a:1', 'b:1']);
    const stale = Array.from({ length: 100 }, (_, at) => instance(`c:${at + 1}`, 'critical'));
    await respond(2, [...stale, instance('z:1')]);
    await harness.until(() => harness.changes === 2);
    expect(source.addresses()).toHaveLength(PROVIDER_SEEDS_MAX);
    expect(source.addresses()).toContain('z:1');
  });

  it('keeps its seeds through garbage and errors, and never logs the token', async () => {
    const { harness, agent, respond, source } = await setUp();
    await respond(1, [instance('a:1')]);
    const sendGarbage = ['', TOKEN, {}, [null], [{ ...instance('b:1'), Checks: 1 }]].map(
      (body) => () => respond(2, body),
    );
    const sendStatus = [101, 302, 403, 500].map((status) => async () => {
      const headers = { location: '/', connection: 'upgrade', upgrade: 'x' };
      (await agent.next('/health/')).response.writeHead(status, headers).end(TOKEN);
    });
    for (const [at, send] of [...sendGarbage, ...sendStatus].entries()) {
      await send();
      await harness.until(() => harness.lines.length > at);
      expect(source.addresses()).toEqual(['a:1']);
      harness.nowMs += 60_000;
    }
    expect(harness.lines.join()).toContain('403: consul-token needs service:write');
    expect(harness.lines.join()).not.toContain(TOKEN);
  });

  it('reads the token file for each request', async () => {
    const folder = tempDir();
    writeFileSync(join(folder, 'token'), 'first\n');
    const { agent, respond } = await setUp(join(folder, 'token'));
    writeFileSync(join(folder, 'token'), 'second\n');
    await respond(1, []);
    expect((await agent.next('/health/')).headers['x-consul-token']).toBe('second');
  });
});
