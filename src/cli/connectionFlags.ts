/** Flags shared by all commands that connect to a node: address, token, TLS, timeout and level. */

import { InvalidArgumentError, Option } from 'commander';
import { DATABASE_RULE, DATABASES, isDatabase } from '../base/databases.js';
import { parseDurationWithUnit } from '../base/durations.js';
import { InputError } from '../base/errors.js';
import type { TlsOptions } from '../client/options.js';
import { readPemFile, readTokenFile } from '../config/readFile.js';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../protocol/consistencyLevel.js';
import type { CliCommand, Context, Shell } from './context.js';
import { DEFAULT_TLS_URL, DEFAULT_URL, withTls } from './nodeAddress.js';

/** Unlike `ORLOP_AUTH_TOKEN_FILE`, it does not make its token an administrator's in `serve`. */
const CLIENT_TOKEN_FILE = 'ORLOP_CLIENT_AUTH_TOKEN_FILE';

export interface ConnectionFlags {
  readonly url?: string;
  readonly authToken?: string;
  readonly authTokenFile?: string;
  readonly tlsCa?: string | undefined;
  readonly tlsCert?: string | undefined;
  readonly tlsKey?: string | undefined;
  readonly timeout: string;
  /** Set only on commands that use `addDatabaseFlag`. */
  readonly database?: number;
  /** Set only on commands that use `addConsistencyFlags`. */
  readonly level?: ConsistencyLevel;
  /** File holding the read-your-writes token; see `addConsistencyFlags`. */
  readonly session?: string;
}

export interface ListFlags extends ConnectionFlags {
  readonly prefix?: string;
  readonly count?: string;
}

export type ClientShell = Shell<ConnectionFlags>;

export interface ConnectionOptions {
  /** The first address, for requests that go to a single node. */
  readonly url: string;
  /** All addresses; never empty. */
  readonly urls: readonly string[];
  readonly token: string | undefined;
  /** Undefined unless a TLS flag or variable is set. All addresses then use TLS. */
  readonly tls: TlsOptions | undefined;
  /** Timeout per request. */
  readonly timeoutMs: number;
}

export function addConnectionFlags(command: CliCommand, timeout = '5s'): CliCommand {
  return command
    .option(
      '--url <addresses>',
      `comma-separated node addresses; by default ORLOP_URL or ${DEFAULT_URL}`,
    )
    .option('--auth-token <token>', 'auth token; prefer ORLOP_AUTH_TOKEN')
    .option('--auth-token-file <file>', `file containing the auth token [${CLIENT_TOKEN_FILE}]`)
    .option('--tls-ca <file>', "PEM file with the nodes' authorities [ORLOP_CLIENT_TLS_CA]")
    .option('--tls-cert <file>', 'PEM file with a client certificate [ORLOP_CLIENT_TLS_CERT]')
    .option('--tls-key <file>', 'PEM file with its private key [ORLOP_CLIENT_TLS_KEY]')
    .addOverridableOption(
      new Option('--timeout <time>', 'how long to wait for a response').default(timeout),
    )
    .option('--json', 'print JSON');
}

function parseDatabase(text: string): number {
  if (/^\d+$/.test(text) && isDatabase(Number(text))) return Number(text);
  throw new InvalidArgumentError(`It must be ${DATABASE_RULE}.`);
}

export function addDatabaseFlag(command: CliCommand, fallback = '0'): CliCommand {
  const help = `the database of the keys, 0 to ${DATABASES - 1}; by default ${fallback}`;
  return command.option('--database <number>', help, parseDatabase);
}

export function scopeOption(): Option {
  const option = new Option('--scope <scope>', 'all members, or only the node at --url');
  return option.choices(['cluster', 'node']).default('cluster');
}

export function levelOption(fallback: string): Option {
  const help = `how many owners must respond; by default ${fallback}`;
  return new Option('--level <level>', help).choices(CONSISTENCY_LEVELS);
}

/** Adds the flags of commands that read or write keys. */
export function addConsistencyFlags(command: CliCommand): CliCommand {
  return addDatabaseFlag(command)
    .addOption(levelOption("the cluster's level"))
    .option('--session <file>', 'token file for read-your-writes across commands and nodes');
}

/** Treats an empty variable as unset. */
function variable(context: Context, name: string): string | undefined {
  return context.environment[name] || undefined;
}

/** Flags override variables. At each level, a token and a token file are mutually exclusive. */
function resolveToken(shell: ClientShell): string | undefined {
  const sources = [
    [shell.flags.authToken, shell.flags.authTokenFile],
    [undefined, variable(shell, CLIENT_TOKEN_FILE)],
    [variable(shell, 'ORLOP_AUTH_TOKEN'), variable(shell, 'ORLOP_AUTH_TOKEN_FILE')],
  ];
  for (const [token, file] of sources) {
    if (token !== undefined && file !== undefined) {
      throw new InputError('set either the token or the token file, not both');
    }
    if (token !== undefined) return token.trim();
    if (file !== undefined) return readTokenFile(file);
  }
  return undefined;
}

function resolveTls(shell: ClientShell): TlsOptions | undefined {
  const { flags } = shell;
  const read = (flag: string | undefined, name: string): string | undefined => {
    const path = flag ?? variable(shell, `ORLOP_CLIENT_TLS_${name.toUpperCase()}`);
    return path === undefined ? undefined : readPemFile(path, `--tls-${name} file`);
  };
  const ca = read(flags.tlsCa, 'ca');
  const cert = read(flags.tlsCert, 'cert');
  const key = read(flags.tlsKey, 'key');
  if ((cert === undefined) !== (key === undefined)) {
    throw new InputError('a client certificate needs both --tls-cert and --tls-key');
  }
  return (ca ?? cert) === undefined ? undefined : { ca, cert, key };
}

/** Resolves connection options from flags and the environment. Throws `InputError`. */
export function resolveConnection(shell: ClientShell): ConnectionOptions {
  const timeoutMs = parseDurationWithUnit(shell.flags.timeout);
  if (timeoutMs < 1) throw new InputError('--timeout must be at least 1ms');
  const tls = resolveTls(shell);
  const addresses =
    shell.flags.url ?? variable(shell, 'ORLOP_URL') ?? (tls ? DEFAULT_TLS_URL : DEFAULT_URL);
  const urls = addresses.split(',').map((url) => (tls ? withTls(url.trim()) : url.trim()));
  return { url: urls[0] ?? addresses, urls, token: resolveToken(shell), tls, timeoutMs };
}
