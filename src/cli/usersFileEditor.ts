/** Changes a users file atomically, and keeps its comments, mode and owner. */
import {
  closeSync,
  existsSync,
  fchmodSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  openSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import type { Document } from 'yaml';
import { codeOf, InputError, messageOf } from '../base/errors.js';
import { readFile } from '../config/readFile.js';
import { parseUsersFile, type UsersFile } from '../security/usersFile.js';
import { parseYamlDocument } from '../security/yamlFile.js';

const NEW_FILE = '# Managed with `orlop user`. Nodes reload this file when it changes.\nusers:\n';

/** The new contents are written to the lock file, which then replaces the old file, as in Git. */
function lock(lockFile: string): number {
  try {
    return openSync(lockFile, 'wx', 0o600);
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw new InputError(`cannot write: ${messageOf(error)}`);
    throw new InputError(`another command is changing the file. If not, delete ${lockFile}.`);
  }
}

/** The node may run as another user than this command. */
function copyPermissions(from: string, descriptor: number): void {
  const { mode, uid, gid } = statSync(from);
  const own = fstatSync(descriptor);
  if (own.uid !== uid || own.gid !== gid) fchownSync(descriptor, uid, gid);
  fchmodSync(descriptor, mode & 0o777);
}

/** Creates the file if it does not exist. Throws `InputError`, and then changes nothing. */
export function editUsersFile(
  path: string,
  edit: (document: Document, current: UsersFile) => void,
): void {
  const file = existsSync(path) ? realpathSync(path) : path;
  const lockFile = `${file}.lock`;
  const descriptor = lock(lockFile);
  try {
    const exists = existsSync(file);
    const stored = exists ? readFile(file, 'users file') : '';
    const before = stored.trim() === '' ? NEW_FILE : stored;
    const current = parseUsersFile(before, path);
    const document = parseYamlDocument(before, path);
    if (current.users.size === 0) document.set('users', document.createNode({}));
    edit(document, current);
    const after = document.toString({ lineWidth: 0, flowCollectionPadding: false });
    parseUsersFile(after, path);
    writeFileSync(descriptor, after);
    if (exists) copyPermissions(file, descriptor);
    fsyncSync(descriptor);
    renameSync(lockFile, file);
  } catch (error) {
    rmSync(lockFile, { force: true });
    throw error instanceof InputError
      ? error
      : new InputError(`cannot write ${path}: ${messageOf(error)}`);
  } finally {
    closeSync(descriptor);
  }
}
