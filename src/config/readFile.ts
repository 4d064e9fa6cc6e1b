/** Reads the configuration, token and key files named by the user. */
import { readFileSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { codeOf, InputError, messageOf } from '../base/errors.js';

/** Expands `~/`, which no shell has seen in a configuration file, a variable or `--flag=~/path`. */
export function expandHome(path: string): string {
  return path.replace(/^~(?=\/|$)/, homedir);
}

/** Reads a token, trimming whitespace. Throws `InputError`. */
export function readTokenFile(path: string): string {
  return readFile(path, 'token file').trim();
}

/** Reads a text file. Throws `InputError`, which refers to the file by `description`. */
export function readFile(path: string, description: string): string {
  try {
    return readFileSync(expandHome(path), 'utf8');
  } catch (error) {
    const reason = codeOf(error) === 'ENOENT' ? 'no such file' : messageOf(error);
    throw new InputError(`cannot read the ${description} ${path}: ${reason}`);
  }
}

/** Mode bits a key file must not have: group write, and any access by others. */
const FORBIDDEN_MODE_BITS = 0o027;

/** Reads a key file, rejecting it if others have access or its group can write to it. */
export function readSecretFile(path: string): string {
  const text = readFile(path, 'key file');
  const { mode } = statSync(path);
  if (process.platform === 'win32' || (mode & FORBIDDEN_MODE_BITS) === 0) return text;
  const octalMode = (mode & 0o777).toString(8);
  throw new InputError(
    `the key file ${path} has insecure permissions (mode ${octalMode}). Run: chmod 600 ${path}`,
  );
}
