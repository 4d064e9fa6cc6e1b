import { expect, it } from 'vitest';
import { configFromFlags, loadConfig } from '../../../src/config/load.js';

const exposed = { host: '0.0.0.0', authToken: 'x' };
const pair = { tlsCert: 'cert.pem', tlsKey: 'key.pem' };

it('requires TLS or allow-plaintext beyond loopback', () => {
  for (const allowPlaintext of [undefined, false, 'false']) {
    expect(() => configFromFlags({ ...exposed, allowPlaintext })).toThrow(/0\.0 without TLS/);
  }
  expect(configFromFlags({ ...exposed, allowPlaintext: true }).tls).toBeUndefined();
  const environment = { ORLOP_ALLOW_PLAINTEXT: 'true', ORLOP_CLIENT_TLS_CA: 'for-the-cli.pem' };
  expect(loadConfig({ flags: exposed, environment }).config.allowPlaintext).toBe(true);
  const tls = { certFile: 'cert.pem', keyFile: 'key.pem', clientAuth: 'none' };
  expect(configFromFlags({ ...exposed, ...pair }).tls).toEqual(tls);
});

it.each([
  [{ tlsCert: 'cert.pem' }, /both tls-cert and tls-key/],
  [{ tlsKey: 'key.pem' }, /both tls-cert and tls-key/],
  [{ tlsCa: 'ca.pem' }, /both tls-cert and tls-key/],
  [{ tlsClientAuth: 'required' }, /both tls-cert and tls-key/],
  [{ ...pair, tlsClientAuth: 'optional' }, /Set tls-ca/],
  [{ allowPlaintext: 'yes' }, /must be true or false/],
])('rejects %j', (flags, message) => {
  expect(() => configFromFlags(flags)).toThrow(message);
});
