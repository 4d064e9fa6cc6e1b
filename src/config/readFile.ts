/** Reads the configuration, token and key files named by the user. */
import { existsSync, readFileSync, statSync } from 'node:fs';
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

/** Reads a PEM file. Node would take an empty one for its own list of authorities. */
export function readPemFile(path: string, description: string): string {
  const text = readFile(path, description);
  if (text.trim() !== '') return text;
  throw new InputError(`the ${description} ${path} is empty`);
}

/**
 * Reads a text file, without its byte order mark and with LF for all line ends. Throws
 * `InputError`, which refers to the file by `description`.
 */
export function readFile(path: string, description: string): string {
  const text = readVerbatim(path, description);
  if (!text.includes('\0')) return text.replace(/\r\n?/g, '\n');
  throw new InputError(`the ${description} ${path} is UTF-16 or binary; save it as UTF-8`);
}

/** Like `readFile`, but returns undefined if there is no such file. */
export function readFileIfPresent(path: string, description: string): string | undefined {
  return existsSync(path) ? readFile(path, description) : undefined;
}

/** For a secret, in which every character but a byte order mark counts. Throws `InputError`. */
export function readVerbatim(path: string, description: string): string {
  try {
    return new TextDecoder().decode(readFileSync(expandHome(path)));
  } catch (error) {
    const reason = codeOf(error) === 'ENOENT' ? 'no such file' : messageOf(error);
    throw new InputError(`cannot read the ${description} ${path}: ${reason}`);
  }
}

/** Mode bits a key file must not have: group write, and any access by others. */
const FORBIDDEN_MODE_BITS = 0o027;

/** Reads a key file, rejecting it if others have access or its group can write to it. */
export function readSecretFile(path: string, read = readFile): string {
  const text = read(path, 'key file');
  const { mode } = statSync(path);
  if (process.platform === 'win32' || (mode & FORBIDDEN_MODE_BITS) === 0) return text;
  const octalMode = (mode & 0o777).toString(8);
  throw new InputError(
    `the key file ${path} has insecure permissions (mode ${octalMode}). Run: chmod 600 ${path}`,
  );
}
