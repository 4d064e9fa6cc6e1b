/** Certificates that differ from a valid one in one way, for servers and for clients. */
import { X509Certificate } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import {
  type CertificateOptions,
  makeAuthority,
  makeCertificate,
  type TestCertificate,
} from './certificates.js';

type Make = (ca: TestCertificate) => Promise<TestCertificate>;

function leaf(options: CertificateOptions): Make {
  return (issuer) => makeCertificate({ issuer, ...options });
}

/** A good leaf below an intermediate authority with these options. */
export function belowIntermediate(options: CertificateOptions): Make {
  return async (ca) => {
    const issuer = await makeAuthority({ name: 'intermediate', issuer: ca, ...options });
    return makeCertificate({ issuer });
  };
}

function edited(edit: (der: Buffer) => void): Make {
  return async (issuer) => {
    const good = await makeCertificate({ issuer, name: 'alice' });
    const der = Buffer.from(new X509Certificate(good.cert).raw);
    edit(der);
    return { ...good, cert: new X509Certificate(der).toString() };
  };
}

const codeSigningOnly = new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.codeSigning]);
const keyUsage = (usage: x509.KeyUsageFlags) => new x509.KeyUsagesExtension(usage, true);
const unknownCritical = new x509.Extension('1.3.6.1.4.1.32473.1', true, Uint8Array.of(5, 0));
/** NameConstraints (RFC 5280, 4.2.1.10) that permit only the DNS subtree `example`. */
const onlyExample = new x509.Extension(
  '2.5.29.30',
  true,
  Uint8Array.of(0x30, 13, 0xa0, 11, 0x30, 9, 0x82, 7, ...Buffer.from('example')),
);

/** Invalid for either side. */
export const INVALID_CERTIFICATES: Readonly<Record<string, Make>> = {
  expired: leaf({ validDays: [-2, -1] }),
  'not yet valid': leaf({ validDays: [1, 2] }),
  'self-signed': () => makeCertificate(),
  'from an unknown CA': async () => leaf({})(await makeAuthority({ name: 'other' })),
  'from another CA with the same name': async () => leaf({})(await makeAuthority()),
  'sent with its own root': async () => leaf({})({ ...(await makeAuthority()), isRoot: false }),
  'with a damaged signature': edited((der) => {
    der.writeUInt8(der.readUInt8(der.length - 1) ^ 1, der.length - 1);
  }),
  'with an edited subject': edited((der) => void der.write('admin', der.indexOf('alice'))),
  'for code signing only': leaf({ extensions: [codeSigningOnly] }),
  'whose key may only sign CRLs': leaf({ extensions: [keyUsage(x509.KeyUsageFlags.cRLSign)] }),
  'with an unknown critical extension': leaf({ extensions: [unknownCritical] }),
  'issued by a leaf': belowIntermediate({ isAuthority: false }),
  'below an expired intermediate': belowIntermediate({ validDays: [-2, -1] }),
  'below an intermediate that is not yet valid': belowIntermediate({ validDays: [1, 2] }),
  'below an intermediate for code signing': belowIntermediate({ extensions: [codeSigningOnly] }),
  'below an intermediate that may not sign certificates': belowIntermediate({
    extensions: [keyUsage(x509.KeyUsageFlags.digitalSignature)],
  }),
  'outside the name constraints of its issuer': belowIntermediate({ extensions: [onlyExample] }),
  'without its intermediate': async (ca) => {
    const issuer = await makeAuthority({ name: 'intermediate', issuer: ca });
    return makeCertificate({ issuer: { ...issuer, isRoot: true } });
  },
  'beyond the path length of an issuer': async (ca) =>
    belowIntermediate({})(await makeAuthority({ name: 'upper', issuer: ca, pathLength: 0 })),
};

function only(usage: x509.ExtendedKeyUsage): Make {
  return leaf({ extensions: [new x509.ExtendedKeyUsageExtension([usage])] });
}

export const INVALID_CLIENT_CERTIFICATES = {
  ...INVALID_CERTIFICATES,
  'for servers only': only(x509.ExtendedKeyUsage.serverAuth),
};

/** Invalid for a server that is reached as `localhost`. */
export const INVALID_SERVER_CERTIFICATES = {
  ...INVALID_CERTIFICATES,
  'for clients only': only(x509.ExtendedKeyUsage.clientAuth),
  'for another host': leaf({ hosts: ['cache.example'] }),
  'for the address but not the name': leaf({ hosts: ['127.0.0.1'] }),
  'for subdomains only': leaf({ hosts: ['*.localhost'] }),
  'with the host only as its common name': leaf({ name: 'localhost', hosts: ['cache.example'] }),
};
