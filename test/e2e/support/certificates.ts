/** Makes valid and invalid certificates, and starts and calls nodes that use them. */
import { KeyObject, webcrypto } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as x509 from '@peculiar/x509';
import { isIp } from '../../../src/base/hosts.js';

export const DAY_MS = 86_400_000;
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };

export interface TestCertificate {
  /** PEM: the certificate, followed by those of its intermediate issuers. */
  readonly cert: string;
  /** PEM. */
  readonly key: string;
  readonly subject: string;
  readonly signingKey: webcrypto.CryptoKey;
  readonly isRoot: boolean;
}

export interface CertificateOptions {
  /** The common name. */
  readonly name?: string;
  /** Without it, the certificate is self-signed. */
  readonly issuer?: TestCertificate;
  /** Default: localhost and 127.0.0.1, or none for an authority. */
  readonly hosts?: readonly string[];
  readonly isAuthority?: boolean;
  readonly pathLength?: number;
  /** Relative to now. Default: from yesterday to tomorrow. */
  readonly validDays?: readonly [from: number, to: number];
  readonly extensions?: readonly x509.Extension[];
}

/** By default the certificate is good for both a server on loopback and a client. */
export async function makeCertificate(options: CertificateOptions = {}): Promise<TestCertificate> {
  const { name = 'test', issuer, isAuthority = false, validDays = [-1, 1] } = options;
  const { hosts = isAuthority ? [] : ['localhost', '127.0.0.1'], extensions = [] } = options;
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
  const names = hosts.map((value) => ({ type: isIp(value) ? x509.IP : x509.DNS, value }) as const);
  const subject = `CN=${name}`;
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.subject ?? subject,
    notBefore: new Date(Date.now() + validDays[0] * DAY_MS),
    notAfter: new Date(Date.now() + validDays[1] * DAY_MS),
    publicKey: keys.publicKey,
    signingKey: issuer?.signingKey ?? keys.privateKey,
    signingAlgorithm: ALGORITHM,
    extensions: [
      new x509.BasicConstraintsExtension(isAuthority, options.pathLength, true),
      ...(names.length > 0 ? [new x509.SubjectAlternativeNameExtension(names)] : []),
      ...extensions,
    ],
  });
  return {
    cert: `${certificate.toString('pem')}\n${issuer?.isRoot === false ? issuer.cert : ''}`,
    key: KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }).toString(),
    subject,
    signingKey: keys.privateKey,
    isRoot: issuer === undefined,
  };
}

export function makeAuthority(options: CertificateOptions = {}): Promise<TestCertificate> {
  return makeCertificate({ name: 'test CA', isAuthority: true, ...options });
}

/** Writes or replaces `NAME.pem` and `NAME-key.pem`. Returns `--tls-cert` and `--tls-key`. */
export function writeCertificate(
  folder: string,
  name: string,
  { cert, key }: Pick<TestCertificate, 'cert' | 'key'>,
): string[] {
  const [certFile, keyFile] = [join(folder, `${name}.pem`), join(folder, `${name}-key.pem`)];
  writeFileSync(keyFile, key, { mode: 0o600 });
  writeFileSync(certFile, cert);
  return ['--tls-cert', certFile, '--tls-key', keyFile];
}

/** PEM texts, as the client's `tls` option takes them. */
export interface ClientTls {
  readonly ca: string;
  readonly cert?: string;
  readonly key?: string;
}

export interface HttpsInit {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** One request on a new connection. `fetch` takes no CA. */
export function fetchTls(
  url: string,
  { ca, cert, key }: ClientTls,
  { body, ...init }: HttpsInit = {},
): Promise<{ status: number; body: string }> {
  return new Promise((resolve, reject) => {
    request(url, { ...init, ca, cert, key, agent: false }, (reply) => {
      text(reply).then((body) => resolve({ status: reply.statusCode ?? 0, body }), reject);
    })
      .on('error', reject)
      .end(body);
  });
}
