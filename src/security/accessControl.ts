/**
 * The entry point of a protocol into security, one per thread:
 *
 *   admit (address, certificate) ─▶ login (credential) ─▶ principal ─▶ request pipeline
 *
 * A protocol with connections also calls `openConnection`, and `refresh` when the policy changes or
 * `ClientPrincipal.expiresMs` has passed. Every refusal is counted and audited here.
 */
import { X509Certificate } from 'node:crypto';
import { cached } from '../base/memoize.js';
import type { Runtime } from '../base/runtime.js';
import { parsePasswordToken } from '../protocol/hello.js';
import type { StatusName } from '../protocol/status.js';
import {
  type AuditEvent,
  AuditLog,
  type Origin,
  type Rule,
  STATUS_BY_RULE,
  UNKNOWN_USER,
} from './audit.js';
import {
  type ApiKey,
  Authenticator,
  type Identity,
  keyIdOf,
  type Verification,
} from './authenticator.js';
import { type Caller, type ClientCertificate, ClientPrincipal } from './clientPrincipal.js';
import { type ClientLimits, DEFAULT_RULES, Firewall, FirewallTables } from './firewall.js';
import { Privileges } from './privileges.js';
import type { SharedTables } from './rateLimitTables.js';
import type { RemoteEndpoint } from './remoteEndpoint.js';
import type { SecurityPolicy } from './securityPolicy.js';

/** The response to a refused client, which is the same for every invalid credential. */
export class Refusal {
  readonly status: StatusName;
  readonly retryAfterMs: number | undefined;

  constructor(rule: Rule, retryAfterMs?: number) {
    this.status = STATUS_BY_RULE[rule];
    this.retryAfterMs = retryAfterMs;
  }
}

export type Login = ClientPrincipal | Refusal;

/** The state that the main thread posts to each thread. */
export interface SecurityState {
  readonly policy: SecurityPolicy;
  readonly tables: SharedTables;
}

export interface AccessControlDeps extends SecurityState, Pick<Runtime, 'clock' | 'timers'> {
  readonly lane: number;
  readonly writeAudit: (event: AuditEvent) => void;
  readonly countRefusal: (rule: Rule) => void;
}

/** Whether a node with this policy needs an `AccessControl`. */
export function restrictsAccess(policy: SecurityPolicy): boolean {
  const { tokenDigest, users, jwt, firewall, requiresCertificate } = policy;
  return (tokenDigest ?? users ?? jwt ?? firewall) !== undefined || requiresCertificate === true;
}

export class AccessControl {
  readonly #deps: AccessControlDeps;
  readonly #audit: AuditLog;
  readonly #authenticator: Authenticator;
  readonly #tables: FirewallTables;
  readonly #privileges = new Map<string, Privileges>();
  readonly #certificates = new Map<string, ClientCertificate>();
  #policy: SecurityPolicy;
  #firewall: Firewall;

  constructor(deps: AccessControlDeps) {
    const { policy, tables, lane, clock, timers, writeAudit } = deps;
    this.#deps = deps;
    this.#audit = new AuditLog({ clock, timers, write: writeAudit });
    this.#authenticator = new Authenticator(policy, clock, tables.hashKey);
    this.#tables = new FirewallTables(tables, lane, clock);
    this.#policy = policy;
    this.#firewall = new Firewall(policy.firewall ?? DEFAULT_RULES, this.#tables);
  }

  get requiresCredentials(): boolean {
    return this.#authenticator.isRequired;
  }

  /** A reload replaces the object. */
  get policy(): SecurityPolicy {
    return this.#policy;
  }

  get apiKeys(): readonly ApiKey[] {
    return this.#authenticator.apiKeys;
  }

  update(policy: SecurityPolicy): void {
    this.#policy = policy;
    this.#authenticator.update(policy);
    this.#firewall = new Firewall(policy.firewall ?? DEFAULT_RULES, this.#tables);
    this.#privileges.clear();
  }

  /**
   * Checks the address and the certificate. A browser presents its certificate on behalf of any
   * page, so with `isCrossOrigin` the certificate does not identify the user.
   */
  admit(endpoint: RemoteEndpoint, isCrossOrigin: boolean): Caller | Refusal {
    const caller = this.admitAddress(endpoint);
    if (caller instanceof Refusal) return caller;
    const { address } = caller;
    const certificate = this.#validCertificate(endpoint.certificate);
    if (certificate === undefined && this.#policy.requiresCertificate)
      return this.#refuse('client_certificate', address);
    const isAnonymous = certificate !== undefined && isCrossOrigin;
    return {
      address,
      certificate: isAnonymous ? { ...certificate, name: undefined } : certificate,
    };
  }

  /** The part of `admit` that can be checked before a TLS handshake. */
  admitAddress(endpoint: RemoteEndpoint): Caller | Refusal {
    const address = this.#firewall.addressOf(endpoint);
    if (address === undefined) return this.#refuse('unlisted_address', endpoint.address);
    const rule = this.#firewall.checkAddress(address);
    return rule === undefined ? { address, certificate: undefined } : this.#refuse(rule, address);
  }

  /** A connection or a resumed TLS session can outlast its certificate. */
  #validCertificate(pem: string): ClientCertificate | undefined {
    if (pem === '') return undefined;
    const certificate = cached(this.#certificates, pem, () => {
      const { subject, valid_to: validTo } = new X509Certificate(pem).toLegacyObject();
      // Several common names come as an array.
      const name: unknown = subject?.CN;
      return { name: typeof name === 'string' ? name : undefined, expiresMs: Date.parse(validTo) };
    });
    return this.#deps.clock.nowMs() < certificate.expiresMs ? certificate : undefined;
  }

  /**
   * Never rejects. The result is a promise only for a password or a JWT that is not cached.
   *
   * During a back-off, passwords and the auth token are refused, because they could be guesses.
   * Valid keys are accepted, so that one broken client cannot lock out others at its address.
   */
  login(caller: Caller, token: string): Login | Promise<Login> {
    const username = parsePasswordToken(token)?.username;
    const isPassword = username !== undefined;
    const hasBackoff = token !== '' && (isPassword || this.#policy.firewall !== undefined);
    const backoff = hasBackoff
      ? this.#firewall.backoffOf(caller.address, username ?? '')
      : undefined;
    const backoffMs = (): number => backoff?.remainingMs() ?? 0;
    const name = caller.certificate?.name;
    const wasDelayedMs = backoffMs();
    const mayCheckPassword = (): boolean => backoffMs() === 0;
    const finish = (verification: Verification): Login => {
      const method = 'method' in verification ? verification.method : undefined;
      const isGuessable = method === undefined || method === 'password' || method === 'auth-token';
      const delayMs = isGuessable ? wasDelayedMs || backoffMs() : 0;
      if (delayMs > 0) return this.#refuse('login_backoff', caller.address, delayMs);
      const login = this.#finishLogin(caller, verification);
      // A password that found the queue full was still compared with the cache.
      const isFailure = login instanceof Refusal && (isPassword || login.status !== 'BUSY');
      if (isFailure) backoff?.recordFailure(token);
      return login;
    };
    const result = this.#authenticator.verify(token, name, mayCheckPassword);
    return result instanceof Promise ? result.then(finish) : finish(result);
  }

  /**
   * Logs in again on an open connection. The user must stay the same, because the connection counts
   * against that user's limits, and its requests and subscriptions were admitted for that user.
   */
  async renew(principal: ClientPrincipal, token: string): Promise<Login> {
    let rule = principal.takeRequests(1) === 1 ? undefined : principal.exceededRate;
    if (rule === undefined) {
      const login = await this.login(principal.caller, token);
      if (login instanceof Refusal || login.identity.user === principal.identity.user) return login;
      rule = 'authentication';
    }
    principal.recordRefusal(rule, 'hello');
    return new Refusal(rule);
  }

  /** The time until the token of `principal` expires; undefined if it has no expiry. */
  expiresInMs({ identity }: ClientPrincipal): number | undefined {
    if (identity.method !== 'jwt') return undefined;
    const leftMs = Math.floor(identity.expiresMs - this.#deps.clock.nowMs());
    return Math.min(leftMs, Number.MAX_SAFE_INTEGER);
  }

  #finishLogin(caller: Caller, verification: Verification): Login {
    const isVerified = 'method' in verification;
    const principal = isVerified ? this.#principalOf(caller, verification) : undefined;
    if (principal !== undefined) return principal;
    const isTemporary = !isVerified && verification.isTemporary === true;
    const rule = isTemporary ? 'login_unavailable' : 'authentication';
    this.#deps.countRefusal(rule);
    this.#audit.record({
      event: 'login',
      outcome: 'failed',
      rule,
      reason: isVerified ? 'expired or disabled' : verification.reason,
      user: verification.user ?? UNKNOWN_USER,
      address: caller.address.toString(),
      key_id: keyIdOf(verification),
    });
    return new Refusal(rule);
  }

  #principalOf(caller: Caller, identity: Identity): ClientPrincipal | undefined {
    const roles = this.#authenticator.rolesOf(identity);
    if (roles === undefined || this.#firewall.checkAddress(caller.address) !== undefined)
      return undefined;
    const defined = this.#policy.users?.roles ?? new Map();
    const create = (): Privileges => new Privileges(roles, defined, this.#firewall.rules);
    const privileges = cached(this.#privileges, JSON.stringify(roles), create);
    const { countRefusal, clock } = this.#deps;
    const deps = { firewall: this.#firewall, audit: this.#audit, countRefusal };
    const principal = new ClientPrincipal(deps, caller, identity, privileges);
    const nowMs = clock.nowMs();
    if (nowMs >= principal.expiresMs) return undefined;
    principal.markUsed(nowMs);
    return principal;
  }

  /** The same client under the current policy. Undefined, and audited, if it has lost access. */
  refresh(principal: ClientPrincipal): ClientPrincipal | undefined {
    const current = this.#principalOf(principal.caller, principal.identity);
    if (current === undefined) principal.record({ event: 'revocation', outcome: 'closed' });
    return current;
  }

  /** Refuses early what `openConnection` would refuse, while an HTTP reply is still possible. */
  checkConnectionCap({ address }: Caller): Refusal | undefined {
    const { key, maxConnections } = this.#firewall.forAddress(address);
    if (maxConnections === undefined || this.#tables.connections.count(key) < maxConnections)
      return undefined;
    return this.#refuse('address_connections', address);
  }

  /**
   * Counts a connection against the cap of its address or, given a principal, of its user. Returns
   * a function that must be called once when it closes.
   */
  openConnection(client: Caller | ClientPrincipal): (() => void) | Refusal {
    if (this.#policy.firewall === undefined) return () => {};
    if (!(client instanceof ClientPrincipal)) {
      const release = this.#count(this.#firewall.forAddress(client.address));
      return release ?? this.#refuse('address_connections', client.address);
    }
    const release = this.#count(this.#firewall.forUser(client.identity.user));
    if (release === undefined) client.recordRefusal('user_connections', undefined);
    return release ?? new Refusal('user_connections');
  }

  #count({ key, maxConnections }: ClientLimits): (() => void) | undefined {
    const { connections } = this.#tables;
    const entry = connections.tryAdd(key, maxConnections);
    return entry < 0 ? undefined : () => connections.remove(entry);
  }

  /**
   * For a connection that claims to be a node. Only the deny list applies: it will have to prove
   * that it has the cluster key, and a rule meant for clients must not partition the cluster.
   */
  admitPeer(endpoint: RemoteEndpoint): Refusal | undefined {
    const address = this.#firewall.addressOf(endpoint);
    const isDenied = address && this.#firewall.checkAddress(address) === 'denied_address';
    return isDenied ? this.#refuse('denied_address', address) : undefined;
  }

  /** For a connection that claimed to be a node and could not prove it. */
  refusePeer(address: string): Refusal {
    return this.#refuse('authentication', address);
  }

  /** For a request that cannot wait for its login, because too many others do. */
  refuseBusy({ address }: Caller): Refusal {
    return this.#refuse('login_unavailable', address);
  }

  /** For a client that has no principal here, such as the sender of a forwarded call. */
  recordRefusal(rule: Rule, origin: Origin, action?: string): void {
    this.#deps.countRefusal(rule);
    const event = { event: 'refusal', outcome: 'refused', rule } as const;
    this.#audit.record({ ...event, ...(action && { action }), ...origin });
  }

  #refuse(rule: Rule, address: Caller['address'] | string, retryAfterMs?: number): Refusal {
    this.recordRefusal(rule, { user: UNKNOWN_USER, address: address.toString() });
    return new Refusal(rule, retryAfterMs);
  }
}
