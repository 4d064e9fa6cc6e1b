/**
 * Calls per second of a client library with concurrent callers in one process: `orlop/client` on
 * one node against node-redis on Redis, each with its default options and one connection.
 */
import { createClient } from 'redis';
import { connect } from '../../src/client/index.js';
import { alternate, type Contender, preload, tableOf, VALUE } from '../cluster/callers.js';
import { type Binary, findPeers } from '../lib/binaries.js';
import { medianRatio, type Row } from '../lib/report.js';
import { Server } from '../lib/servers.js';
import type { Settings } from '../lib/settings.js';

const CALLERS = 64;

async function startOrlop({ threads, node, defer }: Settings): Promise<Contender> {
  const server = await Server.start('orlop', { threads, node }, defer);
  const client = connect(`ws://127.0.0.1:${server.port}`);
  defer(() => client.close());
  return {
    system: 'orlop',
    name: 'orlop/client',
    pids: [server.pid],
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
  };
}

async function startRedis(
  { name, path }: Binary,
  { threads, defer }: Settings,
): Promise<Contender> {
  const server = await Server.start('redis', { threads, path }, defer);
  const client = await createClient({ url: `redis://127.0.0.1:${server.port}` }).connect();
  defer(() => client.close());
  return {
    system: 'redis',
    name: `node-redis, ${name}`,
    pids: [server.pid],
    write: (key) => client.set(key, VALUE),
    read: (key) => client.get(key),
  };
}

export async function benchClient(settings: Settings): Promise<Row[]> {
  const { print, measuredMs } = settings;
  const flags = { rounds: settings.rounds, seconds: measuredMs / 1000 };
  const contenders = [await startOrlop(settings)];
  const rows: Row[] = [];
  for (const redis of await findPeers(settings, print, ['redis']))
    contenders.push(await startRedis(redis, settings));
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
  print(tableOf(rows, 'one server'));
  return rows;
}
