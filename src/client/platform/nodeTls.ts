/** Validates the client's `tls` option and translates it for node:tls. */

import { type ConnectionOptions, createSecureContext } from 'node:tls';
import { messageOf } from '../../base/errors.js';
import { isIp } from '../../base/hosts.js';
import { withTrustAnchors } from '../../base/trustAnchors.js';
import { checkOptions, optionNames } from '../../protocol/arguments.js';
import { isBytes } from '../../protocol/bytes.js';
import { InvalidArgumentError } from '../../protocol/errors.js';
import type { TlsOptions } from '../options.js';

const NAMES = optionNames<TlsOptions>({ ca: true, cert: true, key: true, servername: true });

const { bun } = process.versions;

const isBunBefore = (version: string): boolean =>
  bun !== undefined && bun.localeCompare(version, 'en', { numeric: true }) < 0;

/** Throws if the runtime would accept any certificate of the CA for `url`, whatever its names. */
export function requireNameCheck(url: string): void {
  if (!isBunBefore('1.4') || !url.startsWith('wss:')) return;
  const { hostname } = new URL(url);
  if (hostname.startsWith('[') || isIp(hostname))
    throw new Error(
      `Bun ${bun} does not check the certificate of an IP address: use a DNS name, or Bun 1.4`,
    );
}

/** node:tls ignores a `ca` that is not PEM, such as a path, and then trusts no server. */
function pemOf(tls: TlsOptions, name: 'ca' | 'cert' | 'key'): string | undefined {
  const value = tls[name];
  if (value === undefined) return undefined;
  const text = isBytes(value) ? Buffer.from(value).toString() : value;
  const label = name === 'key' ? 'PRIVATE KEY' : 'CERTIFICATE';
  if (typeof text === 'string' && text.includes(`${label}-----`)) return text;
  throw new InvalidArgumentError(
    `tls.${name} must be the contents of a PEM file with a ${label.toLowerCase()}`,
  );
}

function checkServerName(name: unknown): void {
  if (name === undefined || (typeof name === 'string' && name !== '' && !isIp(name))) return;
  throw new InvalidArgumentError('tls.servername must be a DNS name');
}

/** Parses the PEM texts once, for all connections. Throws `InvalidArgumentError`. */
export function toConnectionOptions(tls: TlsOptions): ConnectionOptions {
  if (typeof tls !== 'object' || tls === null) {
    throw new InvalidArgumentError('tls must be an object, such as { ca }');
  }
  checkOptions(tls, NAMES);
  const { servername } = tls;
  checkServerName(servername);
  if (servername !== undefined && isBunBefore('1.5'))
    throw new InvalidArgumentError(`Bun ${bun} ignores tls.servername, which needs Bun 1.5`);
  const authorities = pemOf(tls, 'ca');
  const ca = authorities && withTrustAnchors(authorities);
  const cert = pemOf(tls, 'cert');
  const key = pemOf(tls, 'key');
  if ((cert === undefined) !== (key === undefined)) {
    throw new InvalidArgumentError('a client certificate needs both tls.cert and tls.key');
  }
  try {
    // Bun 1.5 ignores the trust settings of `withTrustAnchors`.
    const allowPartialTrustChain = ca !== undefined && 'bun' in process.versions;
    const trust = { ca, allowPartialTrustChain };
    const secureContext = createSecureContext({ ...trust, cert, key, minVersion: 'TLSv1.2' });
    const checks = { rejectUnauthorized: true, ...(servername && { servername }) };
    // The `ws` of an older Bun reads only this option of its own.
    const forBun = isBunBefore('1.5') && { tls: { ca, cert, key, ...checks } };
    return { secureContext, ...checks, ...forBun };
  } catch (error) {
    throw new InvalidArgumentError(`tls.cert and tls.key cannot be used: ${messageOf(error)}`);
  }
}
