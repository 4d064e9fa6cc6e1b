/** Applies the firewall's rules about addresses, connection caps, rates and failed logins. */
import { createHmac } from 'node:crypto';
import type { Clock } from '../base/clock.js';
import { cached, memoize } from '../base/memoize.js';
import type { Rule } from './audit.js';
import type { FirewallRules, Quota } from './firewallFile.js';
import { AddressRanges, clientBehind, type IpAddress, networkOf, parseIp } from './ipAddresses.js';
import {
  type BackoffRule,
  ConnectionTable,
  LoginBackoff,
  type Rate,
  RateLimiter,
  RecentKeys,
  type SharedTables,
} from './rateLimitTables.js';
import type { RemoteEndpoint } from './remoteEndpoint.js';

/** The limits of one address or one user, with its key in the shared tables. */
export interface ClientLimits {
  readonly key: number;
  readonly maxConnections: number | undefined;
  readonly rate: Rate | undefined;
}

export interface Backoff {
  /** Milliseconds until the login may be tried; 0 if it may now. */
  remainingMs(): number;
  recordFailure(token: string): void;
}

/**
 * Behind a load balancer all users share an address, so each name there has its own back-off.
 * Against guesses under many names, the address has one too, after this many times the failures.
 */
const ADDRESS_FAILURES_FACTOR = 10;

/** The rules of an empty file. They are spelled out, so that I/O threads need not load a parser. */
export const DEFAULT_RULES: FirewallRules = {
  deny: [],
  'trusted-proxies': [],
  'per-address': {},
  'per-user': {},
  users: new Map(),
  'denied-commands': [],
  roles: new Map(),
  'login-backoff': { failures: 10, 'max-delay': 60_000 },
};

/** HTTP checks the address of its connection at every request. */
const parsePeer = memoize(parseIp);

/** One thread's view of one version of the rules. */
export class Firewall {
  readonly rules: FirewallRules;
  readonly #tables: FirewallTables;
  readonly #allowed: AddressRanges | undefined;
  readonly #denied: AddressRanges;
  readonly #proxies: AddressRanges;
  readonly #backoff: BackoffRule;
  readonly #limits = new Map<string, ClientLimits>();
  readonly #loginKeyOf = memoize((text) => this.#tables.keyOf(text));

  constructor(rules: FirewallRules, tables: FirewallTables) {
    this.rules = rules;
    this.#tables = tables;
    this.#allowed = rules.allow && new AddressRanges(rules.allow);
    this.#denied = new AddressRanges(rules.deny);
    this.#proxies = new AddressRanges(rules['trusted-proxies']);
    const { failures, 'max-delay': maxDelayMs } = rules['login-backoff'];
    this.#backoff = { failures, maxDelayMs };
  }

  /** The client's address. Undefined if the socket has closed, or a proxy did not give one. */
  addressOf({ address, forwardedFor }: RemoteEndpoint): IpAddress | undefined {
    const peer = parsePeer(address);
    return peer && clientBehind(peer, forwardedFor, this.#proxies);
  }

  /** The rule that refuses an address, if any. */
  checkAddress(address: IpAddress): Rule | undefined {
    if (this.#denied.includes(address)) return 'denied_address';
    return this.#allowed?.includes(address) === false ? 'unlisted_address' : undefined;
  }

  forAddress(address: IpAddress): ClientLimits {
    return this.#limitsOf(`address ${networkOf(address)}`, this.rules['per-address']);
  }

  forUser(user: string): ClientLimits {
    const { users, 'per-user': perUser } = this.rules;
    return this.#limitsOf(`user ${user}`, perUser, users.get(user));
  }

  #limitsOf(name: string, defaults: Quota, own?: Quota): ClientLimits {
    return cached(this.#limits, name, () => {
      const quota = { ...defaults, ...own };
      const perSecond = quota['requests-per-second'];
      const burst = own?.burst ?? own?.['requests-per-second'] ?? quota.burst;
      return {
        key: this.#tables.keyOf(name),
        maxConnections: quota.connections,
        rate: perSecond === undefined ? undefined : { perSecond, burst: burst ?? perSecond },
      };
    });
  }

  /** The back-off of one login. `name` is the user that it claims, or empty for a bare token. */
  backoffOf(address: IpAddress, name: string): Backoff {
    const tables = this.#tables;
    const { logins, wrongTokens, clock } = tables;
    const rule = this.#backoff;
    const addressRule = { ...rule, failures: ADDRESS_FAILURES_FACTOR * rule.failures };
    const addressKey = this.forAddress(address).key;
    const nameKey = this.#loginKeyOf(`login ${addressKey} ${name}`);
    return {
      remainingMs() {
        const nowMs = clock.nowMs();
        const nameMs = logins.remainingMs(nameKey, rule, nowMs);
        return Math.max(nameMs, logins.remainingMs(addressKey, addressRule, nowMs));
      },
      recordFailure(token) {
        const nowMs = clock.nowMs();
        // A client that repeats an old password learns nothing, so that is no further guess.
        if (!wrongTokens.add(tables.keyOf(`token ${addressKey} ${token}`), nowMs)) return;
        logins.recordFailure(nameKey, rule, nowMs);
        logins.recordFailure(addressKey, addressRule, nowMs);
      },
    };
  }

  /** Returns how many of `count` requests the rate limit allows: none unless `least` of them. */
  take({ key, rate }: ClientLimits, count: number, least: number): number {
    const { rates, clock } = this.#tables;
    if (rate === undefined || count === 0) return count;
    return rates.take(key, rate, count, clock.nowMs(), least);
  }
}

/** One thread's access to the state that outlasts a reload of the rules. */
export class FirewallTables {
  readonly clock: Clock;
  readonly rates: RateLimiter;
  readonly logins: LoginBackoff;
  readonly wrongTokens: RecentKeys;
  readonly connections: ConnectionTable;
  readonly #hashKey: Uint8Array;

  constructor(shared: SharedTables, lane: number, clock: Clock) {
    this.clock = clock;
    this.rates = new RateLimiter(shared.rates);
    this.logins = new LoginBackoff(shared.logins);
    this.wrongTokens = new RecentKeys(shared.wrongTokens);
    this.connections = new ConnectionTable(shared.connections, lane);
    this.#hashKey = shared.hashKey;
  }

  keyOf(name: string): number {
    return createHmac('sha256', this.#hashKey).update(name).digest().readInt32LE() || 1;
  }
}
