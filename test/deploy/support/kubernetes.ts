/**
 * A real Kubernetes control plane: etcd, kube-apiserver with RBAC, and kube-controller-manager.
 * There is no scheduler and no kubelet, so Pods exist only as objects.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { condaTools } from '../../../bench/lib/condaTools.js';
import {
  fetchTls,
  makeAuthority,
  makeCertificate,
  writeCertificate,
} from '../../e2e/support/certificates.js';
import { freePort } from '../../e2e/support/ports.js';

const PACKAGES = ['kubernetes-server=1.34.3', 'kubernetes-client=1.34.3', 'etcd=3.4.16'];
const CONTROLLERS = [
  'statefulset',
  'endpointslice',
  'serviceaccount',
  'root-ca-cert-publisher',
  'disruption',
  'job',
  'garbagecollector',
  'pvc-protection',
];
const START_TIMEOUT_MS = 240_000;

export interface Kubernetes {
  /** For KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT. */
  readonly host: string;
  readonly port: number;
  /** PEM: the authority of the API server's certificate. */
  readonly ca: string;
  /** Path of an administrator's kubeconfig. */
  readonly kubeconfig: string;
  /** Runs kubectl as an administrator and returns its output. Rejects if it fails or warns. */
  kubectl(args: readonly string[], input?: string): Promise<string>;
  /** Sends a request as an administrator; a PATCH is a merge patch. Rejects unless it succeeds. */
  request<T>(method: string, path: string, body?: object): Promise<T>;
  /** Reports an address and the readiness of a Pod, as a kubelet would. */
  setPodStatus(namespace: string, pod: string, ip: string, isReady?: boolean): Promise<void>;
  /** Writes `token`, `ca.crt` and `namespace` as a Pod sees them. Each call makes a new token. */
  writeAccount(directory: string, namespace: string, serviceAccount: string): Promise<void>;
  stopApiServer(): Promise<void>;
  /** Starts it again on the same port. Watches from older resource versions then get 410. */
  startApiServer(): Promise<void>;
  stop(): Promise<void>;
}

async function kill(child: ChildProcess | undefined): Promise<void> {
  if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
  child.kill('SIGKILL');
  await once(child, 'exit');
}

const toFlags = (flags: Readonly<Record<string, string | number>>): string[] => {
  return Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
};

class ControlPlane implements Kubernetes {
  readonly host: string;
  port = 0;
  ca = '';
  readonly #bin: string;
  readonly #folder = mkdtempSync(join(tmpdir(), 'orlop-kubernetes-'));
  readonly kubeconfig = join(this.#folder, 'kubeconfig');
  readonly #token = randomBytes(16).toString('hex');
  readonly #processes = new Map<string, ChildProcess>();
  #etcdUrl = '';
  #log = '';

  constructor(bin: string, host: string) {
    this.#bin = bin;
    this.host = host;
  }

  async start(): Promise<void> {
    this.port = await freePort();
    this.#etcdUrl = `http://127.0.0.1:${await freePort()}`;
    await this.#writeCredentials();
    this.#spawn('etcd', {
      'data-dir': 'etcd',
      'listen-client-urls': this.#etcdUrl,
      'advertise-client-urls': this.#etcdUrl,
      'listen-peer-urls': `http://127.0.0.1:${await freePort()}`,
    });
    await this.startApiServer();
    this.#spawn('kube-controller-manager', {
      kubeconfig: this.kubeconfig,
      'secure-port': 0,
      'leader-elect': 'false',
      controllers: CONTROLLERS.join(','),
    });
    await this.#untilFound('/api/v1/namespaces/default/serviceaccounts/default');
  }

  async #writeCredentials(): Promise<void> {
    const issuer = await makeAuthority();
    this.ca = issuer.cert;
    writeCertificate(this.#folder, 'api', await makeCertificate({ issuer, hosts: [this.host] }));
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const cluster = {
      server: `https://${this.host}:${this.port}`,
      'certificate-authority-data': Buffer.from(this.ca).toString('base64'),
    };
    const files = {
      'accounts.pem': privateKey.export({ type: 'pkcs1', format: 'pem' }),
      'tokens.csv': `${this.#token},admin,1,system:masters\n`,
      kubeconfig: JSON.stringify({
        apiVersion: 'v1',
        kind: 'Config',
        clusters: [{ name: 'test', cluster }],
        users: [{ name: 'admin', user: { token: this.#token } }],
        contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
        'current-context': 'test',
      }),
    };
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(this.#folder, name), text, { mode: 0o600 });
    }
  }

  #spawn(program: string, flags: Readonly<Record<string, string | number>>): void {
    const child = spawn(join(this.#bin, program), toFlags(flags), {
      cwd: this.#folder,
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    child.stderr.on('data', (chunk: Buffer) => {
      this.#log = `${this.#log}${chunk}`.slice(-4000);
    });
    this.#processes.set(program, child);
  }

  #fetch(method: string, path: string, body?: object): ReturnType<typeof fetchTls> {
    const headers = {
      authorization: `Bearer ${this.#token}`,
      'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
    };
    const text = body === undefined ? '' : JSON.stringify(body);
    return fetchTls(
      `https://${this.host}:${this.port}${path}`,
      { ca: this.ca },
      {
        method,
        headers: { ...headers, 'content-length': `${Buffer.byteLength(text)}` },
        body: text,
      },
    );
  }

  async #untilFound(path: string): Promise<void> {
    const deadlineMs = performance.now() + START_TIMEOUT_MS;
    while ((await this.#fetch('GET', path).catch(() => undefined))?.status !== 200) {
      const hasExited = [...this.#processes.values()].some(({ exitCode }) => exitCode !== null);
      if (hasExited || performance.now() > deadlineMs) {
        throw new Error(`Kubernetes did not start; waiting for ${path}:\n${this.#log}`);
      }
      await sleep(500);
    }
  }

  async startApiServer(): Promise<void> {
    this.#spawn('kube-apiserver', {
      'etcd-servers': this.#etcdUrl,
      'bind-address': this.host,
      'advertise-address': this.host,
      'secure-port': this.port,
      'endpoint-reconciler-type': 'none',
      'tls-cert-file': 'api.pem',
      'tls-private-key-file': 'api-key.pem',
      'token-auth-file': 'tokens.csv',
      'authorization-mode': 'RBAC',
      'service-account-key-file': 'accounts.pem',
      'service-account-signing-key-file': 'accounts.pem',
      'service-account-issuer': 'https://kubernetes.default.svc',
      'service-cluster-ip-range': '10.96.0.0/24',
    });
    await this.#untilFound('/readyz');
  }

  stopApiServer(): Promise<void> {
    return kill(this.#processes.get('kube-apiserver'));
  }

  async kubectl(args: readonly string[], input = ''): Promise<string> {
    const flags = toFlags({
      kubeconfig: this.kubeconfig,
      'cache-dir': join(this.#folder, 'cache'),
      'warnings-as-errors': 'true',
    });
    const running = promisify(execFile)(join(this.#bin, 'kubectl'), [...flags, ...args]);
    running.child.stdin?.end(input);
    return (await running).stdout;
  }

  async request<T>(method: string, path: string, body?: object): Promise<T> {
    const response = await this.#fetch(method, path, body);
    if (response.status < 300) return JSON.parse(response.body) as T;
    throw new Error(`${method} ${path}: ${response.status} ${response.body}`);
  }

  async setPodStatus(namespace: string, pod: string, ip: string, isReady = false): Promise<void> {
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }];
    const status = { phase: 'Running', podIP: ip, podIPs: [{ ip }], conditions };
    await this.request('PATCH', `/api/v1/namespaces/${namespace}/pods/${pod}/status`, { status });
  }

  async writeAccount(directory: string, namespace: string, serviceAccount: string): Promise<void> {
    const path = `/api/v1/namespaces/${namespace}/serviceaccounts/${serviceAccount}/token`;
    const { status } = await this.request<{ status: { token: string } }>('POST', path, {});
    mkdirSync(directory, { recursive: true });
    const files = { token: status.token, 'ca.crt': this.ca, namespace };
    for (const [name, text] of Object.entries(files)) {
      writeFileSync(join(directory, `${name}.new`), text);
      renameSync(join(directory, `${name}.new`), join(directory, name));
    }
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#processes.values()].map(kill));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** The directory with `kubectl` and the servers. */
export const kubernetesBin = (): Promise<string> => condaTools('kubernetes', PACKAGES);

/** Starts a control plane whose API server listens on the IPv4 address `host`. */
export async function startKubernetes(host = '127.0.0.1'): Promise<Kubernetes> {
  const controlPlane = new ControlPlane(await kubernetesBin(), host);
  try {
    await controlPlane.start();
  } catch (error) {
    await controlPlane.stop();
    throw error;
  }
  return controlPlane;
}
