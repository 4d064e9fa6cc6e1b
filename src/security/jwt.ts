/** Verifies JSON Web Tokens (RFC 7519) with `jose`, following the best practices of RFC 8725. */
import { createPublicKey, type JsonWebKey } from 'node:crypto';
import type * as Jose from 'jose';
import type { Clock } from '../base/clock.js';
import { codeOf, InputError } from '../base/errors.js';
import type { JwtConfig } from '../config/config.js';
import { readFile, readSecretFile, readVerbatim } from '../config/readFile.js';
import { JwksUnavailableError, remoteKeySet } from './remoteKeySet.js';

export interface JwtClaims {
  readonly subject: string;
  readonly roles: readonly string[];
  /** Unix time. */
  readonly expiresMs: number;
}

/** For an issuer whose clock is ahead. It does not extend the expiry. */
const CLOCK_TOLERANCE_S = 5;
const MAX_SUBJECT_LENGTH = 256;
const MIN_RSA_BITS = 2048;
/** Other types, such as logout tokens, come from the same issuer but must not grant access. */
const ACCESS_TOKEN_TYPE = /^(application\/)?(at\+)?jwt$/i;

const isHmac = ({ algorithms }: JwtConfig): boolean => algorithms[0]?.startsWith('HS') === true;
const isJwks = (text: string): boolean => text.startsWith('{');

function checkSecret(text: string, file: string, { algorithms }: JwtConfig): void {
  const minBytes = Math.max(...algorithms.map((name) => Number(name.slice(2)) / 8));
  // A public key as the secret would let an attacker sign (RFC 8725, section 2.1).
  if (Buffer.byteLength(text) >= minBytes && !isJwks(text) && !text.includes('-----BEGIN')) return;
  throw new InputError(
    `${file}, line 1: ${algorithms.join(', ')} needs a random secret of at least ${minBytes} ` +
      `bytes. Generate one with: openssl rand -hex ${minBytes}`,
  );
}

function hasOnlyPublicKeys(text: string): boolean {
  try {
    const jwks = isJwks(text) ? (JSON.parse(text) as { keys: JsonWebKey[] }).keys : undefined;
    const isPrivate = jwks?.some((key) => 'd' in key) ?? text.includes('PRIVATE KEY');
    const keys = jwks?.map((key) => createPublicKey({ key, format: 'jwk' })) ?? [
      createPublicKey(text),
    ];
    const sizes = keys.map((key) => key.asymmetricKeyDetails?.modulusLength ?? MIN_RSA_BITS);
    const pemBlocks = text.split('-----BEGIN').length - 1;
    return !isPrivate && pemBlocks <= 1 && keys.length > 0 && Math.min(...sizes) >= MIN_RSA_BITS;
  } catch {
    return false;
  }
}

/** Returns the validated text of `jwt-key-file`. Throws `InputError`. */
export function readJwtKeyFile(file: string, config: JwtConfig): string {
  const stored = isHmac(config)
    ? readSecretFile(file, readVerbatim)
    : readFile(file, 'JWT key file');
  const text = stored.trim();
  if (isHmac(config)) checkSecret(text, file, config);
  else if (!hasOnlyPublicKeys(text)) {
    throw new InputError(
      `${file}, line 1: expected one public key or certificate in PEM, or a JWK Set of public ` +
        `keys; RSA keys need ${MIN_RSA_BITS} bits. For a secret, set jwt-algorithms to HS256.`,
    );
  }
  return text;
}

/** `path` is a claim's name or, as Keycloak needs, names joined by dots. */
function rolesIn(payload: Jose.JWTPayload, path: string): string[] {
  const step = (value: unknown, name: string): unknown =>
    typeof value === 'object' && value !== null ? Reflect.get(value, name) : undefined;
  const claim = payload[path] ?? path.split('.').reduce(step, payload);
  if (typeof claim === 'string') return claim.split(' ');
  return Array.isArray(claim) ? claim.filter((role) => typeof role === 'string') : [];
}

/**
 * Returns the claim that shows the token to be for another service. Amazon Cognito's access tokens
 * name only the client that has asked for them. One that has an audience is held to that.
 */
function foreignClaim(payload: Jose.JWTPayload, config: JwtConfig): string | undefined {
  const { audience, clientIds } = config;
  if (payload.aud === undefined && clientIds.length > 0)
    return clientIds.some((id) => id === payload.client_id) ? undefined : 'client_id';
  return audience !== undefined && [payload.aud].flat().includes(audience) ? undefined : 'aud';
}

export class JwtVerifier {
  readonly #config: JwtConfig;
  readonly #keyText: string | undefined;
  readonly #clock: Clock;
  #getKey: Jose.JWTVerifyGetKey | undefined;

  /** `keyText` is the result of `readJwtKeyFile`; without it, keys come from the JWKS URL. */
  constructor(config: JwtConfig, keyText: string | undefined, clock: Clock) {
    this.#config = config;
    this.#keyText = keyText;
    this.#clock = clock;
  }

  /** Returns the claims, or why the token is invalid. Throws `JwksUnavailableError`. */
  async verify(token: string): Promise<JwtClaims | string> {
    const jose = await import('jose');
    try {
      const { payload, protectedHeader } = await this.#verifySignature(jose, token);
      const { sub: subject, exp = 0 } = payload;
      if (!ACCESS_TOKEN_TYPE.test(protectedHeader.typ ?? 'JWT')) return 'not an access token';
      const foreign = foreignClaim(payload, this.#config);
      if (foreign !== undefined) return `invalid claim ${foreign}`;
      if (typeof subject !== 'string' || subject === '' || subject.length > MAX_SUBJECT_LENGTH)
        return 'invalid claim sub';
      return { subject, roles: rolesIn(payload, this.#config.rolesClaim), expiresMs: exp * 1000 };
    } catch (error) {
      if (error instanceof JwksUnavailableError) throw error;
      // The messages of `jose` may quote the token's header.
      if (error instanceof jose.errors.JWTClaimValidationFailed)
        return `invalid claim ${error.claim}`;
      return codeOf(error) ?? 'the key does not fit the algorithm';
    }
  }

  async #verifySignature(jose: typeof Jose, token: string): Promise<Jose.JWTVerifyResult> {
    const { issuer, algorithms } = this.#config;
    const options = {
      issuer,
      algorithms: [...algorithms],
      requiredClaims: ['exp', 'sub'],
      clockTolerance: CLOCK_TOLERANCE_S,
      currentDate: new Date(this.#clock.nowMs()),
    };
    this.#getKey ??= this.#keySource(jose);
    try {
      return await jose.jwtVerify(token, this.#getKey, options);
    } catch (error) {
      if (!(error instanceof jose.errors.JWKSMultipleMatchingKeys)) throw error;
      // A token without a key id, during a rotation.
      for await (const key of error) {
        const result = await jose.jwtVerify(token, key, options).catch(() => undefined);
        if (result !== undefined) return result;
      }
      throw error;
    }
  }

  #keySource(jose: typeof Jose): Jose.JWTVerifyGetKey {
    const text = this.#keyText;
    if (text === undefined) return remoteKeySet(jose, this.#config.jwksUrl ?? '', this.#clock);
    if (isJwks(text)) return jose.createLocalJWKSet(JSON.parse(text) as Jose.JSONWebKeySet);
    const key = isHmac(this.#config) ? new TextEncoder().encode(text) : createPublicKey(text);
    return () => key;
  }
}
