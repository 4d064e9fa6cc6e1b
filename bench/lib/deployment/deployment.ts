/**
 * Several servers of one system on this machine. Nodes are addressed by index, and keep their ports
 * and directories through restarts. The cleanup kills them and removes their directories.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Binary } from '../binaries.js';
import { type Defer, temporaryDirectory } from '../cleanup.js';
import type { ServerProcess } from '../serverProcess.js';
import { Server, type ServerOptions } from '../servers.js';
import { TIMEOUT_MS } from '../waitFor.js';

export interface DeploymentOptions extends Pick<ServerOptions, 'node' | 'flags' | 'redisFlags'> {
  /** The number of nodes at the start; default 3. */
  readonly nodes?: number;
  /** The memory of each Orlop node in MiB; default `NODE_MEMORY_MB`. */
  readonly memoryMb?: number;
  /** Gives each node a log that is synced once a second. */
  readonly hasLog?: boolean;
}

export const NODE_MEMORY_MB = 256;

export abstract class Deployment<Options extends DeploymentOptions = DeploymentOptions> {
  /** The latest process of each node. */
  readonly servers: ServerProcess[] = [];
  /** The parent of the nodes' directories. */
  readonly directory: string;
  protected readonly options: Options;
  protected readonly defer: Defer;
  protected readonly initialNodes: readonly number[];
  /** The nodes that run, in the order of their last start. */
  protected readonly running = new Set<number>();

  constructor(options: Options, defer: Defer) {
    this.options = options;
    this.defer = defer;
    this.initialNodes = Array.from({ length: options.nodes ?? 3 }, (_, n) => n);
    this.directory = temporaryDirectory(defer);
    defer(() => Promise.all([...this.running].map((n) => this.at(n).stop('SIGKILL'))));
  }

  /** Starts the process of a node, and waits until it serves. */
  protected abstract spawn(n: number, directory: string): Promise<ServerProcess>;

  /** Starts the initial nodes, and waits until they are ready for a measurement. */
  async start(): Promise<this> {
    await this.launchAll();
    return this;
  }

  /** Starts the initial nodes, and waits only until each of them serves. */
  async launchAll(): Promise<void> {
    await Promise.all(this.initialNodes.map((n) => this.launch(n)));
  }

  async kill(n: number, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await this.at(n).stop(signal);
    this.running.delete(n);
  }

  /** Starts a node that was killed. */
  restart(n: number): Promise<void> {
    return this.launch(n);
  }

  /** Starts one more node. */
  add(): Promise<void> {
    return this.restart(this.servers.length);
  }

  at(n: number): ServerProcess {
    const server = this.servers[n];
    if (server === undefined) throw new Error(`node ${n} has not started`);
    return server;
  }

  get pids(): number[] {
    return this.servers.map(({ pid }) => pid);
  }

  directoryOf(n: number): string {
    return join(this.directory, `node-${n}`);
  }

  protected async launch(n: number): Promise<void> {
    mkdirSync(this.directoryOf(n), { recursive: true });
    this.servers[n] = await this.spawn(n, this.directoryOf(n));
    this.running.add(n);
  }
}

/** A deployment of Orlop or Redis. Each node has one I/O thread. */
export abstract class RespDeployment<
  Options extends DeploymentOptions = DeploymentOptions,
> extends Deployment<Options> {
  readonly binary: Binary;

  constructor(binary: Binary, options: Options, defer: Defer) {
    super(options, defer);
    this.binary = binary;
  }

  abstract respPort(n: number): number;
  /** The flags that make node `n` a part of the deployment. */
  protected abstract flagsOf(n: number): Promise<string[]>;

  /** The addresses for the system's own client. */
  get urls(): string[] {
    const scheme = this.binary.system === 'orlop' ? 'ws' : 'redis';
    return this.servers.map(({ port }) => `${scheme}://127.0.0.1:${port}`);
  }

  protected async spawn(n: number, directory: string): Promise<ServerProcess> {
    const { node, memoryMb = NODE_MEMORY_MB, hasLog, flags = [], redisFlags = [] } = this.options;
    const own = await this.flagsOf(n);
    return Server.start(this.binary.system, {
      path: this.binary.path,
      node,
      port: this.servers[n]?.port,
      threads: 1,
      memoryMb,
      data: hasLog ? { directory, fsync: 'everysec' } : undefined,
      startTimeoutMs: TIMEOUT_MS,
      flags: [...own, ...flags],
      redisFlags: [...own, ...redisFlags],
    });
  }
}
