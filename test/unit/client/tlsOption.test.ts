import { expect, it } from 'vitest';
import { connect as connectInBrowser } from '../../../src/client/browser.js';
import { connect, InvalidArgumentError, type TlsOptions } from '../../../src/client/index.js';
import { makeCertificate } from '../../e2e/support/certificates.js';

const [one, other] = [await makeCertificate(), await makeCertificate()];

it.each<[string, unknown, RegExp]>([
  ['a boolean', true, /tls must be an object/],
  ['an unknown option', { rejectUnauthorized: false }, /unknown option "rejectUnauthorized"/],
  ['a path', { ca: '/etc/ca.pem' }, /tls\.ca must be the contents of a PEM file/],
  ['a certificate without a key', { cert: one.cert }, /both tls\.cert and tls\.key/],
  ['another key', { cert: one.cert, key: Buffer.from(other.key) }, /cannot be used/],
  ['an address as the servername', { servername: '10.0.0.1' }, /must be a DNS name/],
])('rejects %s', (_, tls, message) => {
  const attempt = () => connect('wss://localhost:1', { tls: tls as TlsOptions });
  expect(attempt).toThrow(InvalidArgumentError);
  expect(attempt).toThrow(message);
});

it('rejects a plain-text URL among the seeds', () => {
  expect(() => connect(['wss://a:1', 'ws://b:1'], { tls: {} })).toThrow(/b:1\/v1 is not encrypted/);
});

it('is an error in a browser', () => {
  expect(() => connectInBrowser('wss://a:1', { tls: {} })).toThrow(/needs Node\.js/);
});
