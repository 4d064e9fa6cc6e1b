/**
 * Keeps a node from running with other unsharded databases than its cluster or its data directory.
 * Other bootstrap settings are adopted with a warning, but applications depend on this one: without
 * it, their scripts would start to fail when the second node joins.
 */
import { databasesIn } from '../../base/databases.js';
import { InputError } from '../../base/errors.js';

/** The setting for a mask of databases, as a phrase. */
export function describeUnsharded(mask: number): string {
  return mask === 0 ? 'no --unsharded-databases' : `--unsharded-databases ${databasesIn(mask)}`;
}

/** Undefined if the masks agree. `subject` names the cluster or the directory that has `fixed`. */
export function unshardedConflict(subject: string, fixed = 0, own = 0): InputError | undefined {
  if (fixed === own) return undefined;
  return new InputError(
    `${subject} was created with ${describeUnsharded(fixed)}, but the node has ` +
      `${describeUnsharded(own)}. Start the node with ${describeUnsharded(fixed)}. To change the ` +
      'setting, take a backup, start all nodes anew with empty data directories, and restore it',
  );
}
