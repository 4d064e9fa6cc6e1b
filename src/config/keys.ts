/** Parses the 32-byte keys that encrypt cluster traffic and the data directory. */
import { hkdfSync } from 'node:crypto';
import { InputError } from '../base/errors.js';
import { readSecretFile } from './readFile.js';

export const KEY_BYTES = 32;
/** Maximum number of cluster keys in a keyring. */
export const KEYS_MAX = 8;

const HEX = /^[0-9A-Fa-f]{64}$/;
const BASE64 = /^[A-Za-z0-9+/]{43}=?$/;

export const wordsOf = (text: string): string[] => text.match(/[^\s,]+/g) ?? [];

/** Decodes a key from 64 hex digits or 44 base64 characters; undefined if it is neither. */
export function parseKey(text: string): Uint8Array | undefined {
  const encoding = HEX.test(text) ? 'hex' : BASE64.test(text) ? 'base64' : undefined;
  // Copy, because small Buffers share a pool and keys are posted to other threads.
  return encoding && Uint8Array.from(Buffer.from(text, encoding));
}

/**
 * Reads a file with one base64 or hex key per line, ignoring blank lines and `#` comments. The
 * first key encrypts new data; the others only decrypt. Throws `InputError`, whose message never
 * contains key material.
 */
export function readKeyFile(path: string): Uint8Array[] {
  const lines = readSecretFile(path).split('\n');
  const keys: Uint8Array[] = [];
  lines.forEach((line, index) => {
    const text = line.trim();
    if (text === '' || text.startsWith('#')) return;
    const key = parseKey(text);
    if (key === undefined)
      throw new InputError(`${path}, line ${index + 1}: a key must be 32 bytes in base64 or hex`);
    keys.push(key);
  });
  if (keys.length > 0) return keys;
  throw new InputError(`no key found in ${path}. Generate one with: openssl rand -base64 32`);
}

/**
 * Parses 1 to `KEYS_MAX` keys separated by commas or whitespace; `#` starts a comment. Returns
 * undefined if any key is malformed or the count is out of range.
 */
export function parseKeys(text: string): Uint8Array[] | undefined {
  const words = wordsOf(text.replace(/#.*/g, ''));
  const keys = words.map(parseKey).filter((key) => key !== undefined);
  const allValid = keys.length === words.length;
  return allValid && keys.length > 0 && keys.length <= KEYS_MAX ? keys : undefined;
}

/**
 * Derives a cluster key from the auth token when no key is configured. Any local process can send
 * datagrams to a node on loopback, and could otherwise join without knowing the token.
 */
export function deriveClusterKey(token: string, cluster: string): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', token, cluster, 'orlop cluster key', KEY_BYTES));
}
