/** The servers of the `large` benchmark: an Orlop cluster, or a Redis primary with replicas. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Binary } from '../../lib/binaries.js';
import type { Defer } from '../../lib/cleanup.js';
import type { RespDeployment } from '../../lib/deployment/deployment.js';
import { OrlopCluster, statusOf } from '../../lib/deployment/orlop.js';
import { RedisReplicas } from '../../lib/deployment/redis.js';
import { call } from '../../lib/respCalls.js';
import { ORLOP_MAIN } from '../../lib/runMetadata.js';
import type { ServerProcess } from '../../lib/serverProcess.js';
import { waitFor } from '../../lib/waitFor.js';

export const COPIES = 3;

interface NodesOptions {
  readonly nodes: number;
  readonly memoryMb: number;
  readonly isFull: boolean;
}

/** Node 0 never stops. */
export interface Nodes extends RespDeployment {
  /** Waits until all nodes serve and have caught up. */
  waitUntilHealthy(): Promise<void>;
  /** Waits for work that outlasts an event, and would be charged to the next. */
  settle(): Promise<void>;
  /** Throws unless every node has its part of `count` keys. */
  checkKeys(count: number): Promise<void>;
  /** Writes the keys of node 0 to a file. */
  backUp(): Promise<void>;
}

/** Starts nodes with logs, and does not wait until they are healthy. */
export async function launchNodes(
  binary: Binary,
  { nodes, memoryMb, isFull }: NodesOptions,
  defer: Defer,
): Promise<Nodes> {
  // The AOF has its default settings.
  const redisFlags = [
    ...['--aof-use-rdb-preamble', 'yes', '--auto-aof-rewrite-percentage', '100'],
    ...(isFull ? ['--maxmemory', `${memoryMb}mb`, '--maxmemory-policy', 'allkeys-lfu'] : []),
  ];
  const options = { nodes, memoryMb, hasLog: true, redisFlags };
  const deployment =
    binary.system === 'orlop'
      ? new OrlopNodes(binary, { ...options, resp: 'all', isStandalone: nodes === 1 }, defer)
      : new RedisNodes(binary, options, defer);
  if (deployment instanceof RedisNodes) defer(() => deployment.stopRewrites());
  await deployment.launchAll();
  return deployment;
}

async function checkDbSize(nodes: Nodes, n: number, count: number): Promise<void> {
  const keys = Number(await call(nodes.respPort(n), 'DBSIZE'));
  if (keys !== count) throw new Error(`node ${n} counts ${keys} of ${count} keys`);
}

class OrlopNodes extends OrlopCluster implements Nodes {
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
      (await statusOf(this.at(0))).nodes.every((it) => !it.lag_seconds),
    );
  }

  async checkKeys(count: number): Promise<void> {
    const { nodes, partitioning } = await statusOf(this.at(0));
    for (const { id, keys } of nodes) {
      // After a join, a node's keys are a random sample. The margin is six standard deviations.
      const share = (COPIES * (partitioning.distribution[id] ?? 0)) / 100;
      const least = nodes.length > COPIES ? share * count - 3 * Math.sqrt(count) : count;
      if ((keys ?? 0) < least) throw new Error(`${id} has ${keys} of ${Math.ceil(least)} keys`);
    }
    await checkDbSize(this, nodes.length - 1, count);
  }

  async backUp(): Promise<void> {
    const { binary, directory } = this;
    const url = `127.0.0.1:${this.at(0).port}`;
    const command = ['backup', join(directory, 'backup.orlop'), '--url', url];
    await promisify(execFile)(process.execPath, [binary.path ?? ORLOP_MAIN, ...command]);
  }
}

async function infoOf({ port }: ServerProcess): Promise<Map<string, string>> {
  const lines = (await call(port, 'INFO', 'replication', 'persistence')).split('\r\n');
  return new Map(lines.map((line) => line.split(':') as [string, string]));
}

class RedisNodes extends RedisReplicas implements Nodes {
  async waitUntilHealthy(): Promise<void> {
    for (const replica of this.servers.slice(1)) {
      let target: number | undefined;
      await waitFor('a replica', async () => {
        const offset = Number((await infoOf(this.at(0))).get('master_repl_offset'));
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
  async stopRewrites(): Promise<void> {
    const off = ({ port }: ServerProcess) => call(port, 'CONFIG', 'SET', 'appendonly', 'no');
    await Promise.allSettled(this.servers.map(off));
  }

  async checkKeys(count: number): Promise<void> {
    for (const n of this.servers.keys()) await checkDbSize(this, n, count);
  }

  async backUp(): Promise<void> {
    await call(this.respPort(0), 'BGSAVE');
    await this.settle();
    const status = (await infoOf(this.at(0))).get('rdb_last_bgsave_status');
    if (status !== 'ok') throw new Error('BGSAVE failed');
  }
}
