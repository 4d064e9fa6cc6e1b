/**
 * Reads and validates the certificate, key and CA files. The TLS libraries report such problems
 * without naming a file, or only when a client connects.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { createSecureContext } from 'node:tls';
import { InputError, messageOf } from '../base/errors.js';
import { isIp } from '../base/hosts.js';
import { runAll } from '../base/problems.js';
import { CERTIFICATE_BLOCK, withTrustAnchors } from '../base/trustAnchors.js';
import type { TlsConfig } from '../config/config.js';
import { readFile } from '../config/readFile.js';

/** The validated contents of the files, in PEM. */
export interface TlsCredentials {
  readonly cert: string;
  readonly key: string;
  /** Present only if clients are asked for a certificate. */
  readonly ca?: string;
}

/** The TLS 1.2 suites: only those with forward secrecy and authenticated encryption. */
export const TLS_CIPHERS = 'ECDHE+AESGCM:ECDHE+CHACHA20';

/** The key types and curves that both listeners support. */
const KEY_TYPES = ['rsa', 'prime256v1', 'secp384r1', 'secp521r1', 'ed25519'];
/** A certificate that was issued a moment ago may come from a clock that is ahead. */
const CLOCK_SKEW_MS = 5 * 60_000;

interface LocatedCertificate {
  readonly certificate: X509Certificate;
  /** The file and the line. */
  readonly where: string;
}

function locate(path: string, text: string, offset: number): string {
  return `${path}, line ${text.slice(0, offset).split('\n').length}`;
}

function readCertificates(
  path: string,
  description: string,
): [LocatedCertificate, ...LocatedCertificate[]] {
  const text = readFile(path, description);
  const [first, ...others] = [...text.matchAll(CERTIFICATE_BLOCK)].map((block) => {
    const where = locate(path, text, block.index);
    try {
      return { certificate: new X509Certificate(block[0]), where };
    } catch {
      throw new InputError(`${where}: the certificate is damaged or incomplete. Copy it again.`);
    }
  });
  if (first !== undefined) return [first, ...others];
  throw new InputError(
    `the ${description} ${path} has no "BEGIN CERTIFICATE" line. Use a PEM file; convert DER ` +
      'with: openssl x509 -inform der -in FILE',
  );
}

function readKey(path: string): KeyObject {
  const text = readFile(path, 'TLS key file');
  const offset = text.search(/-----BEGIN [A-Z ]*PRIVATE KEY-----/);
  if (offset < 0) {
    throw new InputError(
      `the TLS key file ${path} has no "BEGIN PRIVATE KEY" line. Use a PEM file; convert DER ` +
        'with: openssl pkey -inform der -in FILE',
    );
  }
  try {
    return createPrivateKey(text);
  } catch {
    const problem = /BEGIN ENCRYPTED|,ENCRYPTED/.test(text)
      ? 'has a passphrase. Remove it with: openssl pkey -in FILE'
      : 'is damaged or incomplete. Copy it again.';
    throw new InputError(`${locate(path, text, offset)}: the private key ${problem}`);
  }
}

function validityProblem(located: LocatedCertificate, nowMs: number): string | undefined {
  const { validFrom, validTo } = located.certificate;
  const subject = `${located.where}: the certificate`;
  if (Date.parse(validTo) < nowMs) return `${subject} expired on ${validTo}. Renew it.`;
  if (Date.parse(validFrom) <= nowMs + CLOCK_SKEW_MS) return undefined;
  return `${subject} is not valid before ${validFrom}. Check the clock, or install it then.`;
}

function toPem(certificates: readonly LocatedCertificate[]): string {
  return certificates.map(({ certificate }) => certificate.toString()).join('');
}

/** One valid authority is enough, because a bundle keeps the old one during a rotation. */
function readAuthorities(path: string, nowMs: number): string {
  const authorities = readCertificates(path, 'TLS CA file');
  const problems = authorities.map((authority) => validityProblem(authority, nowMs));
  if (problems.includes(undefined)) return withTrustAnchors(toPem(authorities));
  throw new InputError(String(problems[0]));
}

/** Throws `InputError` with the file, the line and the remedy, and never with key material. */
export function loadTlsFiles(config: TlsConfig, nowMs: number): TlsCredentials {
  const { certFile, keyFile, caFile, clientAuth } = config;
  const [chain, key, ca] = runAll([
    () => readCertificates(certFile, 'TLS certificate file'),
    () => readKey(keyFile),
    () => (caFile === undefined ? undefined : readAuthorities(caFile, nowMs)),
  ]);
  const [leaf] = chain;
  if (!leaf.certificate.checkPrivateKey(key)) {
    throw new InputError(
      `${leaf.where}: the certificate does not match the key in ${keyFile}. Use the key that it ` +
        "was issued for, and put the node's certificate before those of its issuers.",
    );
  }
  const keyType = key.asymmetricKeyDetails?.namedCurve ?? key.asymmetricKeyType ?? 'unknown';
  if (!KEY_TYPES.includes(keyType)) throw unusableCertificate(leaf.where, `${keyType} key`);
  // Clients may have another path than through an expired issuer, so only the leaf is checked.
  const problem = validityProblem(leaf, nowMs);
  if (problem !== undefined) throw new InputError(problem);
  const credentials = {
    cert: toPem(chain),
    key: key.export({ type: 'pkcs8', format: 'pem' }).toString(),
    ...(ca !== undefined && clientAuth !== 'none' && { ca }),
  };
  try {
    createSecureContext(credentials);
  } catch (error) {
    throw unusableCertificate(leaf.where, messageOf(error));
  }
  return credentials;
}

/** Whether a client that connects to `host` accepts the certificate's names. */
export function coversHost({ cert }: TlsCredentials, host: string): boolean {
  const certificate = new X509Certificate(cert);
  return (isIp(host) ? certificate.checkIP(host) : certificate.checkHost(host)) !== undefined;
}

/** The error for a well-formed certificate that a TLS library refuses. */
export function unusableCertificate(where: string, reason: string): InputError {
  return new InputError(
    `${where}: the certificate cannot be used for TLS (${reason}). Issue one with a P-256 key ` +
      'or an RSA key of at least 2048 bits, signed with SHA-256.',
  );
}
