/** Creates and hashes API keys and passwords. */
import { createHash, scrypt, timingSafeEqual } from 'node:crypto';
import { promisify } from 'node:util';
import type { Random } from '../base/random.js';

const API_KEY_BYTES = 32;
/** Lets secret scanners recognize a leaked key. */
const API_KEY_PREFIX = 'orlop_';

export const API_KEY_HASH = /^sha256:[0-9a-f]{64}$/;

/** `random` must be cryptographically secure. */
export function createApiKey(random: Random): string {
  return API_KEY_PREFIX + Buffer.from(random.bytes(API_KEY_BYTES)).toString('base64url');
}

/** A key is too random to be guessed, so its hash needs neither a salt nor to be slow. */
export function hashApiKey(key: string): string {
  return `sha256:${createHash('sha256').update(key).digest('hex')}`;
}

/** A key's public name: the first eight digits of its hash, as the users file has it. */
export const apiKeyId = (hash: string): string => hash.slice('sha256:'.length).slice(0, 8);

const API_KEY_SHAPE = new RegExp(`^${API_KEY_PREFIX}[\\w-]{43}$`);

/** Any other secret may be a password, of which even a part of the hash would help a guess. */
export const looksLikeApiKey = (secret: string): boolean => API_KEY_SHAPE.test(secret);

/** One of OWASP's settings for scrypt (RFC 7914). It takes 16 MiB, which fits small containers. */
const COST = { N: 2 ** 14, r: 8, p: 5 };
const HASH_PREFIX = `scrypt:${COST.N}:${COST.r}:${COST.p}:`;
const SALT_BYTES = 16;
const HASH_BYTES = 32;

export const PASSWORD_HASH = new RegExp(`^${HASH_PREFIX}[0-9a-f]{32}:[0-9a-f]{64}$`);
/** Matches no password. Checking it makes a login as an unknown user take the usual time. */
export const NO_PASSWORD = `${HASH_PREFIX}${'0'.repeat(32)}:${'0'.repeat(64)}`;

/** Runs in libuv's thread pool. Normalized, because keyboards compose characters differently. */
function derive(password: string, salt: Uint8Array): Promise<Buffer> {
  const run = promisify<string, Uint8Array, number, typeof COST, Buffer>(scrypt);
  return run(password.normalize('NFC'), salt, HASH_BYTES, COST);
}

export async function hashPassword(password: string, random: Random): Promise<string> {
  const salt = Buffer.from(random.bytes(SALT_BYTES));
  return `${HASH_PREFIX}${salt.toString('hex')}:${(await derive(password, salt)).toString('hex')}`;
}

/** `stored` must match `PASSWORD_HASH`. */
export async function verifyPassword(password: string, stored: string): Promise<boolean> {
  const [salt = '', hash = ''] = stored.slice(HASH_PREFIX.length).split(':');
  const derived = await derive(password, Buffer.from(salt, 'hex'));
  return timingSafeEqual(derived, Buffer.from(hash, 'hex'));
}
