/** A real Prometheus scrapes a real cluster with the files of deploy/monitoring. */
import { X509Certificate } from 'node:crypto';
import { cpSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { fetchTls, makeCertificate, writeCertificate } from '../e2e/support/certificates.js';
import { keyOf, SecretFolder } from '../e2e/support/security.js';
import { ALERT_RULES, PROMETHEUS_FOLDER } from './alertRules.js';
import { type MonitoredCluster, runLoad, startMonitoredCluster } from './monitoredCluster.js';
import { type Prometheus, promtool, startPrometheus } from './prometheus.js';

const DASHBOARDS_FOLDER = packageFile('deploy', 'monitoring', 'grafana', 'dashboards');
const POLL = { timeout: 180_000, interval: 500 };
const CERTIFICATE_ALERTS = ['OrlopCertificateExpiresSoon', 'OrlopCertificateExpiryImminent'];
const VARIABLES: Readonly<Record<string, string>> = {
  cluster: 'test',
  instance: 'a',
  __rate_interval: '5m',
};

const folder = new SecretFolder();
let cluster: MonitoredCluster;
let prometheus: Prometheus;

function edit(name: string, pattern: RegExp, replacement: string): void {
  const text = readFileSync(join(folder.path, name), 'utf8');
  expect(text).toMatch(pattern);
  folder.write(name, text.replace(pattern, replacement));
}

beforeAll(async () => {
  cluster = await startMonitoredCluster(folder);
  // The series of an outcome appears with its first request: here an error and a refusal.
  for (const user of ['app', 'prometheus']) {
    const headers = { authorization: `Bearer ${keyOf(user)}` };
    const url = `${cluster.nodes.a.httpUrl}/v1/keys/key?unknown`;
    await fetchTls(url, { ca: cluster.authority.cert }, { headers });
  }
  cpSync(PROMETHEUS_FOLDER, folder.path, { recursive: true });
  folder.write('orlop/ca.pem', cluster.authority.cert);
  folder.write('orlop/api-key', `${keyOf('prometheus')}\n`);
  // The example targets are checked too, before they are replaced.
  promtool(['check', 'config', '--lint-fatal', join(folder.path, 'prometheus.yml')]);
  const targets = Object.entries(cluster.nodes).map(([instance, { port }]) => {
    return { targets: [`127.0.0.1:${port}`], labels: { cluster: 'test', instance } };
  });
  folder.write('orlop/targets.yml', JSON.stringify(targets));
  edit('prometheus.yml', /(_interval|_timeout): \w+/g, '$1: 2s');
  edit('orlop/alerts.yml', / for: \w+/g, ' for: 2s');
  prometheus = await startPrometheus(folder.path);
});

afterAll(async () => {
  await prometheus?.stop();
  await Promise.all(Object.values(cluster?.nodes ?? {}).map((node) => node.stop('SIGKILL')));
  await cluster?.remote.stop('SIGKILL');
});

async function scrape(query = ''): Promise<string> {
  const headers = { authorization: `Bearer ${keyOf('prometheus')}` };
  const url = `${cluster.nodes.a.httpUrl}/metrics${query}`;
  const { status, body } = await fetchTls(url, { ca: cluster.authority.cert }, { headers });
  expect(status).toBe(200);
  return body;
}

/** NaN, as of a percentile without observations, is drawn as no data. */
async function withoutData(queries: readonly string[]): Promise<string[]> {
  const results = await Promise.all(queries.map((query) => prometheus.query(query)));
  return queries.filter((_, at) => !results[at]?.some(({ value }) => Number.isFinite(+value[1])));
}

function interpolate(query: string): string {
  return query.replace(/\$(\w+)/g, (text, name: string) => VARIABLES[name] ?? text);
}

interface Dashboard {
  readonly panels: readonly { type: string; targets: { expr: string }[] }[];
  readonly templating: { list: readonly { type: string; query: string }[] };
}

function readDashboard(file: string): Dashboard {
  return JSON.parse(readFileSync(join(DASHBOARDS_FOLDER, file), 'utf8'));
}

function panelQueries(file: string): string[] {
  const panels = readDashboard(file).panels.filter(({ type }) => type !== 'row');
  return panels.flatMap(({ targets }) => targets.map(({ expr }) => interpolate(expr)));
}

interface Alert {
  readonly state: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

async function firingAlerts(): Promise<Alert[]> {
  const { alerts } = await prometheus.get<{ alerts: Alert[] }>('alerts');
  // The free space is that of the machine that runs the test.
  const own = alerts.filter(({ labels }) => labels.alertname !== 'OrlopDiskSpaceLow');
  return own.filter(({ state }) => state === 'firing');
}

async function firingNames(): Promise<unknown[]> {
  return [...new Set((await firingAlerts()).map(({ labels }) => labels.alertname))].sort();
}

describe('a cluster that Prometheus scrapes', () => {
  it('has data for every query of every panel', async () => {
    const queries = readdirSync(DASHBOARDS_FOLDER).flatMap(panelQueries);
    expect(queries.length).toBeGreaterThan(50);
    const loading = new AbortController();
    const load = runLoad(cluster, loading.signal);
    try {
      let missing = queries;
      await expect.poll(async () => (missing = await withoutData(missing)), POLL).toEqual([]);
    } finally {
      loading.abort();
      await load;
    }
  });

  it('has choices for the variables of the dashboards', async () => {
    const variables = readDashboard('node.json').templating.list.filter(
      ({ type }) => type === 'query',
    );
    const choices = variables.map(({ query }) => {
      const [, selector = '', label] = /^label_values\((.+), (\w+)\)$/.exec(query) ?? [];
      return prometheus.get(
        `label/${label}/values?match[]=${encodeURIComponent(interpolate(selector))}`,
      );
    });
    expect(await Promise.all(choices)).toEqual([['test'], ['a', 'b', 'c']]);
  });

  // The cases of promtool invent their series, and so would pass with a name that no node exports.
  it('has every series that an alert selects, for each alternative of a label', async () => {
    const selectors = ALERT_RULES.flatMap(
      ({ expr }) => expr.match(/\b(orlop_\w+|process_\w+|up)\b(\{.*?\})?/g) ?? [],
    ).flatMap((selector) => {
      const alternatives = /(?<==~")[^"]+/.exec(selector)?.[0];
      return (
        alternatives?.split('|').map((one) => selector.replace(alternatives, one)) ?? [selector]
      );
    });
    expect(selectors).toContain('orlop_log_state{state=~"short"}');
    await expect.poll(() => withoutData(selectors), POLL).toEqual([]);
  });

  it.each(['', '?scope=cluster'])('passes promtool check metrics at /metrics%s', async (query) => {
    const body = await scrape(query);
    for (const feature of ['log', 'tier', 'gossip', 'replication', 'remote', 'strong', 'tls']) {
      expect(body).toContain(`\norlop_${feature}_`);
    }
    expect(promtool(['check', 'metrics'], body)).toBe('');
  });

  it('fires no alert except those for its short-lived certificates', async () => {
    await expect.poll(firingNames, POLL).toEqual(CERTIFICATE_ALERTS);
  });

  it('reports the expiry of a renewed certificate', async () => {
    const renewed = await makeCertificate({ issuer: cluster.authority, validDays: [-1, 90] });
    writeCertificate(folder.path, 'a', renewed);
    const seconds = Date.parse(new X509Certificate(renewed.cert).validTo) / 1000;
    await expect
      .poll(() => scrape(), POLL)
      .toContain(`\norlop_tls_certificate_expiry_timestamp_seconds ${seconds}\n`);
  });

  it('fires the alerts for a killed node and its partitions', async () => {
    await cluster.nodes.c.stop('SIGKILL');
    await expect
      .poll(firingNames, POLL)
      .toEqual([...CERTIFICATE_ALERTS, 'OrlopNodeDown', 'OrlopUnderReplicated']);
    await expect.poll(firingAlerts, POLL).toContainEqual(
      expect.objectContaining({
        annotations: {
          summary: 'Prometheus cannot scrape c of test.',
          runbook_url: 'docs/operating/runbook.md#orlopnodedown',
        },
      }),
    );
  });

  it('fires the alerts for a lost majority', async () => {
    await cluster.nodes.b.stop('SIGKILL');
    await expect
      .poll(firingNames, POLL)
      .toEqual([
        ...CERTIFICATE_ALERTS,
        'OrlopNoMajority',
        'OrlopNodeDown',
        'OrlopShardWithoutLeader',
      ]);
  });
});
