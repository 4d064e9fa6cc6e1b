/**
 * Installs the chart into a real API server, in namespaces that enforce the restricted Pod Security
 * Standard, and runs the Pods that the real controllers create. Needs root.
 */
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import type { StatusDocument } from '../../src/protocol/http/clusterDocuments.js';
import { blocksOf } from '../support/productionGuide.js';
import { tempDir } from '../support/tempDir.js';
import { Bridge } from './support/container.js';
import { CHART, EVERYTHING, helm, helmBin, MINIMAL_VALUES, RECIPE_VALUES } from './support/helm.js';
import { Kubelet, requestUnverified } from './support/kubelet.js';
import { type Kubernetes, kubernetesBin, startKubernetes } from './support/kubernetes.js';
import { expectDurableQueue } from './support/queue.js';

const SETUP_MS = 900_000;
const folder = tempDir();
const [CREATE_SECRETS = '', VALUES = '', INSTALL = ''] = blocksOf('Helm');

let bridge: Bridge;
let kubernetes: Kubernetes;

/** Enough of the Prometheus Operator's definitions for the API server to store its objects. */
function definitionOf(kind: string): object {
  const [group, plural] = ['monitoring.coreos.com', `${kind.toLowerCase()}s`];
  const openAPIV3Schema = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema } }];
  const spec = { group, scope: 'Namespaced', names: { kind, plural }, versions };
  return { metadata: { name: `${plural}.${group}` }, spec };
}

beforeAll(async () => {
  bridge = new Bridge();
  kubernetes = await startKubernetes(bridge.hostIp);
  const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
  for (const kind of ['ServiceMonitor', 'PrometheusRule']) {
    await kubernetes.request('POST', definitions, definitionOf(kind));
  }
  await kubernetes.request('POST', '/api/v1/nodes', { metadata: { name: 'test' } });
}, SETUP_MS);

afterAll(async () => {
  await kubernetes?.stop();
  bridge?.close();
});

/** Runs commands of the guide with `orlop`, `kubectl` and `helm`. */
async function shell(script: string, cwd: string): Promise<string> {
  const PATH = [await helmBin(), await kubernetesBin(), process.env.PATH].join(':');
  const env = {
    PATH,
    HOME: folder,
    KUBECONFIG: kubernetes.kubeconfig,
    IMAGE: 'orlop',
    CLONE: packageRoot(),
  };
  const orlop = `orlop() { node '${packageFile('dist', 'src', 'main.js')}' "$@"; }`;
  return (await promisify(execFile)('bash', ['-euc', `${orlop}\n${script}`], { cwd, env })).stdout;
}

const keysOf = (prefix: string): string[] => Array.from({ length: 12 }, (_, n) => `${prefix}${n}`);

/** A release named `orlop`, in a namespace with the recipe's Secrets, whose Pods run. */
class Release {
  readonly kubelet: Kubelet;
  readonly directory: string;
  readonly #namespace: string;
  #values: object;
  scheme = 'https';
  clientCertificate = {};

  constructor(namespace: string, values: object = {}) {
    this.#values = values;
    this.#namespace = namespace;
    this.directory = join(folder, namespace);
    this.kubelet = new Kubelet(kubernetes, bridge, namespace);
  }

  async createSecrets(more = ''): Promise<void> {
    mkdirSync(this.directory);
    const script = CREATE_SECRETS.replace('NS=orlop', `NS=${this.#namespace}`);
    await shell(`${script}\n${more}`, this.directory);
  }

  read(file: string): string {
    return readFileSync(join(this.directory, file), 'utf8').trim();
  }

  kubectl(command: string): Promise<string> {
    return kubernetes.kubectl(['--namespace', this.#namespace, ...command.split(' ')]);
  }

  helm(args: readonly string[], values?: object): Promise<string> {
    const target = ['--kubeconfig', kubernetes.kubeconfig, '--namespace', this.#namespace];
    return helm([...args, ...target], values);
  }

  /** Installs or upgrades. The values are added to those of earlier calls. */
  async apply(values: object, ...flags: string[]): Promise<void> {
    this.#values = { ...this.#values, ...values };
    await this.helm(
      ['upgrade', '--install', 'orlop', CHART, '-f', MINIMAL_VALUES, ...flags],
      this.#values,
    );
  }

  request(pod: string, method: string, path: string, body?: string, level = 'quorum') {
    const url = `${this.scheme}://${this.kubelet.pod(pod).ip}:7700${path}`;
    const headers = { authorization: `Bearer ${this.read('auth-token')}`, 'orlop-level': level };
    return requestUnverified(url, { method, headers, ...this.clientCertificate }, body);
  }

  /** Retries, as a client would, because a slow host can make a request time out. */
  async change(method: 'PUT' | 'DELETE', keys: readonly string[]): Promise<void> {
    const statuses = method === 'PUT' ? [200, 201, 204] : [200, 204, 404];
    for (const key of keys) {
      await this.kubelet.until(async () => {
        const body = method === 'PUT' ? key : undefined;
        const { status } = await this.request('orlop-0', method, `/v1/keys/${key}`, body);
        expect(statuses).toContain(status);
      });
    }
  }

  /** Those of `keys` that have the value that `change` gave them. */
  async stored(keys: readonly string[], pod = 'orlop-0', level = 'quorum'): Promise<string[]> {
    const found: string[] = [];
    for (const key of keys) {
      await this.kubelet.until(async () => {
        const { status, body } = await this.request(pod, 'GET', `/v1/keys/${key}`, '', level);
        expect([200, 404]).toContain(status);
        if (body === key) found.push(key);
      });
    }
    return found;
  }

  async status(pod = 'orlop-0'): Promise<StatusDocument> {
    return JSON.parse((await this.request(pod, 'GET', '/cache/cluster/status')).body);
  }

  /** Waits until exactly `count` Pods run, and each sees all of them as one healthy cluster. */
  untilHealthy(count: number): Promise<void> {
    const names = Array.from({ length: count }, (_, ordinal) => `orlop-${ordinal}`);
    return this.kubelet.until(async () => {
      const pods = this.kubelet.running.map(({ pod, isReady }) => [pod.metadata.name, isReady]);
      expect(pods.sort()).toEqual(names.map((name) => [name, true]));
      for (const name of names) {
        const { nodes, health } = await this.status(name);
        const members = nodes.filter(({ role }) => role !== 'none');
        expect(members.map(({ id, role }) => [id, role])).toEqual(names.map((n) => [n, 'owner']));
        expect(health.issues).toEqual([]);
      }
    });
  }

  /** Starts a rolling update of three Pods, and writes throughout. Returns the keys written. */
  async roll(values: object, ...flags: string[]): Promise<string[]> {
    const { kubelet } = this;
    const old = kubelet.running;
    const written: string[] = [];
    await this.apply(values, ...flags);
    await kubelet.until(async () => {
      const name = kubelet.running.find(({ isReady }) => isReady)?.pod.metadata.name ?? '';
      const key = `rolling${written.length}`;
      const { status } = await this.request(name, 'PUT', `/v1/keys/${key}`, key);
      if (status < 300) written.push(key);
      expect(old.some(({ container }) => container.isRunning)).toBe(false);
    });
    await this.untilHealthy(3);
    for (const { container } of old) expect(container.log).toContain('"cause":"restart"');
    expect(written).not.toEqual([]);
    return written;
  }
}

describe('the recipe of docs/production.md', () => {
  let release: Release;
  const keys = keysOf('kept');
  const exec = (command: string): Promise<string> => {
    return release.kubelet.pod('orlop-0').container.exec(...command.split(' '));
  };

  beforeAll(async () => {
    release = new Release('orlop', RECIPE_VALUES);
    await release.createSecrets();
    writeFileSync(join(release.directory, 'values.yaml'), VALUES);
    await shell(INSTALL, release.directory);
  }, SETUP_MS);
  afterAll(() => release?.kubelet.stop());

  it('forms one cluster through the API server, with TLS and authentication', async () => {
    await release.untilHealthy(3);
    await release.change('PUT', keys);
    // The command verifies the certificate for the name that each node advertises.
    expect(await exec('orlop get kept7 --level all')).toContain('kept7');
    await exec('orlop strong set leader kept');
    for (const pod of release.kubelet.running) {
      expect(await release.kubelet.isLive(pod)).toBe(true);
      expect((await requestUnverified(`https://${pod.ip}:7700/v1/keys/kept7`)).status).toBe(401);
    }
    expect(release.kubelet.pod('orlop-0').container.log).toContain('"threads":1,"memory":"554mb"');
    await expect(exec('touch /file')).rejects.toThrow('Read-only file system');
  });

  it('gives the application a durable queue', async () => {
    const tls = { ca: release.read('tls/ca.pem'), servername: 'orlop.orlop.svc.cluster.local' };
    const access = { host: release.kubelet.pod('orlop-0').ip, password: release.read('app.key') };
    const pods = /^orlop-\d\.orlop-headless\.orlop\.svc\.cluster\.local$/;
    await expectDurableQueue({ ...access, tls }, pods);
  });

  it('allows the eviction of one node at a time', async () => {
    const command = 'get pdb orlop -o jsonpath={.status.disruptionsAllowed}';
    await release.kubelet.until(async () => expect(await release.kubectl(command)).toBe('1'));
  });

  it('lets the service account read only its endpoints and its StatefulSet', async () => {
    const rules = async (account: string): Promise<string[]> => {
      const list = `auth can-i --list --no-headers --as system:serviceaccount:orlop:${account}`;
      return (await release.kubectl(list)).replace(/ +/g, ' ').split('\n');
    };
    const common = await rules('default');
    expect((await rules('orlop')).filter((rule) => !common.includes(rule)).sort()).toEqual([
      'endpointslices.discovery.k8s.io [] [] [list watch]',
      'statefulsets.apps [] [orlop] [get]',
    ]);
  });

  it('loses nothing and decommissions no node in a rolling update', async () => {
    keys.push(...(await release.roll({ minReadySeconds: 0, preStopSleepSeconds: 1 })));
    expect(await release.stored(keys)).toEqual(keys);
  });

  it('scales up without restarting a node', async () => {
    const before = release.kubelet.running;
    await release.apply({ replicaCount: 5 });
    await release.untilHealthy(5);
    expect(release.kubelet.running).toEqual(expect.arrayContaining(before));
  });

  it('decommissions two nodes at once in a scale-down', async () => {
    await release.change('PUT', keysOf('deleted'));
    await release.apply({ replicaCount: 3 });
    await release.untilHealthy(3);
    for (const name of ['orlop-3', 'orlop-4']) {
      expect(release.kubelet.pod(name).container.log).toContain('node decommissioned');
    }
    expect(await release.stored(keys)).toEqual(keys);
  });

  it('scales up onto the volume of a decommissioned node without reviving its keys', async () => {
    await release.change('DELETE', keysOf('deleted'));
    expect(readdirSync(join(release.kubelet.folder, 'data-orlop-3'))).toContain('cluster.memory');
    await release.apply({ replicaCount: 4 });
    await release.untilHealthy(4);
    expect(await release.stored([...keys, ...keysOf('deleted')], 'orlop-3', 'one')).toEqual(keys);
  });

  it('keeps the cluster over a scale to zero, although every address changes', async () => {
    const before = release.kubelet.running;
    await release.apply({ replicaCount: 0 });
    await release.untilHealthy(0);
    for (const { container } of before) expect(container.log).toContain('"cause":"all-stop"');
    await release.apply({ replicaCount: 4 });
    await release.untilHealthy(4);
    expect(await release.stored(keys)).toEqual(keys);
    expect(await exec('orlop strong get leader')).toContain('kept');
  });

  it('decommissions no node when it is uninstalled, and keeps the volumes', async () => {
    const before = release.kubelet.running;
    await release.helm(['uninstall', 'orlop']);
    await release.untilHealthy(0);
    for (const { container } of before) expect(container.log).not.toContain('scaled down');
    expect((await release.kubectl('get pvc -o name')).trim().split('\n')).toHaveLength(5);
  });

  it('continues on those volumes with the plain manifests', async () => {
    await release.kubectl(`apply -f ${packageFile('deploy', 'kubernetes')}`);
    await release.kubectl('scale statefulset orlop --replicas 4');
    await release.untilHealthy(4);
    expect(await release.stored(keys)).toEqual(keys);
  });
});

describe('a release without volumes and TLS', () => {
  let release: Release;
  afterAll(() => release?.kubelet.stop());

  it('loses nothing in a rolling update', async () => {
    release = new Release('volatile');
    release.scheme = 'http';
    await release.createSecrets();
    const off = { enabled: false };
    await release.apply({ persistence: off, tls: off, minReadySeconds: 0, preStopSleepSeconds: 0 });
    await release.untilHealthy(3);
    const exec = (...args: string[]) => release.kubelet.pod('orlop-0').container.exec(...args);
    await exec('orlop', 'strong', 'set', 'leader', 'kept');
    const keys = keysOf('kept');
    await release.change('PUT', keys);
    keys.push(...(await release.roll({ config: { policy: 'lru' } })));
    expect(await release.stored(keys)).toEqual(keys);
    expect(await exec('orlop', 'strong', 'get', 'leader')).toContain('kept');
  });

  it('changes the copies and unshards a database, by a hook of that upgrade only', async () => {
    const { kubelet } = release;
    const hook = () => release.helm(['get', 'hooks', 'orlop']);
    expect(await hook()).not.toContain('post-upgrade');
    // This kubelet reports no end of a Job, for which Helm would wait.
    await release.roll(
      { replicationFactor: 2, config: { 'unsharded-databases': 2 } },
      '--no-hooks',
    );
    expect(await hook()).toContain('post-upgrade');
    const [file, before] = [join(release.directory, 'hook.yaml'), kubelet.started.length];
    writeFileSync(file, await hook());
    await release.kubectl(`create -f ${file}`);
    await kubelet.until(() => expect(kubelet.started.length).toBeGreaterThan(before));
    const job = kubelet.started[before]?.container;
    expect(await job?.exited, job?.log).toBe(0);
    await kubelet.until(async () =>
      expect(await release.status()).toMatchObject({
        replication: { copies: 2, sync_status: 'in_sync' },
        partitioning: { unsharded_databases: [{ database: 2 }] },
      }),
    );
    expect(await release.stored(keysOf('kept'))).toEqual(keysOf('kept'));
  });
});

describe('a release with everything switched on', () => {
  let release: Release;
  let backup = '';

  beforeAll(async () => {
    release = new Release('everything');
    await release.createSecrets(`
      mkdir client; cp tls/ca.pem tls/ca-key.pem client
      orlop cert dev --dir client --client probe
      orlop user add prometheus --role monitor --users-file users.yaml > api-key
      openssl rand -base64 32 > data-key
      kubectl -n $NS create secret generic orlop-more --from-file=users.yaml,api-key,data-key
      kubectl -n $NS create secret tls orlop-client \\
        --cert client/client-probe.pem --key client/client-probe-key.pem`);
    const [cert, key] = ['', '-key'].map((end) => release.read(`client/client-probe${end}.pem`));
    release.clientCertificate = { cert, key };
    await release.apply(EVERYTHING);
  }, SETUP_MS);
  afterAll(() => release?.kubelet.stop());

  it('passes its probes with client certificates, and fits the smallest limit', async () => {
    await release.untilHealthy(3);
    for (const pod of release.kubelet.running) {
      expect(await release.kubelet.isLive(pod)).toBe(true);
      expect(pod.container.log).toMatch(
        /"grpcPort":7702,"thriftPort":7703,"respPort":6379,"respClusterPort":6380/,
      );
      expect(pod.container.log).not.toContain('memory limit');
    }
    expect((await release.status()).nodes[0]?.zone).toBe('zone-a');
  });

  it('has a ServiceMonitor that selects only the headless Service', async () => {
    const { spec } = JSON.parse(await release.kubectl('get servicemonitor orlop -o json'));
    const labels = Object.entries(spec.selector.matchLabels).map((pair) => pair.join('='));
    const selected = await release.kubectl(`get service -o name -l ${labels.join()}`);
    expect(selected).toBe('service/orlop-headless\n');
  });

  it('writes an encrypted backup of the cluster, and keeps the newest files', async () => {
    const { kubelet } = release;
    await release.change('PUT', keysOf('saved'));
    const backups = join(kubelet.folder, 'backups', 'orlop');
    const old = ['orlop-20200101T030000Z.orlop', 'orlop-20200102T030000Z.orlop'];
    for (const name of [...old, 'manual.orlop']) writeFileSync(join(backups, name), '');
    const configure = (...args: string[]) =>
      kubelet.pod('orlop-0').container.exec('orlop', 'config', 'set', 'backup-schedule', ...args);
    await configure('*/10 * * * * *');
    await kubelet.until(() => expect(readdirSync(backups)).not.toContain(old[0]));
    await configure('@yearly');
    expect(readdirSync(backups)).toContain('manual.orlop');
    backup = join(backups, readdirSync(backups).findLast((name) => name.endsWith('Z.orlop')) ?? '');
    const check = `orlop restore ${backup} --check --data-key-file data-key`;
    expect(await shell(check, release.directory)).toContain('12 items');
    expect(readFileSync(backup, 'latin1')).not.toContain('saved');
  });

  it('restores that backup from standard input in a Pod', async () => {
    const keys = keysOf('saved');
    await release.change('DELETE', keys);
    const restore = 'orlop restore - --data-key-file /etc/orlop/secrets/data-key';
    const script = `echo ${readFileSync(backup, 'base64')} | base64 -d | ${restore}`;
    await release.kubelet.pod('orlop-0').container.exec('sh', '-c', script);
    expect(await release.stored(keys)).toEqual(keys);
  });

  it('is in a namespace that rejects a Pod below the restricted standard', async () => {
    await expect(release.kubectl('run root --image orlop')).rejects.toThrow('restricted');
  });
});

describe('the API server accepts', () => {
  const off = { enabled: false };
  const minimal = {
    replicaCount: 1,
    replicationFactor: 1,
    listenAddress: '::',
    podDisruptionBudget: off,
    networkPolicy: off,
    topologySpreadConstraints: [],
    rbac: { create: false },
    serviceAccount: { create: false, name: 'default' },
  };

  it.each([
    ['one node without the optional objects', 'small', minimal],
    ['the longest release name', `long.${'x'.repeat(48)}`, { backup: EVERYTHING.backup }],
  ])('%s', async (_, name, values) => {
    const install = ['install', name, CHART, '--kubeconfig', kubernetes.kubeconfig];
    await helm([...install, '-f', MINIMAL_VALUES], values);
    const selector = `app.kubernetes.io/instance=${name}`;
    const pods = () => kubernetes.kubectl(['get', 'pods', '-o', 'name', '-l', selector]);
    await expect.poll(pods, { timeout: 120_000, interval: 1000 }).toContain('-0\n');
  });
});
