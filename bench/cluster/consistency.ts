/** The cost of each consistency choice, on one cluster and through the client library. */
import type { ClientOptions } from '../../src/client/index.js';
import type { Row } from '../lib/report.js';
import type { Benchmark } from './benchmark.js';
import {
  alternate,
  type Contender,
  type DurableCluster,
  preload,
  strongContender,
  tableOf,
  VALUE,
  WORKLOADS,
  withDurableCluster,
} from './callers.js';

function cacheContender(cluster: DurableCluster, name: string, options: ClientOptions): Contender {
  const client = cluster.connect(options);
  return {
    system: 'orlop',
    name,
    pids: cluster.pids,
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
    preload: (key) => client.set(key, VALUE, { level: 'all' }),
  };
}

function siblingsContender(cluster: DurableCluster): Contender {
  const client = cluster.connect();
  return {
    system: 'orlop',
    name: 'siblings',
    pids: cluster.pids,
    // Without the current context, every write would add a sibling.
    write: async (key) => {
      const { context } = await client.getSiblings(`s${key}`);
      await client.putSibling(`s${key}`, VALUE, context);
    },
    read: async (key) => (await client.getSiblings(`s${key}`)).values[0],
    preload: (key) => client.putSibling(`s${key}`, VALUE, '', { level: 'all' }),
  };
}

export const benchConsistency: Benchmark = (flags, print) =>
  withDurableCluster(async (cluster) => {
    const contenders = [
      cacheContender(cluster, 'one', {}),
      cacheContender(cluster, 'read-your-writes', { session: true }),
      cacheContender(cluster, 'quorum', { level: 'quorum' }),
      siblingsContender(cluster),
      strongContender(cluster, 'strong'),
    ];
    for (const contender of contenders) await preload(contender);
    const rows: Row[] = [];
    for (const workload of Object.values(WORKLOADS))
      rows.push(...(await alternate(contenders, workload, flags)).map(({ row }) => row));
    print(tableOf(rows));
    return rows;
  });
