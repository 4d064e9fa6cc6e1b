/** Checks of the chart that need no API server. Those that do are in ../helm.test.ts. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { packageFile } from '../../../src/base/packageRoot.js';
import { CHART, EVERYTHING, helm, QUICK_START } from '../support/helm.js';

const TEMPLATE = ['template', 'orlop', CHART, '--namespace', 'orlop'];
const read = (...path: string[]): string => readFileSync(packageFile(...path), 'utf8');
const render = (values = {}): Promise<string> => helm([...TEMPLATE, '-f', QUICK_START], values);
const alerts = read('deploy', 'monitoring', 'prometheus', 'orlop', 'alerts.yml');

async function specOf(kind: string, values = {}): Promise<Record<string, unknown>> {
  const objects = parseAllDocuments(await render(values)).map((document) => document.toJS());
  return objects.find((object) => object?.kind === kind).spec;
}

// The script runs these tests with --update, which rewrites the files.
describe('generated files are up to date (npm run generate -- manifests)', () => {
  it('the alerts in the chart', async () => {
    await expect(alerts).toMatchFileSnapshot(join(CHART, 'files', 'alerts.yml'));
  });

  it('the plain manifests', async () => {
    const header =
      '# Generated from deploy/helm/orlop by `npm run generate -- manifests`. Do not edit.\n' +
      '# The namespace and the Secrets must exist: see docs/deployment/kubernetes.md.\n';
    const helmOnly = /^(# Source:| *helm\.sh\/chart:| *app\.kubernetes\.io\/managed-by:|$)/;
    const lines = (await render()).split('\n').filter((line) => !helmOnly.test(line));
    const file = packageFile('deploy', 'kubernetes', 'orlop.yaml');
    await expect(`${header}${lines.join('\n')}\n`).toMatchFileSnapshot(file);
  });
});

describe('the chart', () => {
  it('passes helm lint with everything switched on', async () => {
    const output = await helm(['lint', '--strict', CHART, '-f', QUICK_START], EVERYTHING);
    expect(output).toContain('0 chart(s) failed');
  });

  it('has the version of the package', () => {
    const { version } = JSON.parse(read('package.json'));
    const chart = parse(read('deploy', 'helm', 'orlop', 'Chart.yaml'));
    expect(chart).toMatchObject({ version, appVersion: version });
  });

  it("has the project's alerts in its PrometheusRule", async () => {
    const { runbookUrl } = EVERYTHING.prometheusRule;
    const expected = parse(alerts.replaceAll('docs/guides/runbook.md', runbookUrl));
    expect(await specOf('PrometheusRule', EVERYTHING)).toEqual(expected);
  });

  it('changes the pod template for a setting, but not for scaling', async () => {
    const { template } = await specOf('StatefulSet');
    const changed = await specOf('StatefulSet', { config: { policy: 'lru' } });
    expect(changed.template).not.toEqual(template);
    expect((await specOf('StatefulSet', { replicaCount: 5 })).template).toEqual(template);
  });

  it('opens the Redis port only if it is enabled', async () => {
    expect(await render()).not.toContain('6379');
    const values = { resp: { enabled: true } };
    expect(JSON.stringify(await specOf('StatefulSet', values))).toContain('--resp-port=6379');
    for (const kind of ['Service', 'NetworkPolicy'])
      expect(JSON.stringify(await specOf(kind, values))).toContain('"port":6379');
  });

  it('passes remote clusters as a setting, and their keys as a file', async () => {
    const remote = 'us=wss://us-1.example.com:7700,wss://us-2.example.com:7700';
    const secrets = { remoteKeys: { name: 'remotes', key: 'keys' } };
    const manifests = await render({ config: { cluster: 'eu', remote }, secrets });
    expect(manifests).toContain(`remote: ${remote}`);
    expect(manifests).toContain('--remote-key-file=/etc/orlop/secrets/remote-keys');
    expect(manifests).toMatch(/name: "remotes"\s+items:\s+- {key: "keys", path: remote-keys}/);
  });

  it('admits only the nodes if networkPolicy.clients is empty', async () => {
    const { ingress } = await specOf('NetworkPolicy', { networkPolicy: { clients: [] } });
    const matchLabels = { 'app.kubernetes.io/component': 'node' };
    expect(ingress).toMatchObject([{ from: [{ podSelector: { matchLabels } }] }]);
  });

  it('names everything that is missing instead of running insecurely', async () => {
    await expect(helm(TEMPLATE)).rejects.toThrow(
      /secrets\.clusterKey.*must authenticate.*tls\.secretName.*\*\.orlop-headless\.orlop\.svc/s,
    );
  });

  it('explains each invalid combination of values', async () => {
    const failure = await render({
      replicaCount: 2,
      tls: { enabled: false, clientAuth: 'required' },
      config: { 'auth-token': 'secret', 'remote-key': 'us=secret', 'gossip-port': 1 },
      grpc: { enabled: true, port: 7700 },
      terminationGracePeriodSeconds: 10,
      backup: { enabled: true },
      serviceMonitor: { enabled: true },
    }).catch(String);
    const messages = [
      'at least replicationFactor (3)',
      'needs tls.enabled',
      'needs tls.clientSecretName',
      'config.auth-token would put a secret into a ConfigMap',
      'config.remote-key would put a secret into a ConfigMap',
      'config.gossip-port is set by the chart',
      'grpc.port, thrift.port and resp.port must differ',
      'must exceed preStopSleepSeconds',
      'backup.existingClaim must',
      'serviceMonitor.tokenSecret.name must',
    ];
    for (const message of messages) expect(failure).toContain(message);
  });

  it.each(['authToken', 'auth_token', 'ORLOP_AUTH_TOKEN', '--policy'])(
    'rejects config.%s, with which no node would start',
    async (name) => {
      await expect(render({ config: { [name]: 'x' } })).rejects.toThrow(`config.${name} is not`);
    },
  );

  it('rejects unknown and malformed values by its schema', async () => {
    const failure = await render({ replicas: 5, persistence: { size: 8 } }).catch(String);
    expect(failure).toContain("'replicas' not allowed");
    expect(failure).toContain('/persistence/size');
  });
});
