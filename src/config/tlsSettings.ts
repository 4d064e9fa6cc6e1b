/** The settings of TLS, and the rules between them. */
import { InputError } from '../base/errors.js';
import { isLoopback } from './bindAddress.js';
import { CLIENT_AUTH_MODES, type ClientAuthMode, type Config, type TlsConfig } from './config.js';
import { booleanField, choiceField, type Setting, textField } from './fields.js';

function pemFile(help: string): Setting<string | undefined> {
  return {
    schema: textField(/\S/, 'must be a file path'),
    defaultValue: () => undefined,
    format: (path) => path ?? '',
    placeholder: 'file',
    help,
  };
}

export const tlsSettings = {
  'tls-cert': pemFile('PEM file with the certificate chain of this node; turns TLS on'),
  'tls-key': pemFile('PEM file with the private key of tls-cert'),
  'tls-ca': pemFile('PEM file with the authorities that issue client certificates'),
  'tls-client-auth': {
    schema: choiceField(CLIENT_AUTH_MODES),
    defaultValue: () => 'none',
    format: String,
    placeholder: 'mode',
    help: `whether clients present a certificate: ${CLIENT_AUTH_MODES.join(', ')}`,
  } satisfies Setting<ClientAuthMode>,
  'allow-plaintext': {
    schema: booleanField(),
    defaultValue: () => false,
    format: String,
    placeholder: 'boolean',
    help: 'listen beyond loopback without TLS',
    isSwitch: true,
  } satisfies Setting<boolean>,
};

interface TlsValues {
  readonly 'tls-cert': string | undefined;
  readonly 'tls-key': string | undefined;
  readonly 'tls-ca': string | undefined;
  readonly 'tls-client-auth': ClientAuthMode;
}

/** Undefined if TLS is off. Throws `InputError` if the settings are incomplete. */
export function toTlsConfig(values: TlsValues): TlsConfig | undefined {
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

/** Throws `InputError` if other machines would connect without TLS, unless that is allowed. */
export function checkPlaintext({ host, tls, allowPlaintext }: Config): void {
  if (tls !== undefined || allowPlaintext === true || isLoopback(host)) return;
  throw new InputError(
    `refusing to listen on ${host} without TLS: credentials and data would cross the network ` +
      'unencrypted. Set tls-cert and tls-key (orlop cert dev makes a pair), or allow-plaintext.',
  );
}
