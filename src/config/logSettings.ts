/** The settings of the log outputs, and the rules between them. */
import { InputError } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import { formatSizeExactly, MIB } from '../base/sizes.js';
import { isLoopback } from './bindAddress.js';
import type { LogOutputsConfig, LokiConfig, SyslogConfig } from './config.js';
import { booleanField, integerField, type Setting, sizeField, textField } from './fields.js';

const SYSLOG_PORT = 514;
const LOKI_PUSH_PATH = '/loki/api/v1/push';

type OptionalText = Setting<string | undefined>;

function optional(placeholder: string, help: string, schema: OptionalText['schema']): OptionalText {
  return { schema, defaultValue: () => undefined, format: (text) => text ?? '', placeholder, help };
}

function parseSyslog(text: string): SyslogConfig | undefined {
  const [, protocol, rest = ''] = /^(udp|tcp):\/\/(.*)$/.exec(text) ?? [];
  const address = parseHostPort(rest);
  if (address === undefined) return undefined;
  return { protocol: protocol === 'tcp' ? 'tcp' : 'udp', port: SYSLOG_PORT, ...address };
}

/** `orlop config` shows the URL, so it must have no part that may hold a secret. */
function isLokiUrl(text: string): boolean {
  return /^https?:\/\/[^@?#]+$/.test(text) && URL.canParse(text);
}

const checkedText = (isValid: (text: string) => boolean, message: string) =>
  textField(/\S/, message).refine(isValid, message);
const path = textField(/\S/, 'must be a file path');

export const logOutputSettings = {
  'log-stdout': {
    schema: booleanField(),
    defaultValue: () => true,
    format: String,
    placeholder: 'boolean',
    help: 'whether the log goes to standard output',
  } satisfies Setting<boolean>,
  'log-file': optional('file', 'file that the log is appended to, as JSON lines', path),
  'log-file-size': {
    schema: sizeField(MIB, 16 * 1024 * MIB),
    defaultValue: () => 64 * MIB,
    format: formatSizeExactly,
    placeholder: 'size',
    help: 'size at which log-file is rotated',
  } satisfies Setting<number>,
  'log-file-keep': {
    schema: integerField(1, 100),
    defaultValue: () => 5,
    format: String,
    placeholder: 'number',
    help: 'rotated files of log-file to keep',
  } satisfies Setting<number>,
  'log-syslog': optional(
    'url',
    'syslog server that the log is sent to: udp://HOST:PORT or tcp://HOST:PORT',
    checkedText((text) => !!parseSyslog(text), 'must be udp://HOST:PORT or tcp://HOST:PORT'),
  ),
  'log-loki': optional(
    'url',
    'URL of the Loki server that the log is sent to',
    checkedText(isLokiUrl, 'must be an http:// or https:// URL without credentials or a query'),
  ),
  'log-loki-tenant': optional(
    'name',
    'tenant of a multi-tenant Loki, sent as X-Scope-OrgID',
    textField(/^[\w!.*'()-]{1,150}$/, 'must be a Loki tenant ID'),
  ),
  'log-loki-user': optional(
    'name',
    'user for basic authentication to Loki, with log-loki-token as the password',
    textField(/^[!-9;-~]{1,256}$/, 'must be visible ASCII characters without a colon'),
  ),
  'log-loki-token': {
    ...optional(
      'token',
      'bearer token or password for Loki; prefer ORLOP_LOG_LOKI_TOKEN',
      textField(/^[ -~]{1,8192}$/, 'must be 1 to 8192 printable ASCII characters'),
    ),
    secret: true,
  } satisfies OptionalText,
  'log-loki-token-file': optional('file', 'file containing log-loki-token', path),
};

type Rows = typeof logOutputSettings;
type LogValues = {
  readonly [Name in keyof Rows]: Rows[Name] extends Setting<infer Value> ? Value : never;
};

function toLokiConfig(values: LogValues): LokiConfig | undefined {
  const { 'log-loki-user': user, 'log-loki-token': token, 'log-loki-tenant': tenant } = values;
  if (values['log-loki'] === undefined) {
    if ((user ?? token ?? tenant) === undefined) return undefined;
    throw new InputError('the log-loki- settings require the URL of Loki. Set log-loki.');
  }
  if (user !== undefined && token === undefined) {
    throw new InputError(
      'log-loki-user requires a password. Set ORLOP_LOG_LOKI_TOKEN or log-loki-token-file.',
    );
  }
  const url = new URL(values['log-loki']);
  if (token !== undefined && url.protocol === 'http:' && !isLoopback(url.hostname)) {
    throw new InputError(
      `refusing to send log-loki-token to ${url.host} unencrypted. Use https:// in log-loki.`,
    );
  }
  if (url.pathname === '/') url.pathname = LOKI_PUSH_PATH;
  return { url: url.href, user, token, tenant };
}

/** Throws `InputError` if the settings are incomplete. */
export function toLogOutputs(values: LogValues): LogOutputsConfig {
  const { 'log-stdout': stdout, 'log-file': path } = values;
  const limits = { maxBytes: values['log-file-size'], keep: values['log-file-keep'] };
  const file = path === undefined ? undefined : { path, ...limits };
  const syslog = parseSyslog(values['log-syslog'] ?? '');
  const loki = toLokiConfig(values);
  if (stdout || file || syslog || loki) return { stdout, file, syslog, loki };
  throw new InputError(
    'log-stdout false leaves the log without an output. Set log-file, log-syslog or log-loki, ' +
      'or use log-level silent instead.',
  );
}
