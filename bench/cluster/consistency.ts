/** The cost of each consistency choice, on one cluster and through the client library. */
import type { OrlopCluster } from '../lib/deployment/orlop.js';
import type { Row } from '../lib/report.js';
import type { Benchmark } from './benchmark.js';
import {
  alternate,
  type Contender,
  cacheContender,
  preload,
  startDurableCluster,
  strongContender,
  tableOf,
  VALUE,
  WORKLOADS,
} from './callers.js';

function siblingsContender(cluster: OrlopCluster): Contender {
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

export const benchConsistency: Benchmark = async (flags, print, defer) => {
  const cluster = await startDurableCluster(defer);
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
};
