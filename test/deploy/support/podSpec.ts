/** Turns a Pod into the environment and the files of its container, as a kubelet does. */
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ContainerSpec, Mount } from './container.js';
import type { Kubernetes } from './kubernetes.js';

export interface Probe {
  readonly exec?: { readonly command: string[] };
  readonly httpGet?: { readonly path: string; readonly port: string; readonly scheme: string };
}

interface Variable {
  name: string;
  value?: string;
  valueFrom?: {
    fieldRef?: { fieldPath: string };
    configMapKeyRef?: { name: string; key: string };
    resourceFieldRef?: { resource: string };
  };
}

export interface PodContainer {
  command?: string[];
  args?: string[];
  env: Variable[];
  ports?: { name: string; containerPort: number }[];
  volumeMounts: { name: string; mountPath: string; readOnly?: boolean }[];
  resources: { requests: { cpu: string }; limits: { memory: string } };
  startupProbe?: Probe;
  livenessProbe?: Probe;
  readinessProbe?: Probe;
  lifecycle?: { preStop: { sleep: { seconds: number } } };
}

interface Selection {
  name: string;
  items?: { key: string; path: string }[];
}

interface Projection {
  secret?: Selection;
  configMap?: Selection;
  serviceAccountToken?: { path: string };
  downwardAPI?: { items: { path: string; fieldRef: { fieldPath: string } }[] };
}

interface Volume {
  name: string;
  configMap?: Selection & { defaultMode: number };
  projected?: { defaultMode: number; sources: Projection[] };
  persistentVolumeClaim?: { claimName: string };
}

/** The fields that the chart uses. */
export interface Pod {
  metadata: {
    name: string;
    namespace: string;
    uid: string;
    labels: Record<string, string>;
    deletionTimestamp?: string;
  };
  spec: {
    containers: [PodContainer];
    volumes: Volume[];
    subdomain?: string;
    serviceAccountName: string;
    terminationGracePeriodSeconds: number;
    securityContext: { runAsUser: number; runAsGroup: number; fsGroup: number };
  };
}

/** Replaces `$(NAME)` if the variable is defined. */
function expand(text: string, env: Readonly<Record<string, string>>): string {
  return text.replace(/\$\((\w+)\)/g, (reference, name: string) => env[name] ?? reference);
}

function quantityOf(text: string): number {
  const [, number, unit = ''] = /^(\d+)(m|Mi|Gi)?$/.exec(text) ?? [];
  return Number(number) * ({ m: 0.001, Mi: 2 ** 20, Gi: 2 ** 30 }[unit] ?? 1);
}

export class PodResolver {
  readonly #kubernetes: Kubernetes;
  readonly #pod: Pod;
  readonly #ip: string;
  readonly #folder: string;

  /** Volumes are created in `folder`, where those of claims outlive the Pod. */
  constructor(kubernetes: Kubernetes, pod: Pod, ip: string, folder: string) {
    this.#kubernetes = kubernetes;
    this.#pod = pod;
    this.#ip = ip;
    this.#folder = folder;
  }

  async resolve(): Promise<Omit<ContainerSpec, 'bridge'>> {
    const { containers, securityContext } = this.#pod.spec;
    const [{ command = ['orlop'], args = [], volumeMounts, resources }] = containers;
    const env = await this.#environment();
    const mounts: Mount[] = [];
    for (const { name, mountPath: target, readOnly: isReadOnly = false } of volumeMounts) {
      mounts.push({ source: await this.#volume(name), target, isReadOnly });
    }
    return {
      ip: this.#ip,
      root: this.#directory(`${this.#pod.metadata.uid}-root`),
      command: [...command, ...args].map((word) => expand(word, env)),
      env,
      mounts,
      uid: securityContext.runAsUser,
      gid: securityContext.runAsGroup,
      memoryLimitBytes: quantityOf(resources.limits.memory),
    };
  }

  #request<T>(method: string, path: string, body?: object): Promise<T> {
    const namespace = `/api/v1/namespaces/${this.#pod.metadata.namespace}`;
    return this.#kubernetes.request(method, `${namespace}/${path}`, body);
  }

  #field(path: string): string {
    const { name, namespace, labels } = this.#pod.metadata;
    const label = /^metadata\.labels\['(.+)'\]$/.exec(path)?.[1];
    if (label !== undefined) return labels[label] ?? '';
    const value = {
      'metadata.name': name,
      'metadata.namespace': namespace,
      'status.podIP': this.#ip,
    }[path];
    if (value === undefined) throw new Error(`unsupported field ${path}`);
    return value;
  }

  /** The selected entries of a Secret or ConfigMap, by path. Rejects if one is missing. */
  async #select(kind: string, { name, items }: Selection): Promise<[string, string][]> {
    const { data } = await this.#request<{ data: Record<string, string> }>(
      'GET',
      `${kind}/${name}`,
    );
    return (items ?? Object.keys(data).map((key) => ({ key, path: key }))).map(({ key, path }) => {
      const text = data[key];
      if (text === undefined) throw new Error(`${kind}/${name} has no key ${key}`);
      return [path, kind === 'secrets' ? Buffer.from(text, 'base64').toString() : text];
    });
  }

  async #valueFrom({ name, valueFrom = {} }: Variable): Promise<string> {
    const { fieldRef, configMapKeyRef: entry, resourceFieldRef } = valueFrom;
    if (fieldRef !== undefined) return this.#field(fieldRef.fieldPath);
    if (resourceFieldRef?.resource === 'requests.cpu') {
      return `${Math.ceil(quantityOf(this.#pod.spec.containers[0].resources.requests.cpu))}`;
    }
    if (entry === undefined) throw new Error(`unsupported source of ${name}`);
    const items = [{ key: entry.key, path: '' }];
    return (await this.#select('configmaps', { name: entry.name, items }))[0]?.[1] ?? '';
  }

  async #environment(): Promise<Record<string, string>> {
    const { host, port } = this.#kubernetes;
    const env: Record<string, string> = {
      KUBERNETES_SERVICE_HOST: host,
      KUBERNETES_SERVICE_PORT: `${port}`,
    };
    for (const variable of this.#pod.spec.containers[0].env) {
      const { name, value } = variable;
      env[name] = value === undefined ? await this.#valueFrom(variable) : expand(value, env);
    }
    return env;
  }

  async #project(source: Projection): Promise<[string, string][]> {
    const { secret, configMap, serviceAccountToken, downwardAPI } = source;
    if (secret !== undefined) return this.#select('secrets', secret);
    if (configMap !== undefined) return this.#select('configmaps', configMap);
    if (serviceAccountToken === undefined) {
      return (downwardAPI?.items ?? []).map((at) => [at.path, this.#field(at.fieldRef.fieldPath)]);
    }
    const { name, uid } = this.#pod.metadata;
    const { status } = await this.#request<{ status: { token: string } }>(
      'POST',
      `serviceaccounts/${this.#pod.spec.serviceAccountName}/token`,
      { spec: { boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name, uid } } },
    );
    return [[serviceAccountToken.path, status.token]];
  }

  #own(path: string, mode: number): void {
    chownSync(path, 0, this.#pod.spec.securityContext.fsGroup);
    chmodSync(path, mode);
  }

  #directory(name: string): string {
    const path = join(this.#folder, name);
    mkdirSync(path, { recursive: true });
    this.#own(path, 0o2775);
    return path;
  }

  async #volume(name: string): Promise<string> {
    const volume = this.#pod.spec.volumes.find((candidate) => candidate.name === name);
    const { persistentVolumeClaim: claim, configMap, projected } = volume ?? {};
    const directory = this.#directory(claim?.claimName ?? `${this.#pod.metadata.uid}-${name}`);
    for (const source of configMap ? [{ configMap }] : (projected?.sources ?? [])) {
      for (const [path, text] of await this.#project(source)) {
        writeFileSync(join(directory, path), text);
        this.#own(join(directory, path), (configMap ?? projected)?.defaultMode ?? 0);
      }
    }
    return directory;
  }
}
