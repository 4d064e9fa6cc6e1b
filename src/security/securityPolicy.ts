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
import { digestToken } from './tokenVerifier.js';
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

export type PolicyConfig = {
  readonly [Field in 'authToken' | 'usersFile' | 'firewallFile' | 'jwt' | 'tls']?:
    | Config[Field]
    | undefined;
};

interface PolicyFile {
  readonly description: string;
  readonly file: string;
  /** Returns `policy` with the file's current contents. Throws `InputError`. */
  readonly load: (policy: SecurityPolicy, file: string) => SecurityPolicy;
}

function withUsers(policy: SecurityPolicy, file: string): SecurityPolicy {
  return { ...policy, users: parseUsersFile(readFile(file, 'users file'), file) };
}

function withJwtKeys(policy: SecurityPolicy, file: string): SecurityPolicy {
  return { ...policy, jwtKeys: policy.jwt && readJwtKeyFile(file, policy.jwt) };
}

/** A size limit for a misspelled role would silently not apply. */
function withFirewall(policy: SecurityPolicy, file: string): SecurityPolicy {
  const text = readFile(file, 'firewall file');
  const rules = parseFirewallFile(text, file);
  const known = roleNames(policy.users?.roles);
  const role = [...rules.roles.keys()].find((name) => !known.includes(name));
  if (role === undefined) return { ...policy, firewall: rules };
  const line = text.split('\n').findLastIndex((one) => one.includes(role)) + 1;
  throw new InputError(
    `${file}, line ${line}: unknown role "${role}"${didYouMean(role, known)}; define it in the ` +
      'users file first',
  );
}

function filesOf({ usersFile, firewallFile, jwt }: PolicyConfig): PolicyFile[] {
  return [
    { description: 'users file', file: usersFile, load: withUsers },
    { description: 'firewall file', file: firewallFile, load: withFirewall },
    { description: 'JWT key file', file: jwt?.keyFile, load: withJwtKeys },
  ].filter((entry): entry is PolicyFile => entry.file !== undefined);
}

/** Throws `InputError` with the file, the line and the remedy. */
export function loadPolicy(config: PolicyConfig): SecurityPolicy {
  const settings: SecurityPolicy = {
    tokenDigest: config.authToken === undefined ? undefined : digestToken(config.authToken),
    jwt: config.jwt,
    requiresCertificate: config.tls?.clientAuth === 'required',
  };
  return filesOf(config).reduce((policy, { file, load }) => load(policy, file), settings);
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
        this.#current = load(this.#current, file);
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
