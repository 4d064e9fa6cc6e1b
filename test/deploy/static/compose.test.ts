/** deploy/compose.yaml passes `docker compose config`, and its files agree with each other. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { packageFile } from '../../../src/base/packageRoot.js';
import { orlop } from '../../e2e/support/cli.js';
import { promtool } from '../../monitoring/prometheus.js';
import { tempDir } from '../../support/tempDir.js';
import { composeServices, recipeServices, type Service } from '../support/compose.js';

let services: Record<string, Service>;
beforeAll(async () => {
  services = await composeServices();
});

const readYaml = (path: string) => parse(readFileSync(packageFile('deploy', path), 'utf8'));

it('publishes ports only on loopback', () => {
  const ports = Object.values(services).flatMap((service) => service.ports ?? []);
  expect(ports.map((port) => port.host_ip)).toEqual(Array(5).fill('127.0.0.1'));
});

it('advertises to clients the port that each node publishes', () => {
  const nodes = Object.values(services).filter(({ environment }) => environment?.ORLOP_NAME);
  expect(nodes).toHaveLength(3);
  for (const { environment, ports: [port] = [] } of nodes) {
    const { ORLOP_ADVERTISE_CLIENT: host, ORLOP_PORT: published } = environment ?? {};
    expect(port).toMatchObject({ host_ip: host, published, target: Number(published) });
  }
});

it('adds a Redis port to each node with compose.redis.yaml', async () => {
  const extended = await composeServices('compose.redis.yaml');
  for (const [n, name] of ['orlop-1', 'orlop-2', 'orlop-3'].entries()) {
    const [target, published] = [6379 + n, `${6379 + n}`];
    expect(extended[name]).toMatchObject({
      environment: { ...services[name]?.environment, ORLOP_RESP_PORT: published },
      ports: [...(services[name]?.ports ?? []), { host_ip: '127.0.0.1', published, target }],
    });
  }
});

it('gives the nodes of docs/production.md a valid configuration', async () => {
  const folder = tempDir();
  const { environment = {} } = (await recipeServices(folder))['cache-1'] ?? {};
  const local = Object.entries(environment).map(([name, value]) => [
    name,
    value.replace('/etc/orlop', join(folder, 'node')),
  ]);
  const variables = { ...Object.fromEntries(local), ORLOP_HOST: '0.0.0.0' };
  expect(await orlop(['config', '--check'], { variables })).toMatchObject({ code: 0 });
});

// Docker would mount an empty directory in place of a missing file.
it('mounts only files that exist', () => {
  const volumes = Object.values(services).flatMap((service) => service.volumes);
  const sources = volumes.filter(({ type }) => type === 'bind').map(({ source }) => source);
  expect(sources).not.toEqual([]);
  expect(sources.filter((source) => !existsSync(source))).toEqual([]);
});

it('has a valid Prometheus configuration', () => {
  const file = packageFile('deploy', 'compose', 'prometheus.yml');
  expect(promtool(['check', 'config', '--syntax-only', file])).toContain('SUCCESS');
});

it('gives Grafana the dashboards and the data source of deploy/monitoring', () => {
  const [provider] = readYaml('monitoring/grafana/provisioning/dashboards/orlop.yml').providers;
  const dashboards = services.grafana?.volumes.find((one) => one.target === provider.options.path);
  expect(dashboards?.source).toBe(packageFile('deploy', 'monitoring', 'grafana', 'dashboards'));
  const [original] = readYaml('monitoring/grafana/provisioning/datasources/orlop.yml').datasources;
  expect(readYaml('compose/datasource.yml').datasources).toEqual([
    { ...original, url: 'http://prometheus:9090' },
  ]);
});
