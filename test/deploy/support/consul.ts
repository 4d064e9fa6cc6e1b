/** A real Consul agent in development mode, which forgets everything when it stops. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect } from 'vitest';
import { condaTools } from '../../../bench/lib/condaTools.js';
import { freePort } from '../../e2e/support/ports.js';

export const MANAGEMENT_TOKEN = 'management-token';

interface Instance {
  readonly Service: { readonly Port: number };
  readonly Checks: readonly { readonly ServiceID: string; readonly Status: string }[];
}

export class ConsulAgent {
  readonly url: string;
  readonly #command: readonly [string, ...string[]];
  #process: ChildProcess | undefined;

  private constructor(url: string, command: readonly [string, ...string[]]) {
    this.url = url;
    this.#command = command;
  }

  /** An agent that is not started yet. Each entry of `settings` is a line of HCL. */
  static async create(settings: readonly string[] = []): Promise<ConsulAgent> {
    const bin = await condaTools('consul', ['consul=1.7.3']);
    const [http, server, lan] = [await freePort(), await freePort(), await freePort()];
    const flags =
      `agent -dev -bind 127.0.0.1 -http-port ${http} -server-port ${server} ` +
      `-serf-lan-port ${lan} -serf-wan-port -1 -dns-port -1 -grpc-port -1`;
    const hcl = ['disable_update_check = true', ...settings].flatMap((line) => ['-hcl', line]);
    const url = `http://127.0.0.1:${http}`;
    return new ConsulAgent(url, [join(bin, 'consul'), ...flags.split(' '), ...hcl]);
  }

  async start(): Promise<void> {
    const [program, ...args] = this.#command;
    this.#process = spawn(program, args, { stdio: 'ignore' });
    const servers = () => this.request<unknown[]>('GET', 'catalog/service/consul').catch(() => []);
    await expect.poll(servers, { timeout: 120_000, interval: 100 }).toHaveLength(1);
  }

  signal(signal: NodeJS.Signals): void {
    this.#process?.kill(signal);
  }

  async kill(): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (child?.kill('SIGKILL')) await once(child, 'exit');
  }

  async request<T>(method: string, path: string, body?: object): Promise<T> {
    const response = await fetch(`${this.url}/v1/${path}`, {
      method,
      headers: { 'x-consul-token': MANAGEMENT_TOKEN },
      body: body === undefined ? null : JSON.stringify(body),
    });
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return (await response.json()) as T;
  }

  /** The status of each instance of a service, by its port. */
  async statuses(service: string): Promise<Record<number, string | undefined>> {
    const instances = await this.request<Instance[]>('GET', `health/service/${service}`);
    const statusOf = ({ Checks }: Instance) => Checks.find((one) => one.ServiceID !== '')?.Status;
    return Object.fromEntries(instances.map((one) => [one.Service.Port, statusOf(one)]));
  }
}
