/** A node's security settings and files, as plain data that can be posted to its threads. */
import { InputError } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { didYouMean } from '../base/suggestion.js';
import type { Timer, Timers } from '../base/timers.js';
import type { Config, JwtConfig } from '../config/config.js';
import { readFile } from '../config/readFile.js';
import { watchFiles } from './fileWatch.js';
import { type FirewallRules, parseFirewallFile } from './firewallFile.js';
import { readJwtKeyFile } from './jwt.js';
import { roleNames } from './roles.js';
import { TokenVerifier } from './tokenVerifier.js';
import { parseUsersFile, type UsersFile } from './usersFile.js';

/** A feature is off if its field is undefined. A reload never switches one on or off. */
export interface SecurityPolicy {
  readonly tokenDigest?: Uint8Array | undefined;
  readonly users?: UsersFile | undefined;
  readonly jwt?: JwtConfig | undefined;
  /** The contents of `jwt-key-file`. */
  readonly jwtKeys?: string | undefined;
  readonly firewall?: FirewallRules | undefined;
  readonly requiresCertificate?: boolean;
}

export type PolicyConfig = Pick<Config, 'authToken' | 'usersFile' | 'firewallFile' | 'jwt' | 'tls'>;

interface PolicyFile {
  readonly description: string;
  readonly file: string;
  /** Returns `policy` with the file's current contents. Throws `InputError`. */
  readonly load: (policy: SecurityPolicy) => SecurityPolicy;
}

function readUsers(file: string): UsersFile {
  return parseUsersFile(readFile(file, 'users file'), file);
}

/** A size limit for a misspelled role would silently not apply. */
function readFirewall(file: string, users: UsersFile | undefined): FirewallRules {
  const text = readFile(file, 'firewall file');
  const rules = parseFirewallFile(text, file);
  const known = roleNames(users?.roles);
  const role = [...rules.roles.keys()].find((name) => !known.includes(name));
  if (role === undefined) return rules;
  const line = text.split('\n').findLastIndex((one) => one.includes(role)) + 1;
  throw new InputError(
    `${file}, line ${line}: unknown role "${role}"${didYouMean(role, known)}; define it in the ` +
      'users file first',
  );
}

function filesOf({ usersFile, firewallFile, jwt }: PolicyConfig): PolicyFile[] {
  const files: PolicyFile[] = [];
  const add = (
    description: string,
    file: string | undefined,
    read: (file: string, policy: SecurityPolicy) => SecurityPolicy,
  ): void => {
    if (file === undefined) return;
    files.push({ description, file, load: (policy) => ({ ...policy, ...read(file, policy) }) });
  };
  add('users file', usersFile, (file) => ({ users: readUsers(file) }));
  add('firewall file', firewallFile, (file, { users }) => ({
    firewall: readFirewall(file, users),
  }));
  if (jwt) add('JWT key file', jwt.keyFile, (file) => ({ jwtKeys: readJwtKeyFile(file, jwt) }));
  return files;
}

/** Throws `InputError` with the file, the line and the remedy. */
export function loadPolicy(config: PolicyConfig): SecurityPolicy {
  const settings: SecurityPolicy = {
    tokenDigest:
      config.authToken === undefined ? undefined : TokenVerifier.digest(config.authToken),
    jwt: config.jwt,
    requiresCertificate: config.tls?.clientAuth === 'required',
  };
  return filesOf(config).reduce((policy, { load }) => load(policy), settings);
}

/** The current policy of a node. Each file reloads by itself, so a broken one delays no other. */
export class PolicyWatcher {
  #current: SecurityPolicy;
  readonly #listeners: ((policy: SecurityPolicy) => void)[] = [];
  readonly #timers: readonly Timer[];

  /** Throws like `loadPolicy`. */
  constructor(config: PolicyConfig, timers: Timers, log: Pick<Logger, 'info' | 'error'>) {
    this.#current = loadPolicy(config);
    this.#timers = filesOf(config).map(({ description, file, load }) => {
      const reload = (): void => {
        this.#current = load(this.#current);
        for (const listener of this.#listeners) listener(this.#current);
      };
      return watchFiles([file], { description, log, timers, reload });
    });
  }

  get current(): SecurityPolicy {
    return this.#current;
  }

  onChange(listener: (policy: SecurityPolicy) => void): void {
    this.#listeners.push(listener);
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }
}
