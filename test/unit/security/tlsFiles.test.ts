import { createPrivateKey } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { InputError } from '../../../src/base/errors.js';
import type { ClientAuthMode } from '../../../src/config/config.js';
import { loadTlsFiles } from '../../../src/security/tlsFiles.js';
import { makeAuthority, makeCertificate } from '../../e2e/support/certificates.js';
import { tempDir } from '../../support/tempDir.js';

const folder = tempDir();

const authority = await makeAuthority();
const good = await makeCertificate({ issuer: authority });
const expired = await makeCertificate({ validDays: [-2, -1] });
const future = await makeCertificate({ validDays: [1, 2] });
const encryptedKey = createPrivateKey(good.key)
  .export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: 'secret' })
  .toString();

interface Texts {
  readonly cert?: string;
  readonly key?: string;
  readonly ca?: string;
}

function load(texts: Texts, clientAuth: ClientAuthMode = 'optional') {
  const write = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const certFile = write('cert.pem', texts.cert ?? good.cert);
  const keyFile = write('key.pem', texts.key ?? good.key);
  const caFile = write('ca.pem', texts.ca ?? authority.cert);
  return loadTlsFiles({ certFile, keyFile, caFile, clientAuth }, Date.now());
}

it('returns the authorities only if clients are asked for a certificate', () => {
  expect(load({})).toEqual({ cert: good.cert, key: good.key, ca: authority.cert });
  expect(load({}, 'none')).toEqual({ cert: good.cert, key: good.key });
});

it('accepts one file with the key, comments and CRLF, and a partly expired bundle', () => {
  const both = `# node 1\n${good.key}${good.cert}`.replaceAll('\n', '\r\n');
  expect(load({ cert: both, key: both, ca: expired.cert + authority.cert }).cert).toBe(good.cert);
});

const secondLine = good.cert.split('\n').length;

it.each<[string, Texts, RegExp]>([
  ['an empty certificate file', { cert: '' }, /cert\.pem has no "BEGIN CERTIFICATE".*PEM/],
  ['a key as the CA', { ca: good.key }, /ca\.pem has no "BEGIN CERTIFICATE"/],
  ['a certificate as the key', { key: good.cert }, /key\.pem has no "BEGIN PRIVATE KEY"/],
  [
    'a truncated chain',
    { cert: good.cert + authority.cert.slice(0, 200) },
    new RegExp(`cert\\.pem, line ${secondLine}: .*incomplete`),
  ],
  ['a truncated key', { key: `\n${good.key.slice(0, 99)}` }, /key\.pem, line 2: .*incomplete/],
  ['a passphrase', { key: encryptedKey }, /key\.pem, line 1: .*passphrase\. Remove it/],
  ['another key', { key: authority.key }, /cert\.pem, line 1: .*not match the key in .*key\.pem/],
  ['a reversed chain', { cert: authority.cert + good.cert }, /before those of its issuers/],
  ['an expired certificate', expired, /cert\.pem, line 1: .*expired on .*Renew/],
  ['a future certificate', future, /cert\.pem, line 1: .*not valid before .*clock/],
  ['an expired CA', { ca: expired.cert }, /ca\.pem, line 1: .*expired/],
])('rejects %s', (_, texts, message) => {
  expect(() => load(texts)).toThrow(InputError);
  expect(() => load(texts)).toThrow(message);
});

it('names a missing file', () => {
  const path = join(folder, 'missing.pem');
  const config = { certFile: path, keyFile: path, clientAuth: 'none' } as const;
  expect(() => loadTlsFiles(config, 0)).toThrow(`${path}: no such file`);
});
