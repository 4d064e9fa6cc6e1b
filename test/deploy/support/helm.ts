/** Runs Helm on the project's chart. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { packageFile } from '../../../src/base/packageRoot.js';
import { blocksOf } from '../../support/productionGuide.js';

export const CHART = packageFile('deploy', 'helm', 'orlop');
export const MINIMAL_VALUES = packageFile('test', 'deploy', 'support', 'minimalValues.yaml');
/** The values of the recipe in docs/production.md. */
export const RECIPE_VALUES: object = parse(blocksOf('Helm')[1] ?? '');

export const helmBin = (): Promise<string> => condaTools('helm', ['kubernetes-helm=4.2.0']);

/** Returns the output. `values` take precedence over the values files in `args`. */
export async function helm(args: readonly string[], values?: object): Promise<string> {
  const all = values === undefined ? args : [...args, '--values', '-'];
  const running = promisify(execFile)(join(await helmBin(), 'helm'), all);
  running.child.stdin?.end(values && JSON.stringify(values));
  return (await running).stdout;
}

/** With the minimal values, this switches on every optional part of the chart. */
export const EVERYTHING = {
  secrets: { users: { name: 'orlop-more' }, dataKey: { name: 'orlop-more' } },
  tls: { clientAuth: 'required', clientSecretName: 'orlop-client' },
  image: { repository: 'registry.example.com/orlop', digest: `sha256:${'0'.repeat(64)}` },
  imagePullSecrets: [{ name: 'registry' }],
  config: { 'strong-shards': 2, 'data-file-size': 16_777_216 },
  resources: { limits: { memory: '384Mi' } },
  persistence: { storageClass: 'fast', annotations: { team: 'shop' } },
  grpc: { enabled: true },
  thrift: { enabled: true },
  resp: { enabled: true, clusterPort: 6380 },
  quotas: [{ database: 1, size: '8Mi', mode: 'noeviction' }],
  commonLabels: { team: 'shop', 'app.kubernetes.io/part-of': 'shop' },
  service: { type: 'NodePort', annotations: { team: 'shop' } },
  serviceAccount: { name: 'cache', annotations: { team: 'shop' } },
  affinity: {
    podAntiAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: [
        { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { team: 'shop' } } },
      ],
    },
  },
  nodeSelector: { pool: 'cache' },
  tolerations: [{ key: 'pool', operator: 'Exists' }],
  podLabels: { team: 'shop', 'topology.kubernetes.io/zone': 'zone-a' },
  podAnnotations: { team: 'shop' },
  extraEnv: [{ name: 'ORLOP_LOG_FILE', value: '/logs/orlop.log' }],
  extraVolumes: [{ name: 'logs', emptyDir: {} }],
  extraVolumeMounts: [{ name: 'logs', mountPath: '/logs' }],
  networkPolicy: { monitoring: [{ namespaceSelector: { matchLabels: { team: 'monitoring' } } }] },
  serviceMonitor: { enabled: true, tokenSecret: { name: 'orlop-more' }, labels: { team: 'shop' } },
  prometheusRule: { enabled: true, runbookUrl: 'https://example.com/runbook' },
  backup: { enabled: true, existingClaim: 'backups', keep: 2 },
};
