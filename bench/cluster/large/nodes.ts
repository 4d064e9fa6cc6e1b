/** The servers of the `large` benchmark: an Orlop cluster, or a Redis primary with replicas. */
import { execFile } from 'node:child_process';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { StatusDocument } from '../../../src/protocol/http/clusterDocuments.js';
import type { Binary } from '../../lib/binaries.js';
import { ORLOP_MAIN } from '../../lib/runMetadata.js';
import { freePort, Server, type ServerOptions } from '../../lib/servers.js';
import { call, getJson, TIMEOUT_MS, waitFor } from '../fullDeployments.js';
import { gossipPorts } from '../localCluster.js';

export const COPIES = 3;

export interface NodesOptions {
  readonly binary: Binary;
  /** The parent of the data directories. */
  readonly directory: string;
  readonly memoryMb: number;
  readonly isFull: boolean;
}

/** Nodes are addressed by index, and keep their ports through restarts. Node 0 never stops. */
export abstract class Nodes {
  readonly servers: Server[] = [];
  protected readonly options: NodesOptions;

  constructor(options: NodesOptions) {
    this.options = options;
  }

  abstract respPort(n: number): number;
  /** Starts nodes 0 to `count` - 1. */
  abstract form(count: number): Promise<void>;
  /** Waits until all nodes serve and have caught up. */
  abstract waitUntilHealthy(): Promise<void>;
  /** Waits for work that outlasts an event, and would be charged to the next. */
  abstract settle(): Promise<void>;
  /** Throws unless every node has its part of `count` keys. */
  abstract checkKeys(count: number): Promise<void>;
  /** Writes the keys of node 0 to a file. */
  abstract backUp(): Promise<void>;
  protected abstract flagsOf(n: number): Pick<ServerOptions, 'flags' | 'redisFlags'>;

  server(n: number): Server {
    const server = this.servers[n];
    if (server === undefined) throw new Error(`node ${n} has not started`);
    return server;
  }

  #directoryOf(n: number): string {
    return join(this.options.directory, `node-${n}`);
  }

  async start(n: number): Promise<void> {
    const { binary, memoryMb } = this.options;
    const directory = this.#directoryOf(n);
    await mkdir(directory, { recursive: true });
    this.servers[n] = await Server.start(binary.system, {
      path: binary.path,
      port: this.servers[n]?.port,
      threads: 1,
      memoryMb,
      data: { directory, fsync: 'everysec' },
      startTimeoutMs: TIMEOUT_MS,
      ...this.flagsOf(n),
    });
  }

  erase(n: number): Promise<void> {
    return rm(this.#directoryOf(n), { recursive: true, maxRetries: 3 });
  }

  async close(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop('SIGKILL')));
  }

  protected async checkDbSize(n: number, count: number): Promise<void> {
    const keys = Number(await call({ port: this.respPort(n) }, 'DBSIZE'));
    if (keys !== count) throw new Error(`node ${n} counts ${keys} of ${count} keys`);
  }
}

const statusOf = (server: Server): Promise<StatusDocument> =>
  getJson(server, '/cache/cluster/status');

export class OrlopNodes extends Nodes {
  #respPorts: number[] = [];
  #gossipPorts: number[] = [];
  #seeds: string[] = [];

  respPort(n: number): number {
    return this.#respPorts[n] as number;
  }

  async form(count: number): Promise<void> {
    this.#gossipPorts = await gossipPorts(count + 1);
    this.#respPorts = await Promise.all(this.#gossipPorts.map(freePort));
    this.#seeds = this.#gossipPorts.slice(0, count).map((port) => `127.0.0.1:${port}`);
    await Promise.all(this.#seeds.map((_, n) => this.start(n)));
  }

  protected flagsOf(n: number) {
    const seeds = this.#seeds.length > 1 ? ['--join', this.#seeds.join()] : [];
    const ports = [
      '--gossip-port',
      `${this.#gossipPorts[n]}`,
      '--resp-port',
      `${this.respPort(n)}`,
    ];
    return { flags: ['--name', `node-${n}`, ...seeds, ...ports] };
  }

  waitUntilHealthy(): Promise<void> {
    return waitFor('a healthy cluster', async () => {
      for (const server of this.servers.toReversed()) {
        const { health, nodes } = await statusOf(server);
        const owners = nodes.filter((it) => it.role === 'owner' && (it.lag_seconds ?? 0) < 1);
        if (health.overall !== 'healthy' || owners.length < this.servers.length) return false;
      }
      return true;
    });
  }

  async settle(): Promise<void> {
    await waitFor('replication', async () =>
      (await statusOf(this.server(0))).nodes.every((it) => !it.lag_seconds),
    );
  }

  async checkKeys(count: number): Promise<void> {
    const { nodes, partitioning } = await statusOf(this.server(0));
    for (const { id, keys } of nodes) {
      // After a join, a node's keys are a random sample. The margin is six standard deviations.
      const share = (COPIES * (partitioning.distribution[id] ?? 0)) / 100;
      const least = nodes.length > COPIES ? share * count - 3 * Math.sqrt(count) : count;
      if ((keys ?? 0) < least) throw new Error(`${id} has ${keys} of ${Math.ceil(least)} keys`);
    }
    await this.checkDbSize(nodes.length - 1, count);
  }

  async backUp(): Promise<void> {
    const { binary, directory } = this.options;
    const url = `127.0.0.1:${this.server(0).port}`;
    const command = ['backup', join(directory, 'backup.orlop'), '--url', url];
    await promisify(execFile)(process.execPath, [binary.path ?? ORLOP_MAIN, ...command]);
  }
}

async function infoOf(server: Server): Promise<Map<string, string>> {
  const lines = (await call(server, 'INFO', 'replication', 'persistence')).split('\r\n');
  return new Map(lines.map((line) => line.split(':') as [string, string]));
}

export class RedisNodes extends Nodes {
  respPort(n: number): number {
    return this.server(n).port;
  }

  async form(count: number): Promise<void> {
    for (let n = 0; n < count; n++) await this.start(n);
  }

  /** The AOF has its default settings. A full synchronization starts without the usual 5 s. */
  protected flagsOf(n: number) {
    const { isFull, memoryMb } = this.options;
    const redisFlags = [
      ...['--aof-use-rdb-preamble', 'yes', '--auto-aof-rewrite-percentage', '100'],
      ...['--repl-diskless-sync-delay', '0'],
      ...(isFull ? ['--maxmemory', `${memoryMb}mb`, '--maxmemory-policy', 'allkeys-lfu'] : []),
      ...(n > 0 ? ['--replicaof', '127.0.0.1', `${this.respPort(0)}`] : []),
    ];
    return { redisFlags };
  }

  async waitUntilHealthy(): Promise<void> {
    for (const replica of this.servers.slice(1)) {
      let target: number | undefined;
      await waitFor('a replica', async () => {
        const offset = Number((await infoOf(this.server(0))).get('master_repl_offset'));
        const info = await infoOf(replica);
        if (info.get('loading') !== '0' || info.get('master_link_status') !== 'up') return false;
        target ??= offset;
        return Number(info.get('slave_repl_offset')) >= target;
      });
    }
  }

  /** A replica refuses to stop while it writes its first AOF. */
  async settle(): Promise<void> {
    const jobs = ['aof_rewrite_in_progress', 'aof_rewrite_scheduled', 'rdb_bgsave_in_progress'];
    await waitFor('the child processes of Redis', async () => {
      const infos = await Promise.all(this.servers.map(infoOf));
      return infos.every((info) => jobs.every((job) => info.get(job) === '0'));
    });
  }

  /** SIGKILL would leave the child process of a rewrite running. */
  override async close(): Promise<void> {
    const off = (server: Server) => call(server, 'CONFIG', 'SET', 'appendonly', 'no');
    await Promise.allSettled(this.servers.map(off));
    await super.close();
  }

  async checkKeys(count: number): Promise<void> {
    for (const n of this.servers.keys()) await this.checkDbSize(n, count);
  }

  async backUp(): Promise<void> {
    await call(this.server(0), 'BGSAVE');
    await this.settle();
    const status = (await infoOf(this.server(0))).get('rdb_last_bgsave_status');
    if (status !== 'ok') throw new Error('BGSAVE failed');
  }
}
