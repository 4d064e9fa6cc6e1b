/** The settings of TLS, and the rules between them. */
import { InputError } from '../base/errors.js';
import { isLoopback } from './bindAddress.js';
import { CLIENT_AUTH_MODES, type Config, type TlsConfig } from './config.js';
import { booleanField, choiceField, fileSetting, setting, type ValuesOf } from './fields.js';

export const tlsSettings = {
  'tls-cert': fileSetting('PEM file with the certificate chain of this node; turns TLS on'),
  'tls-key': fileSetting('PEM file with the private key of tls-cert'),
  'tls-ca': fileSetting('PEM file with the authorities that issue client certificates'),
  'tls-client-auth': setting(choiceField(CLIENT_AUTH_MODES), 'mode', {
    defaultValue: 'none',
    help: `whether clients present a certificate: ${CLIENT_AUTH_MODES.join(', ')}`,
  }),
  'allow-plaintext': setting(booleanField(), 'boolean', {
    defaultValue: false,
    help: 'listen beyond loopback without TLS',
    isSwitch: true,
  }),
};

/** Undefined if TLS is off. Throws `InputError` if the settings are incomplete. */
export function toTlsConfig(values: ValuesOf<typeof tlsSettings>): TlsConfig | undefined {
  const { 'tls-cert': certFile, 'tls-key': keyFile, 'tls-ca': caFile } = values;
  const clientAuth = values['tls-client-auth'];
  if ((certFile ?? keyFile ?? caFile) === undefined && clientAuth === 'none') return undefined;
  if (certFile === undefined || keyFile === undefined) {
    throw new InputError(
      'TLS requires both tls-cert and tls-key. Set both, or omit all tls- settings.',
    );
  }
  if (caFile !== undefined) return { certFile, keyFile, caFile, clientAuth };
  if (clientAuth === 'none') return { certFile, keyFile, clientAuth };
  throw new InputError(
    `tls-client-auth ${clientAuth} requires the authorities of the clients. Set tls-ca.`,
  );
}

interface PlaintextOptions extends Pick<Config, 'host' | 'allowPlaintext'> {
  readonly tls?: TlsConfig | undefined;
}

/** Throws `InputError` if other machines would connect without TLS, unless that is allowed. */
export function checkPlaintext({ host, tls, allowPlaintext }: PlaintextOptions): void {
  if (tls !== undefined || allowPlaintext === true || isLoopback(host)) return;
  throw new InputError(
    `refusing to listen on ${host} without TLS: credentials and data would cross the network ` +
      'unencrypted. Set tls-cert and tls-key (orlop cert dev makes a pair), or allow-plaintext.',
  );
}
