/**
 * Where a node without a data directory keeps what is not a cache. Under `state-dir`:
 *
 *   leases-PORT              the leases of its locks (`leaseLedger.ts`)
 *   CLUSTER[-NAME]-PORT/     its *state folder*: strong keys, durable databases and cluster state
 *
 * A state folder has the files of a data directory, but its log takes no key of the cache. It
 * exists only once there is something to keep, so a plain cache leaves nothing behind.
 */
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { maskOfModes } from '../base/databases.js';
import type { Config } from './config.js';

export const STATE_ADVICE =
  'set --data-dir or --state-dir to a writable directory, or --keep-state false to keep them ' +
  'only in memory';

/** The default follows the XDG Base Directory Specification. Throws if the user has no home. */
export function stateDirOf({ stateDir }: Pick<Config, 'stateDir'>): string {
  if (stateDir !== undefined) return stateDir;
  const { XDG_STATE_HOME: folder = '' } = process.env;
  return join(isAbsolute(folder) ? folder : join(homedir(), '.local', 'state'), 'orlop');
}

/** Throws like `stateDirOf`. The host is no part of it, because its name and address can change. */
export function stateFolderOf(config: Config): string {
  const { cluster, name } = config.cluster;
  return join(stateDirOf(config), [cluster, name ?? [], config.port].flat().join('-'));
}

export function durableDatabasesIn({ quotas = [] }: Pick<Config, 'quotas'>): number {
  return maskOfModes(quotas, 'noeviction');
}

/** The folder that has the node's cluster state and Raft log from its start, if any. */
export function savedStateFolder({ dataDir, stateFolder }: Config): string | undefined {
  return dataDir ?? stateFolder?.path;
}

/** The folder of the node's data log, if it has one. */
export function dataLogFolder({ dataDir, stateFolder }: Config): string | undefined {
  return dataDir ?? (stateFolder?.loggedDatabases ? stateFolder.path : undefined);
}
