/** Checks of the chart that need no API server. Those that do are in ../helm.test.ts. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { packageFile } from '../../../src/base/packageRoot.js';
import { parseSize } from '../../../src/base/sizes.js';
import { configFromFlags } from '../../../src/config/load.js';
import { parseQuotas } from '../../../src/config/quotas.js';
import { CHART, EVERYTHING, helm, MINIMAL_VALUES, RECIPE_VALUES } from '../support/helm.js';

const TEMPLATE = ['template', 'orlop', CHART, '--namespace', 'orlop'];
const read = (...path: string[]): string => readFileSync(packageFile(...path), 'utf8');
const render = (values = {}): Promise<string> => helm([...TEMPLATE, '-f', MINIMAL_VALUES], values);
const alerts = read('deploy', 'monitoring', 'prometheus', 'orlop', 'alerts.yml');

async function objectsOf(values = {}) {
  const objects = parseAllDocuments(await render(values)).map((document) => document.toJS());
  return objects.filter((object) => object !== null);
}

async function specOf(kind: string, values = {}): Promise<Record<string, unknown>> {
  return (await objectsOf(values)).find((object) => object.kind === kind).spec;
}

async function settingsOf(values: object): Promise<Record<string, string>> {
  const { data } = (await objectsOf(values)).find(({ kind }) => kind === 'ConfigMap');
  return parse(data['orlop.yaml']);
}

const limit = (memory: string | number) => ({ resources: { limits: { memory } } });

// The script runs these tests with --update, which rewrites the files.
describe('generated files are up to date (npm run generate -- manifests)', () => {
  it('the alerts in the chart', async () => {
    await expect(alerts).toMatchFileSnapshot(join(CHART, 'files', 'alerts.yml'));
  });

  it('the plain manifests', async () => {
    const header =
      '# Generated from deploy/helm/orlop by `npm run generate -- manifests`. Do not edit.\n' +
      '# The namespace and the Secrets must exist: see docs/production.md.\n';
    const helmOnly = /^(# Source:| *helm\.sh\/chart:| *app\.kubernetes\.io\/managed-by:|$)/;
    const manifests = await helm([...TEMPLATE, '--no-hooks'], RECIPE_VALUES);
    const lines = manifests.split('\n').filter((line) => !helmOnly.test(line));
    const file = packageFile('deploy', 'kubernetes', 'orlop.yaml');
    await expect(`${header}${lines.join('\n')}\n`).toMatchFileSnapshot(file);
  });
});

describe('the chart', () => {
  it('passes helm lint with everything switched on', async () => {
    const output = await helm(['lint', '--strict', CHART, '-f', MINIMAL_VALUES], EVERYTHING);
    expect(output).toContain('0 chart(s) failed');
  });

  it('has the version of the package', () => {
    const { version } = JSON.parse(read('package.json'));
    const chart = parse(read('deploy', 'helm', 'orlop', 'Chart.yaml'));
    expect(chart).toMatchObject({ version, appVersion: version });
  });

  it("has the project's alerts in its PrometheusRule", async () => {
    const { runbookUrl } = EVERYTHING.prometheusRule;
    const expected = parse(alerts.replaceAll('docs/operating/runbook.md', runbookUrl));
    expect(await specOf('PrometheusRule', EVERYTHING)).toEqual(expected);
  });

  it('changes the pod template for a setting, but not for scaling or copies', async () => {
    const { template } = await specOf('StatefulSet');
    const changed = await specOf('StatefulSet', { config: { policy: 'lru' } });
    expect(changed.template).not.toEqual(template);
    expect(
      (await specOf('StatefulSet', { replicaCount: 5, replicationFactor: 2 })).template,
    ).toEqual(template);
  });

  it.each([0, '0,2', 'all'])('has a hook that sets the copies, and unshards %j', async (list) => {
    const job = await specOf('Job', {
      replicationFactor: 2,
      config: { 'unsharded-databases': list },
    });
    expect(JSON.stringify(job)).toContain(`apply unshard ${list}\\napply set-replicas 2`);
  });

  it.each([
    [{ existingClaim: 'nfs' }, '/backups/orlop', '"claimName":"nfs"'],
    [{ existingClaim: 'nfs' }, '/backups/orlop', 'mkdir -p -m 700 /backups/orlop '],
    [{ s3Url: 's3://b/x', s3SecretName: 's3' }, 's3://b/x', '"secretRef":{"name":"s3"}'],
  ])('has the nodes take backups to %j', async (place, target, podText) => {
    const values = { backup: { enabled: true, ...place } };
    const flags = await settingsOf(values);
    expect(configFromFlags(flags).backups).toMatchObject({ target, keep: 7, timeoutMs: 3_600_000 });
    expect(JSON.stringify(await specOf('StatefulSet', values))).toContain(podText);
  });

  it('opens the Redis port only if it is enabled', async () => {
    expect(await render()).not.toContain('6379');
    const values = { resp: { enabled: true } };
    expect(JSON.stringify(await specOf('StatefulSet', values))).toContain('--resp-port=6379');
    for (const kind of ['Service', 'NetworkPolicy'])
      expect(JSON.stringify(await specOf(kind, values))).toContain('"port":6379');
  });

  it('opens the port for Redis Cluster clients on the pods, Services and policy', async () => {
    const objects = await objectsOf({ resp: { enabled: true, clusterPort: 6380 } });
    const kindsWith = (text: string): string[] =>
      objects.filter((object) => JSON.stringify(object).includes(text)).map(({ kind }) => kind);
    expect(kindsWith('--resp-cluster-port=6380')).toEqual(['StatefulSet']);
    expect(kindsWith('"name":"resp-cluster","containerPort":6380')).toEqual(['StatefulSet']);
    expect(kindsWith('"port":6380').sort()).toEqual(['NetworkPolicy', 'Service', 'Service']);
  });

  it('passes sizes and quotas in a form that a node reads', async () => {
    const quotas = [
      { database: 0, size: '0.5Gi', mode: 'noeviction' },
      { database: 15, size: '64mb' },
    ];
    const { memory = '', quota } = await settingsOf({
      ...limit('2G'),
      config: { memory: '1.5Gi' },
      quotas,
    });
    expect(parseQuotas(quota, parseSize(memory))).toEqual([
      { database: 0, bytes: 2 ** 29, mode: 'noeviction' },
      { database: 15, bytes: 2 ** 26, mode: 'evict' },
    ]);
  });

  it.each([
    ['1.5Gi', '896mb'],
    ['1572864Ki', '896mb'],
    [1_610_612_736, '896mb'],
    ['1610612736000m', '896mb'],
    ['2G', '1143mb'],
    ['2e9', '1143mb'],
  ])('derives from a limit of %s a memory of %s', async (quantity, memory) => {
    expect(await settingsOf(limit(quantity))).toMatchObject({ memory });
  });

  it.each([
    [limit('255Mi'), 'resources.limits.memory must be at least 256Mi'],
    [limit('383Mi'), 'resources.limits.memory must be at least 384Mi'],
    [{ config: { memory: '833mb' } }, 'config.memory must be at most 832Mi'],
    [{ config: { memory: 2 ** 31 } }, 'config.memory must be at most 832Mi'],
    [{ config: { memory: 'much' } }, 'config.memory must be a size'],
    [limit('8Gi'), 'persistence.size must be at least 16255Mi'],
    [{ config: { tier: 'ssd:10gb' } }, 'persistence.size must be at least 14206Mi'],
    [{ config: { tier: 'ssd:1gb' }, persistence: { enabled: false } }, 'tier needs persistence'],
    [{ quotas: [{ database: 1, size: '333Mi' }] }, 'more than 60 % of config.memory (554Mi)'],
  ])('refuses the sizes of %j', async (values, message) => {
    await expect(render(values)).rejects.toThrow(message);
  });

  it.each([{ size: '16255Mi' }, { checkSize: false }, { enabled: false }])(
    'accepts a large memory with the persistence %j',
    async (persistence) => {
      expect(await settingsOf({ ...limit('8Gi'), persistence })).toHaveProperty('memory', '5333mb');
    },
  );

  it('puts commonLabels on all objects and pods, and in no selector', async () => {
    const objects = await objectsOf(EVERYTHING);
    const pods = objects.flatMap(({ spec }) => spec?.template ?? []);
    expect(pods).toHaveLength(2);
    for (const { metadata, spec } of [...objects, ...pods]) {
      expect(metadata.labels).toMatchObject(EVERYTHING.commonLabels);
      const fixed = [spec?.selector, spec?.podSelector, spec?.volumeClaimTemplates];
      expect(JSON.stringify(fixed)).not.toContain('part-of');
    }
  });

  it('takes init containers, and the source ranges of a load balancer', async () => {
    const own = { name: 'own', image: 'busybox', securityContext: { runAsUser: 1 } };
    const service = { type: 'LoadBalancer', loadBalancerSourceRanges: ['10.0.0.0/8'] };
    const objects = await objectsOf({ initContainers: [own, { name: 'plain' }], service });
    const specs = objects.map(({ spec }) => spec);
    expect(specs).toContainEqual(expect.objectContaining(service));
    const { initContainers, containers } = specs.find((spec) => spec?.template).template.spec;
    const { securityContext } = containers[0];
    expect(initContainers).toEqual([own, { name: 'plain', securityContext }]);
  });

  it('passes remote clusters as a setting, and their keys as a file', async () => {
    const remote = 'us=wss://us-1.example.com:7700,wss://us-2.example.com:7700';
    const secrets = { remoteKeys: { name: 'remotes', key: 'keys' } };
    const manifests = await render({ config: { cluster: 'eu', remote }, secrets });
    expect(manifests).toContain(`remote: ${remote}`);
    expect(manifests).toContain('--remote-key-file=/etc/orlop/secrets/remote-keys');
    expect(manifests).toMatch(/name: "remotes"\s+items:\s+- {key: "keys", path: remote-keys}/);
  });

  it('admits only the nodes and the hook if networkPolicy.clients is empty', async () => {
    const { ingress } = await specOf('NetworkPolicy', { networkPolicy: { clients: [] } });
    const labels = ['node', 'layout'].map((it) => ({ 'app.kubernetes.io/component': it }));
    expect(ingress).toMatchObject(
      labels.map((matchLabels) => ({ from: [{ podSelector: { matchLabels } }] })),
    );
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
      config: {
        'auth-token': 'secret',
        'remote-key': 'us=secret',
        'gossip-port': 1,
        quota: '1=1mb',
      },
      quotas: [1, 1].map((database) => ({ database, size: '1Mi' })),
      resp: { clusterPort: 6380 },
      service: { loadBalancerSourceRanges: ['10.0.0.0/8'] },
      commonLabels: { 'app.kubernetes.io/name': 'other' },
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
      'resp.port and resp.clusterPort must differ',
      'resp.clusterPort needs resp.enabled',
      'loadBalancerSourceRanges needs service.type=LoadBalancer',
      'commonLabels must not have app.kubernetes.io/name',
      'config.quota is set by the chart',
      'quotas lists database 1 twice',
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
