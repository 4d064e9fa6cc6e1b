/** Cluster backups, begun with a fault. One may fail, but one that succeeds counts as a read. */
import { setTimeout as wait } from 'node:timers/promises';
import { messageOf } from '../../../../src/base/errors.js';
import { BackupReader } from '../../../../src/persistence/backup/backupReader.js';
import { decodeValue } from '../../../../src/protocol/value.js';
import { nameOf, until } from '../../cluster/nodes.js';
import { TAGS } from '../../cluster/strong/callers.js';
import { ACCOUNTS, OPENING_BALANCE } from '../../cluster/strong/transfers.js';
import { WAIT_LIMIT_MS } from '../cluster.js';
import type { QuorumKeys } from './quorumKeys.js';
import { type Context, pick } from './workload.js';

const RETRY_MS = 3000;

/** The values that the oracles know, by key. The keys of the strong keyspace are prefixed. */
function parse({ report }: Context, bytes: Uint8Array): Map<string, string> {
  const values = new Map<string, string>();
  const reader = new BackupReader(Number.POSITIVE_INFINITY, (record) => {
    const { kind, encoding } = record;
    const key =
      (kind === 'strongPut' ? 'strong ' : '') + Buffer.from(record.key()).toString('latin1');
    if (kind === 'remove') return void values.delete(key);
    if (values.has(key)) report.violation('backup', `${key} is in a backup twice`);
    const value = Buffer.from(record.value());
    const isKnown = /^quorum\/|^strong .*account\//.test(key);
    values.set(key, isKnown ? `${decodeValue(value, 0, value.length, encoding)}` : '');
  });
  reader.push(bytes);
  reader.finish();
  return values;
}

/** A transfer is in the snapshot of its shard completely or not at all. */
function checkBanks({ report }: Context, values: ReadonlyMap<string, string>): void {
  for (const tag of TAGS) {
    const accounts = [...values].filter(([key]) => key.startsWith(`strong ${tag}account/`));
    const total = accounts.reduce((sum, [, balance]) => sum + Number(balance), 0);
    if (total !== ACCOUNTS * OPENING_BALANCE)
      report.violation('backup', `the accounts of ${tag} have a total of ${total}`, accounts);
  }
}

/** Returns why the backup has failed, or undefined. */
async function tryBackup(context: Context, keys: QuorumKeys): Promise<string | undefined> {
  const { cluster, random, report } = context;
  const [n, startMs] = [pick(random, cluster.nodes.running), performance.now()];
  const init = { method: 'POST', signal: AbortSignal.timeout(WAIT_LIMIT_MS / 4) };
  const response = await cluster.nodes
    .request(n, '/cache/backup?plain&scope=cluster', init)
    .catch(messageOf);
  if (typeof response === 'string') return response;
  if (!response.ok) return response.text();
  const times = { startMs, endMs: performance.now(), freshAsOfMs: startMs };
  const values = parse(context, new Uint8Array(await response.arrayBuffer()));
  const via = `a backup through ${nameOf(n)}`;
  for (const { key, reads } of keys.histories)
    reads.push({ via, value: values.get(key), ...times });
  checkBanks(context, values);
  report.count('backups');
  return undefined;
}

/** Tries until a backup succeeds. Never rejects. */
export async function backUp(context: Context, keys: QuorumKeys): Promise<void> {
  let reason: string | undefined;
  const succeeds = async (): Promise<boolean> => {
    await wait(context.random.below(RETRY_MS));
    reason = await tryBackup(context, keys);
    if (reason !== undefined) context.report.count('failed backups');
    return reason === undefined;
  };
  await until('a backup succeeds', succeeds, 2 * WAIT_LIMIT_MS).catch((error) =>
    context.report.violation('backup', `${messageOf(error)}; the last failure was: ${reason}`),
  );
}
