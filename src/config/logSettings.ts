/** The settings of the log outputs, and the rules between them. */
import { InputError } from '../base/errors.js';
import { parseHostPort } from '../base/hosts.js';
import { MIB } from '../base/sizes.js';
import { isLoopback } from './bindAddress.js';
import type { LogOutputsConfig, LokiConfig, SyslogConfig } from './config.js';
import {
  booleanField,
  checkedText,
  fileSetting,
  httpUrlField,
  integerSetting,
  setting,
  sizeSetting,
  textField,
  type ValuesOf,
} from './fields.js';

const SYSLOG_PORT = 514;
const LOKI_PUSH_PATH = '/loki/api/v1/push';

function parseSyslog(text: string): SyslogConfig | undefined {
  const [, protocol, rest = ''] = /^(udp|tcp):\/\/(.*)$/.exec(text) ?? [];
  const address = parseHostPort(rest);
  if (address === undefined) return undefined;
  return { protocol: protocol === 'tcp' ? 'tcp' : 'udp', port: SYSLOG_PORT, ...address };
}

const syslogField = checkedText(parseSyslog, 'must be udp://HOST:PORT or tcp://HOST:PORT');
const tenantField = textField(/^[\w!.*'()-]{1,150}$/, 'must be a Loki tenant ID');
const userField = textField(
  /^[!-9;-~]{1,256}$/,
  'must be visible ASCII characters without a colon',
);
const tokenField = textField(/^[ -~]{1,8192}$/, 'must be 1 to 8192 printable ASCII characters');

export const logOutputSettings = {
  'log-stdout': setting(booleanField(), 'boolean', {
    defaultValue: true,
    help: 'whether the log goes to standard output',
  }),
  'log-file': fileSetting('file that the log is appended to, as JSON lines'),
  'log-file-size': sizeSetting(MIB, 16 * 1024 * MIB, {
    defaultValue: 64 * MIB,
    help: 'size at which log-file is rotated',
  }),
  'log-file-keep': integerSetting(1, 100, {
    defaultValue: 5,
    help: 'rotated files of log-file to keep',
  }),
  'log-syslog': setting(syslogField, 'url', {
    help: 'syslog server that the log is sent to: udp://HOST:PORT or tcp://HOST:PORT',
  }),
  'log-loki': setting(httpUrlField, 'url', {
    help: 'URL of the Loki server that the log is sent to',
  }),
  'log-loki-tenant': setting(tenantField, 'name', {
    help: 'tenant of a multi-tenant Loki, sent as X-Scope-OrgID',
  }),
  'log-loki-user': setting(userField, 'name', {
    help: 'user for basic authentication to Loki, with log-loki-token as the password',
  }),
  'log-loki-token': setting(tokenField, 'token', {
    help: 'bearer token or password for Loki; prefer ORLOP_LOG_LOKI_TOKEN',
    secret: true,
  }),
  'log-loki-token-file': fileSetting('file containing log-loki-token'),
};

type LogValues = ValuesOf<typeof logOutputSettings>;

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
