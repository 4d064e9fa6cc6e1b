/** Runs monitoring.yml into a temporary directory, and scrapes a cluster with the result. */
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { packageFile } from '../../src/base/packageRoot.js';
import { makeCertificate } from '../e2e/support/certificates.js';
import { keyOf, SecretFolder } from '../e2e/support/security.js';
import { type MonitoredCluster, startMonitoredCluster } from '../monitoring/monitoredCluster.js';
import { startPrometheus } from '../monitoring/prometheus.js';

const OTHER_JOB = { job_name: 'other', static_configs: [{ targets: ['127.0.0.1:1'] }] };
const OTHER_RULES = 'other-rules.yml';

const folder = new SecretFolder();
let cluster: MonitoredCluster;

const pathOf = (name: string): string => join(folder.path, name);
const read = (name: string): string => readFileSync(pathOf(name), 'utf8');

/** Returns the output, whether or not the command succeeds. */
function runAnsible(...command: string[]): Promise<string> {
  const script = 'source ../test/ansible/tools.sh; "$@" </dev/null 2>&1 | cat';
  const env = {
    ...process.env,
    ANSIBLE_HOME: pathOf('home'),
    ANSIBLE_VAULT_PASSWORD_FILE: pathOf('vault-password'),
  };
  return new Promise((resolve) => {
    const options = { cwd: packageFile('ansible'), env, maxBuffer: 2 ** 26 };
    execFile('bash', ['-c', script, 'bash', ...command], options, (_, out, errors) =>
      resolve(out + errors),
    );
  });
}

function play(...flags: string[]): Promise<string> {
  return runAnsible('ansible-playbook', 'monitoring.yml', '-i', pathOf('hosts.yml'), ...flags);
}

function writeInventory(): void {
  const nodes = Object.entries(cluster.nodes).map(([name, { port }]) => [
    name,
    { orlop_address: '127.0.0.1', orlop_port: port },
  ]);
  const vars = {
    orlop_users: { prometheus: { roles: ['monitor'] }, app: { roles: ['writer'] } },
    orlop_tls_client_auth: 'required',
  };
  const host = {
    ansible_connection: 'local',
    ansible_become: false,
    ansible_pipelining: true,
    monitoring_manage_services: false,
    monitoring_prometheus_dir: pathOf('prometheus'),
    monitoring_prometheus_group: String(userInfo().gid),
    monitoring_grafana_dir: pathOf('grafana'),
    monitoring_runbook_url: 'https://wiki.example/runbook',
  };
  const inventory = {
    orlop: { hosts: Object.fromEntries(nodes), vars },
    monitoring: { hosts: { host } },
  };
  folder.write('hosts.yml', JSON.stringify(inventory));
}

/** As site.yml leaves them. */
async function writeSecrets(): Promise<string> {
  const client = await makeCertificate({ name: 'prometheus', issuer: cluster.authority });
  folder.write('vault-password', 'test');
  folder.write('.secrets/ca.pem', cluster.authority.cert);
  folder.write('.secrets/clients/prometheus.pem', client.cert);
  const key = folder.write('.secrets/clients/prometheus.key', client.key);
  const apiKeys = folder.write(
    '.secrets/api-keys/prometheus',
    `${keyOf('prometheus')}\n${keyOf('old')}\n`,
  );
  await runAnsible('ansible-vault', 'encrypt', key, apiKeys);
  expect(readFileSync(key, 'utf8')).toContain('ANSIBLE_VAULT');
  return client.key.split('\n')[1] ?? '';
}

describe('monitoring.yml', () => {
  let clientKey: string;

  beforeAll(async () => {
    cluster = await startMonitoredCluster(folder);
    const folders = [
      '.secrets/clients',
      '.secrets/api-keys',
      'prometheus',
      'grafana/provisioning/dashboards',
      'grafana/provisioning/datasources',
    ];
    for (const name of folders) mkdirSync(pathOf(name), { recursive: true });
    folder.write(`prometheus/${OTHER_RULES}`, 'groups: []');
    folder.write(
      'prometheus/prometheus.yml',
      JSON.stringify({ rule_files: [OTHER_RULES], scrape_configs: [OTHER_JOB] }),
    );
    writeInventory();
    clientKey = await writeSecrets();
  });

  afterAll(async () => {
    await Promise.all(Object.values(cluster?.nodes ?? {}).map((node) => node.stop('SIGKILL')));
    await cluster?.remote.stop('SIGKILL');
  });

  it('refuses a user without the role monitor', async () => {
    expect(await play('-e', 'monitoring_user=app')).toMatch(
      /app must be an enabled user[\s\S]*changed=0 .* failed=1/,
    );
  });

  it('installs the files, keeps the other jobs, and prints no secret', async () => {
    const output = await play('-vvv', '--diff');
    expect(output).toContain('failed=0');
    for (const text of [keyOf('prometheus'), clientKey, 'DEPRECATION'])
      expect(output).not.toContain(text);
    expect(parse(read('prometheus/prometheus.yml'))).toMatchObject({
      rule_files: [OTHER_RULES, pathOf('prometheus/orlop/alerts.yml')],
      scrape_configs: [
        OTHER_JOB,
        {
          job_name: 'orlop-orlop',
          tls_config: { key_file: pathOf('prometheus/orlop/orlop/client.key') },
        },
      ],
    });
    const modeOf = (name: string): number => statSync(pathOf(`prometheus/${name}`)).mode & 0o777;
    expect(['prometheus.yml', 'orlop/orlop/api-key', 'orlop/orlop/client.key'].map(modeOf)).toEqual(
      [0o600, 0o640, 0o640],
    );
    expect(read('prometheus/orlop/alerts.yml')).toContain(
      'https://wiki.example/runbook#orlopnodedown',
    );
    const { providers } = parse(read('grafana/provisioning/dashboards/orlop.yml'));
    expect(readdirSync(providers[0].options.path)).toEqual(['cluster.json', 'node.json']);
  });

  it('changes nothing in a second run', async () => {
    expect(await play()).toMatch(/changed=0 .* failed=0/);
  });

  it('makes Prometheus scrape every node', async () => {
    const prometheus = await startPrometheus(pathOf('prometheus'));
    const scraped = async (): Promise<unknown[]> => {
      const samples = await prometheus.query('up{job="orlop",cluster="orlop"} == 1');
      return samples.map(({ metric }) => metric.instance).sort();
    };
    try {
      await expect.poll(scraped, { interval: 500 }).toEqual(['a', 'b', 'c']);
    } finally {
      await prometheus.stop();
    }
  });
});
