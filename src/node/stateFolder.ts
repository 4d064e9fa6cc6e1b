/** Decides at a node's start whether it uses its state folder (`config/stateFolder.ts`). */
import { ALL_DATABASES, databasesIn } from '../base/databases.js';
import { InputError, messageOf } from '../base/errors.js';
import type { Config } from '../config/config.js';
import { durableDatabasesIn, STATE_ADVICE, stateFolderOf } from '../config/stateFolder.js';
import { systemDevice } from '../persistence/disk/device.js';
import { readLine, writeLine } from '../persistence/disk/lineFile.js';
import { CLUSTER_RAFT_FILE } from '../strong/openRaftStorage.js';

/**
 * The mask of the databases that the log has taken so far. It only grows. A start that lacks a
 * quota by mistake then loses nothing, and a later one finds no value that has been replaced.
 */
const DATABASES_FILE = 'databases';

/** Throws `InputError` if the file is damaged. */
export function readLoggedDatabases(folder: string): number {
  const line = readLine(systemDevice, folder, DATABASES_FILE) ?? '0';
  if (/^\d+$/.test(line) && Number(line) <= ALL_DATABASES) return Number(line);
  throw new InputError(`${DATABASES_FILE} in ${folder} is corrupt: delete it`);
}

export function saveLoggedDatabases(folder: string, mask: number): void {
  writeLine(systemDevice, folder, DATABASES_FILE, String(mask));
}

function hasSavedState(config: Config): boolean {
  try {
    const names = systemDevice.list(stateFolderOf(config));
    return names.includes(CLUSTER_RAFT_FILE) || names.includes(DATABASES_FILE);
  } catch {
    // A cache must start without a home. The first strong write finds the problem, and reports it.
    return false;
  }
}

/**
 * Adds the state folder if it has been used before, or if a database is durable. Throws
 * `InputError` if there is nowhere to keep such a database.
 */
export function withStateFolder(config: Config): Config {
  if (config.dataDir !== undefined || !config.keepsState) return config;
  const durable = durableDatabasesIn(config);
  if (durable === 0 && !hasSavedState(config)) return config;
  try {
    systemDevice.makeFolder(stateFolderOf(config));
  } catch (error) {
    throw new InputError(`cannot keep durable databases (${messageOf(error)}): ${STATE_ADVICE}`);
  }
  const path = stateFolderOf(config);
  return { ...config, stateFolder: { path, loggedDatabases: durable | readLoggedDatabases(path) } };
}

/** Throws `InputError` if a change of the quotas makes a database durable that is not logged. */
export function checkLogged({ dataDir, keepsState, stateFolder }: Config, next: Config): void {
  if (dataDir !== undefined || !keepsState) return;
  const [unlogged] = databasesIn(durableDatabasesIn(next) & ~(stateFolder?.loggedDatabases ?? 0));
  if (unlogged === undefined) return;
  throw new InputError(
    `database ${unlogged} would not survive a restart: restart the node with this quota, or ` +
      'with --data-dir',
  );
}
