/**
 * Lets an intermediate CA end a chain, as curl does. By default OpenSSL and BoringSSL want a
 * self-signed root. Their flag for partial chains is out of reach in uWebSockets.js and before
 * Node 20.18, but both also stop at a certificate with explicit trust settings, which is the form
 * that `openssl x509 -addtrust` writes:
 *
 *   TRUSTED CERTIFICATE   the certificate | SEQUENCE { SEQUENCE { the OID of each purpose } }
 */
import { X509Certificate } from 'node:crypto';

/** Also matches a block without an end line, so that a truncated file can be reported. */
export const CERTIFICATE_BLOCK = /-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/g;

/** The extended key usages `serverAuth` and `clientAuth`, with their DER. */
const PURPOSES = [
  ['1.3.6.1.5.5.7.3.1', '06082b06010505070301'],
  ['1.3.6.1.5.5.7.3.2', '06082b06010505070302'],
] as const;
const SEQUENCE = 0x30;

/** A damaged certificate is left to the TLS library. */
function parse(block: string): X509Certificate[] {
  try {
    return [new X509Certificate(block)];
  } catch {
    return [];
  }
}

/** Trust settings override the certificate's own extended key usage, so they must repeat it. */
function trustedForm({ raw, keyUsage }: X509Certificate): string {
  const purposes = PURPOSES.filter(([oid]) => keyUsage?.includes(oid) ?? true);
  if (purposes.length === 0) return '';
  const oids = Buffer.from(purposes.map(([, der]) => der).join(''), 'hex');
  const der = Buffer.concat([
    raw,
    Buffer.of(SEQUENCE, oids.length + 2, SEQUENCE, oids.length),
    oids,
  ]);
  const lines = der.toString('base64').replace(/.{1,64}/g, '$&\n');
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
}

/**
 * The PEM text of a CA file, in which each authority whose issuer is missing is an anchor. The new
 * forms come first, because a store keeps the first copy of a certificate. The plain ones stay for
 * readers that know no other, such as the one that tells clients which issuers are accepted.
 */
export function withTrustAnchors(pem: string): string {
  const all = (pem.match(CERTIFICATE_BLOCK) ?? []).flatMap(parse);
  const subjects = new Set(all.map(({ subject }) => subject));
  const anchors = all.filter(({ ca, issuer }) => !subjects.has(issuer) && ca);
  return anchors.map(trustedForm).join('') + pem;
}
