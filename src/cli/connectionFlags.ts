/** Flags shared by all commands that connect to a node: address, token, timeout and consistency. */
import { type Command, Option } from 'commander';
import { parseDurationWithUnit } from '../base/durations.js';
import { InputError } from '../base/errors.js';
import { readTokenFile } from '../config/readFile.js';
import { CONSISTENCY_LEVELS, type ConsistencyLevel } from '../protocol/consistencyLevel.js';
import type { Context } from './context.js';
import { DEFAULT_URL } from './nodeAddress.js';

export interface ConnectionFlags {
  readonly url?: string;
  readonly authToken?: string;
  readonly authTokenFile?: string;
  readonly timeout: string;
  readonly json?: boolean;
  /** Set only on commands that use `addConsistencyFlags`. */
  readonly level?: ConsistencyLevel;
  /** File holding the read-your-writes token; see `addConsistencyFlags`. */
  readonly session?: string;
}

export interface ConnectionOptions {
  /** The first address, for requests that go to a single node. */
  readonly url: string;
  /** All addresses; never empty. */
  readonly urls: readonly string[];
  readonly token: string | undefined;
  /** Timeout per request. */
  readonly timeoutMs: number;
}

export function addConnectionFlags(command: Command): Command {
  return command
    .option(
      '--url <addresses>',
      `comma-separated node addresses; by default ORLOP_URL or ${DEFAULT_URL}`,
    )
    .option('--auth-token <token>', 'auth token; prefer ORLOP_AUTH_TOKEN')
    .option('--auth-token-file <file>', 'file containing the auth token')
    .option('--timeout <time>', 'how long to wait for a response', '5s')
    .option('--json', 'print JSON');
}

/** Adds the flags of commands that read or write keys. */
export function addConsistencyFlags(command: Command): Command {
  return command
    .addOption(
      new Option('--level <level>', 'consistency level: how many owners must respond').choices(
        CONSISTENCY_LEVELS,
      ),
    )
    .option('--session <file>', 'token file for read-your-writes across commands and nodes');
}

/** Treats an empty variable as unset. */
function variable(context: Context, name: string): string | undefined {
  return context.environment[name] || undefined;
}

/** Flags override variables. At each level, a token and a token file are mutually exclusive. */
function resolveToken(flags: ConnectionFlags, context: Context): string | undefined {
  const sources = [
    [flags.authToken, flags.authTokenFile],
    [variable(context, 'ORLOP_AUTH_TOKEN'), variable(context, 'ORLOP_AUTH_TOKEN_FILE')],
  ];
  for (const [token, file] of sources) {
    if (token !== undefined && file !== undefined) {
      throw new InputError('set either the token or the token file, not both');
    }
    if (token !== undefined) return token;
    if (file !== undefined) return readTokenFile(file);
  }
  return undefined;
}

/** Resolves connection options from flags and the environment. Throws `InputError`. */
export function resolveConnection(flags: ConnectionFlags, context: Context): ConnectionOptions {
  const timeoutMs = parseDurationWithUnit(flags.timeout);
  if (timeoutMs < 1) throw new InputError('--timeout must be at least 1ms');
  const addresses = flags.url ?? variable(context, 'ORLOP_URL') ?? DEFAULT_URL;
  const urls = addresses.split(',').map((url) => url.trim());
  return {
    url: urls[0] ?? addresses,
    urls,
    token: resolveToken(flags, context),
    timeoutMs,
  };
}
