/**
 * Maps a credential to an identity. Every protocol passes it as one token: the auth token, an
 * API key, a JWT, or a user name and password (see `passwordToken`).
 *
 * Passwords and JWTs are slow to verify, so they are verified asynchronously and the result is
 * cached. The cache needs no invalidation: `rolesOf` checks an identity against the current policy.
 * Wrong passwords are cached too, until the policy changes: no back-off limits their repetition.
 */

import { createHmac } from 'node:crypto';
import type { Clock } from '../base/clock.js';
import { messageOf } from '../base/errors.js';
import { setLatest } from '../base/setLatest.js';
import { parsePasswordToken } from '../protocol/hello.js';
import {
  apiKeyId,
  hashApiKey,
  looksLikeApiKey,
  NO_PASSWORD,
  verifyPassword,
} from './credentialHashing.js';
import { type JwtClaims, JwtVerifier } from './jwt.js';
import { USER_NAME } from './names.js';
import type { SecurityPolicy } from './securityPolicy.js';
import { verifyToken } from './tokenVerifier.js';

/** An API key of the users file. The object lasts for as long as the file has the key. */
export interface ApiKey {
  readonly id: string;
  /** The Unix time of its latest login or open connection on this thread, or 0. */
  lastUsedMs: number;
}

/** A verified credential. `user` of a built-in or JWT identity cannot be a name in the file. */
export type Identity = { readonly user: string } & (
  | { readonly method: 'anonymous' | 'auth-token' | 'certificate' }
  | { readonly method: 'api-key'; readonly hash: string; readonly key: ApiKey }
  | { readonly method: 'password'; readonly hash: string }
  | (JwtClaims & { readonly method: 'jwt'; readonly verifier: JwtVerifier })
);

export interface LoginFailure {
  readonly reason: string;
  /** Only if the users file has this name, or a valid signature vouches for it. */
  readonly user?: string | undefined;
  /** Set for an API key that the users file lacks, such as a retired one. */
  readonly keyId?: string;
  /** The credential was not checked, so the client should try again. */
  readonly isTemporary?: boolean;
}

type KeyIdentity = Extract<Identity, { method: 'api-key' }>;

export type Verification = Identity | LoginFailure;

const ANONYMOUS: Identity = { method: 'anonymous', user: '(anonymous)' };
const TOKEN_HOLDER: Identity = { method: 'auth-token', user: '(auth-token)' };
/** Temporary, because logins from other addresses may be waiting for the same check. */
const BACKING_OFF: LoginFailure = { reason: 'back-off', isTemporary: true };
const ADMINISTRATOR = ['admin'];

const MAX_TOKEN_LENGTH = 12 * 1024;
const MAX_CACHED = 10_000;
/** Per thread. Passwords are checked one at a time, to leave the thread pool to disk reads. */
const MAX_PENDING = { password: 32, jwt: 256 };
const JWT_SHAPE = /^[\w-]+\.[\w-]+\.[\w-]+$/;

export class Authenticator {
  readonly isRequired: boolean;
  readonly #clock: Clock;
  readonly #cacheKey: Uint8Array;
  readonly #tokenDigest: Uint8Array | undefined;
  readonly #cache = new Map<string, Identity>();
  #wrongPasswords = new Map<string, LoginFailure>();
  readonly #pending = {
    password: new Map<string, Promise<Verification>>(),
    jwt: new Map<string, Promise<Verification>>(),
  };
  #policy: SecurityPolicy = {};
  #identitiesByHash = new Map<string, KeyIdentity>();
  #jwt: JwtVerifier | undefined;
  #lastPasswordCheck: Promise<unknown> = Promise.resolve();

  /** `cacheKey` is secret, so that the cache holds no plain hashes of passwords. */
  constructor(policy: SecurityPolicy, clock: Clock, cacheKey: Uint8Array) {
    this.isRequired = (policy.tokenDigest ?? policy.users ?? policy.jwt) !== undefined;
    this.#clock = clock;
    this.#cacheKey = cacheKey;
    this.#tokenDigest = policy.tokenDigest;
    this.update(policy);
  }

  update(policy: SecurityPolicy): void {
    const { jwt, jwtKeys, users } = policy;
    if (jwt !== undefined && (this.#jwt === undefined || jwtKeys !== this.#policy.jwtKeys))
      this.#jwt = new JwtVerifier(jwt, jwtKeys, this.#clock);
    this.#policy = policy;
    // A new map, because checks under the old policy may still add to theirs.
    this.#wrongPasswords = new Map();
    const previous = this.#identitiesByHash;
    this.#identitiesByHash = new Map();
    for (const [user, { keys }] of users?.users ?? []) {
      for (const hash of keys) {
        const key = previous.get(hash)?.key ?? { id: apiKeyId(hash), lastUsedMs: 0 };
        this.#identitiesByHash.set(hash, { method: 'api-key', user, hash, key });
      }
    }
  }

  get apiKeys(): ApiKey[] {
    return Array.from(this.#identitiesByHash.values(), ({ key }) => key);
  }

  /** The current roles of an identity, or undefined if it has expired or has been revoked. */
  rolesOf(identity: Identity): readonly string[] | undefined {
    if (identity.method === 'anonymous' || identity.method === 'auth-token') return ADMINISTRATOR;
    const name = identity.method === 'jwt' ? identity.subject : identity.user;
    const user = this.#policy.users?.users.get(name);
    if (user?.disabled) return undefined;
    if (identity.method === 'jwt') {
      const isValid = identity.verifier === this.#jwt && this.#clock.nowMs() < identity.expiresMs;
      return isValid ? identity.roles : undefined;
    }
    if (identity.method === 'api-key' && !user?.keys.includes(identity.hash)) return undefined;
    if (identity.method === 'password' && user?.password !== identity.hash) return undefined;
    return user?.roles;
  }

  /**
   * Never rejects. `certificateName` is used if the token is empty. `mayCheckPassword` is asked
   * when a password's turn comes, so that guesses sent in parallel cannot outrun the back-off.
   */
  verify(
    given: string,
    certificateName: string | undefined,
    mayCheckPassword: () => boolean,
  ): Verification | Promise<Verification> {
    if (!this.isRequired) return ANONYMOUS;
    // A secret that was read from a file ends with a newline, which no token or password contains.
    const token = given.replace(/\r?\n$/, '');
    if (token === '') return this.#verifyCertificate(certificateName);
    if (token.length > MAX_TOKEN_LENGTH) return { reason: 'the token is too long' };
    const login = parsePasswordToken(token);
    // Clients that only know user and password may give an API key as the password.
    const secret = login?.password ?? token;
    if (verifyToken(secret, this.#tokenDigest)) return TOKEN_HOLDER;
    const hash = hashApiKey(secret);
    const known = this.#identitiesByHash.get(hash);
    if (known !== undefined) return known;
    const jwt = this.#jwt;
    if (login === undefined && jwt !== undefined && JWT_SHAPE.test(token))
      return this.#verifyOnce('jwt', token, () => verifyJwt(jwt, token));
    const unknownKey = looksLikeApiKey(secret) && { keyId: apiKeyId(hash) };
    if (login === undefined || this.#policy.users === undefined)
      return { reason: 'unknown token', ...unknownKey };
    // Before the cache, whose quick response would confirm a guess.
    if (!mayCheckPassword()) return BACKING_OFF;
    return this.#verifyOnce('password', token, () => {
      const check = this.#lastPasswordCheck.then(async () => {
        if (!mayCheckPassword()) return BACKING_OFF;
        const result = await this.#verifyPassword(login.username, secret);
        return 'reason' in result ? { ...result, ...unknownKey } : result;
      });
      this.#lastPasswordCheck = check.catch(() => {});
      return check;
    });
  }

  #verifyCertificate(name: string | undefined): Verification {
    if (name === undefined) return { reason: 'no credentials' };
    // An entry with any other name only blocks a subject, and could pass for `jwt:SUBJECT`.
    const isUser = USER_NAME.test(name) && this.#policy.users?.users.has(name) === true;
    return isUser ? { method: 'certificate', user: name } : { reason: 'unknown certificate name' };
  }

  async #verifyPassword(name: string, password: string): Promise<Verification> {
    const user = this.#policy.users?.users.get(name);
    const hash = user?.password ?? NO_PASSWORD;
    if (await verifyPassword(password, hash)) return { method: 'password', user: name, hash };
    return user === undefined
      ? { reason: 'unknown user' }
      : { reason: 'wrong password', user: name };
  }

  #verifyOnce(
    kind: keyof typeof MAX_PENDING,
    token: string,
    verify: () => Promise<Verification>,
  ): Verification | Promise<Verification> {
    const key = createHmac('sha256', this.#cacheKey).update(token).digest('base64');
    const cached = this.#cache.get(key);
    if (cached !== undefined && this.rolesOf(cached) !== undefined) return cached;
    const wrongPasswords = this.#wrongPasswords;
    const failure = wrongPasswords.get(key);
    if (failure !== undefined) return failure;
    const pending = this.#pending[kind];
    const running = pending.get(key);
    if (running !== undefined) return running;
    if (pending.size >= MAX_PENDING[kind])
      return { reason: 'too many logins in progress', isTemporary: true };
    const result = verify()
      .catch((error): Verification => ({ reason: messageOf(error), isTemporary: true }))
      .then((verification) => {
        pending.delete(key);
        if ('method' in verification) setLatest(this.#cache, key, verification, MAX_CACHED);
        else if (kind === 'password' && !verification.isTemporary)
          setLatest(wrongPasswords, key, verification, MAX_CACHED);
        return verification;
      });
    pending.set(key, result);
    return result;
  }
}

/** The id of the API key behind a login or its failure, if there is one. */
export function keyIdOf(verification: Verification): string | undefined {
  if (!('method' in verification)) return verification.keyId;
  return verification.method === 'api-key' ? verification.key.id : undefined;
}

async function verifyJwt(verifier: JwtVerifier, token: string): Promise<Verification> {
  const claims = await verifier.verify(token);
  if (typeof claims === 'string') return { reason: `JWT: ${claims}` };
  return { method: 'jwt', user: `jwt:${claims.subject}`, verifier, ...claims };
}
