/**
 * Calls per second of a client library with concurrent callers in one process: `orlop/client` on
 * one node against node-redis on Redis, each with its default options and one connection.
 */
import { createClient } from 'redis';
import { connect } from '../../src/client/index.js';
import { alternate, type Contender, preload, tableOf, VALUE } from '../cluster/callers.js';
import { findPeers } from '../lib/binaries.js';
import { medianRatio, type Row } from '../lib/report.js';
import { Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

const CALLERS = 64;

type Started = Contender & { stop(): Promise<unknown> };

async function startOrlop({ threads, node }: Settings): Promise<Started> {
  const server = await Server.start('orlop', { threads, node });
  const client = connect(`ws://127.0.0.1:${server.port}`);
  return {
    system: 'orlop',
    name: 'orlop/client',
    pids: [server.pid],
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
    stop: () => client.close().then(() => server.stop()),
  };
}

async function startRedis(name: string, path: string | undefined, threads: number) {
  const server = await Server.start('redis', { threads, path });
  const client = await createClient({ url: `redis://127.0.0.1:${server.port}` }).connect();
  return {
    system: 'redis',
    name: `node-redis, ${name}`,
    pids: [server.pid],
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
    stop: () => client.close().then(() => server.stop()),
  } satisfies Started;
}

export async function benchClient(settings: Settings): Promise<Row[]> {
  const { print, threads, measuredMs } = settings;
  const flags = { rounds: settings.rounds, seconds: measuredMs / 1000 };
  const contenders = [await startOrlop(settings)];
  const rows: Row[] = [];
  try {
    for (const { name, path } of await findPeers(settings, print, ['redis']))
      contenders.push(await startRedis(name, path, threads));
    for (const contender of contenders) await preload(contender);
    for (const command of ['read', 'write'] as const) {
      const workload = { name: `${command}, ${CALLERS} callers`, command, callers: CALLERS };
      const series = await alternate(contenders, workload, flags);
      rows.push(...series.map(({ row }) => row));
      const [ours, theirs] = series.map(({ rounds }) =>
        rounds.map(({ operations, seconds }) => operations / seconds),
      );
      if (ours === undefined || theirs === undefined) continue;
      const ratio = medianRatio(ours, theirs);
      print(`${workload.name}: ${ratio.toFixed(2)} times the calls of node-redis`);
    }
  } finally {
    await Promise.all(contenders.map((contender) => contender.stop()));
  }
  print(tableOf(rows, 'one server'));
  return rows;
}
