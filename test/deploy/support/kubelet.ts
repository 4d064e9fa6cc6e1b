/**
 * Stands in for the scheduler, the kubelet and the cluster's DNS in one namespace. It runs each Pod
 * as a real process with a new address, probes it, and stops it when the Pod is deleted. A process
 * that ends by itself is not restarted: unless it is a job, that is a failure.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Bridge, Container } from './container.js';
import type { Kubernetes } from './kubernetes.js';
import { type Pod, PodResolver, type Probe } from './podSpec.js';

const POLL_MS = 500;
const WAIT_TIMEOUT_MS = 240_000;

export interface RunningPod {
  /** The latest state of the object. */
  pod: Pod;
  readonly ip: string;
  readonly container: Container;
  isReady: boolean;
}

/** Like a kubelet's probe, this does not verify the certificate. */
export async function requestUnverified(
  url: string,
  options: RequestOptions = {},
  body?: string,
): Promise<{ status: number; body: string }> {
  const send = url.startsWith('https:') ? httpsRequest : httpRequest;
  const signal = AbortSignal.timeout(30_000);
  const request = send(url, { ...options, rejectUnauthorized: false, agent: false, signal });
  const [response] = await once(request.end(body), 'response');
  return { status: response.statusCode, body: await text(response) };
}

async function passes({ pod, ip, container }: RunningPod, probe: Probe = {}): Promise<boolean> {
  try {
    if (probe.exec !== undefined)
      return await container.exec(...probe.exec.command).then(() => true);
    const { scheme = '', port: name, path } = probe.httpGet ?? {};
    const port = pod.spec.containers[0].ports?.find((one) => one.name === name)?.containerPort;
    return (await requestUnverified(`${scheme.toLowerCase()}://${ip}:${port}${path}`)).status < 400;
  } catch {
    return false;
  }
}

export class Kubelet {
  /** Every Pod that has been started, oldest first. */
  readonly started: RunningPod[] = [];
  /** Has a directory for each PersistentVolumeClaim. */
  readonly folder = mkdtempSync(join(tmpdir(), 'orlop-kubelet-'));
  readonly #hostsFile = join(this.folder, 'hosts');
  readonly #kubernetes: Kubernetes;
  readonly #bridge: Bridge;
  readonly #namespace: string;
  readonly #tasks: Promise<void>[] = [];
  #failure: unknown;
  #isStopped = false;

  constructor(kubernetes: Kubernetes, bridge: Bridge, namespace: string) {
    this.#kubernetes = kubernetes;
    this.#bridge = bridge;
    this.#namespace = namespace;
    this.#run(this.#watch());
  }

  get running(): RunningPod[] {
    return this.started.filter(({ container }) => container.isRunning);
  }

  /** The latest Pod with this name. */
  pod(name: string): RunningPod {
    const found = this.started.findLast(({ pod }) => pod.metadata.name === name);
    if (found === undefined) throw new Error(`no Pod named ${name} has been started`);
    return found;
  }

  /** Repeats `check` until it passes. Fails at once if a Pod has crashed, with the Pods' logs. */
  async until(check: () => unknown): Promise<void> {
    const deadlineMs = performance.now() + WAIT_TIMEOUT_MS;
    for (;;) {
      try {
        await check();
        if (this.#failure === undefined) return;
      } catch (error) {
        if (performance.now() > deadlineMs) this.#failure ??= error;
      }
      if (this.#failure !== undefined) {
        const logs = this.started.slice(-5).map(({ container }) => container.log.slice(-3000));
        throw new Error(`${this.#failure}\n${logs.join('\n')}`, { cause: this.#failure });
      }
      await sleep(POLL_MS);
    }
  }

  #run(task: Promise<void>): void {
    this.#tasks.push(
      task.catch((error: unknown) => {
        this.#failure ??= error;
      }),
    );
  }

  #request<T>(method: string, path: string, body?: object): Promise<T> {
    return this.#kubernetes.request(method, `/api/v1/namespaces/${this.#namespace}/${path}`, body);
  }

  async #watch(): Promise<void> {
    while (!this.#isStopped) {
      for (const pod of (await this.#request<{ items: Pod[] }>('GET', 'pods')).items) {
        const known = this.started.find((one) => one.pod.metadata.uid === pod.metadata.uid);
        if (known !== undefined) known.pod = pod;
        else if (pod.metadata.deletionTimestamp === undefined) await this.#start(pod);
      }
      await sleep(POLL_MS);
    }
  }

  /** The name of the client Service resolves to one ready Pod, because no proxy runs here. */
  #writeHosts(): void {
    const domain = `${this.#namespace}.svc.cluster.local`;
    const lines = this.running.flatMap(({ pod: { metadata, spec }, ip, isReady }) => [
      `${ip} ${metadata.name}.${spec.subdomain}.${domain}\n`,
      isReady ? `${ip} ${spec.subdomain?.replace(/-headless$/, '')}.${domain}\n` : '',
    ]);
    writeFileSync(this.#hostsFile, lines.join(''), { mode: 0o644 });
  }

  async #start(pod: Pod): Promise<void> {
    const { name } = pod.metadata;
    // A Pod without a node would be deleted at once, with no grace period.
    const binding = { metadata: { name }, target: { name: 'test' } };
    await this.#request('POST', `pods/${name}/binding`, binding);
    const bridge = this.#bridge;
    const ip = bridge.allocate();
    const spec = await new PodResolver(this.#kubernetes, pod, ip, this.folder).resolve();
    this.#writeHosts();
    const hosts = { source: this.#hostsFile, target: '/etc/hosts', isReadOnly: true };
    const container = new Container({ ...spec, bridge, mounts: [...spec.mounts, hosts] });
    const running = { pod, ip, container, isReady: false };
    this.started.push(running);
    await this.#report(running, false);
    if (pod.spec.subdomain !== undefined) this.#run(this.#supervise(running));
  }

  async #report(running: RunningPod, isReady: boolean): Promise<void> {
    const { name } = running.pod.metadata;
    await this.#kubernetes.setPodStatus(this.#namespace, name, running.ip, isReady);
    running.isReady = isReady;
    this.#writeHosts();
  }

  async #supervise(running: RunningPod): Promise<void> {
    const { container } = running;
    const [{ startupProbe, readinessProbe, lifecycle }] = running.pod.spec.containers;
    const { name } = running.pod.metadata;
    let hasStarted = false;
    while (running.pod.metadata.deletionTimestamp === undefined) {
      await sleep(2 * POLL_MS);
      if (this.#isStopped) return;
      if (!container.isRunning) throw new Error(`${name} has exited by itself`);
      hasStarted ||= await passes(running, startupProbe);
      const isReady = hasStarted && (await passes(running, readinessProbe));
      if (isReady !== running.isReady) await this.#report(running, isReady);
    }
    await sleep(1000 * (lifecycle?.preStop.sleep.seconds ?? 0));
    container.kill('SIGTERM');
    const code = await container.exited;
    if (this.#isStopped) return;
    if (code !== 0) throw new Error(`${name} has exited with ${code}`);
    await this.#request('DELETE', `pods/${name}?gracePeriodSeconds=0`);
  }

  /** Runs the liveness probe of a Pod once. */
  isLive(running: RunningPod): Promise<boolean> {
    return passes(running, running.pod.spec.containers[0].livenessProbe);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    // The watch may be starting a Pod.
    await this.#tasks[0];
    for (const { container } of this.started) container.kill('SIGKILL');
    await Promise.all([...this.#tasks, ...this.started.map(({ container }) => container.exited)]);
    rmSync(this.folder, { recursive: true, force: true });
  }
}
