/**
 * Credentials that authenticate a node to its peers. With cluster keys, links are encrypted
 * (`linkTls.ts`) and no plaintext token grants peer access. Without keys, the credential is a
 * token derived from the cluster name and, if one is given, the client auth token.
 */
import { hkdfSync } from 'node:crypto';
import { digestToken, verifyToken } from '../../security/tokenVerifier.js';
import { LinkKeyring } from './linkKeyring.js';

/** The settings that credentials are derived from. */
export interface CredentialSources {
  readonly cluster: string;
  readonly keys: readonly Uint8Array[] | undefined;
  readonly authToken: string | undefined;
}

/** A node's credentials for peer links. */
export interface PeerCredentials {
  /** Sent in plaintext; empty if there are keys. */
  readonly token: string;
  /** The keys that encrypt links. */
  readonly keys: LinkKeyring | undefined;
  /** Whether this node's port speaks TLS. Without keys, its peers' ports must do the same. */
  readonly hasTls?: boolean;
}

/** Empty credentials, for simulated nodes. */
export const NO_CREDENTIALS: PeerCredentials = { token: '', keys: undefined };

const SECRET_BYTES = 32;
const PREFIX = 'orlop-peer:';

function deriveToken(secret: string, cluster: string): string {
  const bytes = hkdfSync('sha256', secret, cluster, 'orlop peer link', SECRET_BYTES);
  return PREFIX + Buffer.from(bytes).toString('base64url');
}

/** Derives a node's credentials from its settings. */
export function createCredentials({
  cluster,
  keys,
  authToken,
}: CredentialSources): PeerCredentials {
  if (keys !== undefined) return { token: '', keys: new LinkKeyring(keys, cluster) };
  return { token: deriveToken(authToken ?? PREFIX, cluster), keys: undefined };
}

/** Credentials in a form that can be posted to another thread. */
export type SerializedCredentials = ReturnType<typeof serializeCredentials>;

/** Prepares credentials for posting to another thread. */
export function serializeCredentials({ token, keys, hasTls = false }: PeerCredentials) {
  return { token, cluster: keys?.cluster ?? '', keys: keys?.all, hasTls };
}

/** Restores credentials received from another thread. */
export function deserializeCredentials({
  token,
  cluster,
  keys,
  hasTls,
}: SerializedCredentials): PeerCredentials {
  return { token, keys: keys && new LinkKeyring(keys, cluster), hasTls };
}

/** Checks peer tokens in constant time. */
export class PeerAuthenticator {
  /** Undefined if no token is valid. */
  readonly #digest: Uint8Array | undefined;

  /** Rejects every token if the credentials are empty or links are encrypted. */
  constructor(credentials: PeerCredentials = NO_CREDENTIALS) {
    const { token, keys } = credentials;
    const isToken = keys === undefined && token !== '';
    this.#digest = isToken ? digestToken(token) : undefined;
  }

  /** Whether `token` is the peer token. */
  accepts(token: Uint8Array): boolean {
    return verifyToken(token, this.#digest);
  }
}
