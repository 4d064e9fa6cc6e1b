import { type AuditEvent, type AuditLog, type Origin, type Rule, UNKNOWN_ORIGIN } from './audit.js';
import { type Identity, keyIdOf } from './authenticator.js';
import { type CallLimits, DEFAULT_USER } from './callLimits.js';
import type { ClientLimits, Firewall } from './firewall.js';
import type { IpAddress } from './ipAddresses.js';
import type { Principal } from './principal.js';
import { type Operation, Privileges } from './privileges.js';
import { KeyScope } from './roles.js';

/** A client that the firewall has admitted, before or after its login. */
export interface Caller {
  readonly address: IpAddress;
  readonly certificate: ClientCertificate | undefined;
}

export interface ClientCertificate {
  /** The common name, if it may identify the user. */
  readonly name: string | undefined;
  /** Unix time. */
  readonly expiresMs: number;
}

export interface ClientPrincipalDeps {
  readonly firewall: Firewall;
  readonly audit: AuditLog;
  readonly countRefusal: (rule: Rule) => void;
}

/** An authenticated client under one version of the policy. A reload replaces it. */
export class ClientPrincipal implements Principal {
  readonly kind = 'client';
  readonly permissions: number;
  readonly caller: Caller;
  readonly identity: Identity;
  readonly privileges: Privileges;
  /** The Unix time at which its JWT or its certificate expires. */
  readonly expiresMs: number;
  readonly hasRateLimit: boolean;
  /** The limit that the last call of `takeRequests` exceeded, if it did. */
  exceededRate: Rule = 'address_rate';
  readonly #deps: ClientPrincipalDeps;
  readonly #addressLimits: ClientLimits;
  readonly #userLimits: ClientLimits;
  #callLimits: CallLimits | undefined;

  constructor(
    deps: ClientPrincipalDeps,
    caller: Caller,
    identity: Identity,
    privileges: Privileges,
  ) {
    this.#deps = deps;
    this.permissions = privileges.permissions;
    this.caller = caller;
    this.identity = identity;
    this.privileges = privileges;
    this.expiresMs = Math.min(
      identity.method === 'jwt' ? identity.expiresMs : Number.POSITIVE_INFINITY,
      caller.certificate?.expiresMs ?? Number.POSITIVE_INFINITY,
    );
    this.#addressLimits = deps.firewall.forAddress(caller.address);
    this.#userLimits = deps.firewall.forUser(identity.user);
    this.hasRateLimit = (this.#addressLimits.rate ?? this.#userLimits.rate) !== undefined;
  }

  /** Null without authentication, and for the auth token. */
  get userName(): string | null {
    const { method, user } = this.identity;
    return method === 'anonymous' || method === 'auth-token' ? null : user;
  }

  get callLimits(): CallLimits {
    this.#callLimits ??= this.privileges.callLimits(userOf(this), this.hasRateLimit);
    return this.#callLimits;
  }

  get origin(): Origin {
    const { identity, caller } = this;
    return { user: identity.user, address: caller.address.toString(), key_id: keyIdOf(identity) };
  }

  /** Notes that its API key, if it has one, is in use at this Unix time. */
  markUsed(nowMs: number): void {
    if (this.identity.method === 'api-key') this.identity.key.lastUsedMs = nowMs;
  }

  /** The same client after it has lost access, for a connection that has not closed yet. */
  withoutRoles(): ClientPrincipal {
    if (this.privileges.roles.length === 0) return this;
    const privileges = new Privileges([], new Map(), this.#deps.firewall.rules);
    return new ClientPrincipal(this.#deps, this.caller, this.identity, privileges);
  }

  /** Returns how many of `count` requests the rate limits allow: none unless `least` of them. */
  takeRequests(count: number, least = 1): number {
    if (!this.hasRateLimit) return count;
    const { firewall } = this.#deps;
    const byAddress = firewall.take(this.#addressLimits, count, least);
    const allowed = firewall.take(this.#userLimits, byAddress, least);
    this.exceededRate = allowed < byAddress ? 'user_rate' : 'address_rate';
    return allowed;
  }

  /** For an operation that is not a pipeline request. Returns the rule that refused it, if any. */
  authorize(operation: Operation): Rule | undefined {
    const isWithinRate = this.takeRequests(1) === 1;
    const rule = isWithinRate ? this.privileges.checkOperation(operation) : this.exceededRate;
    if (rule !== undefined) this.recordRefusal(rule, operation.name);
    return rule;
  }

  recordRefusal(rule: Rule, action: string | undefined): void {
    this.#deps.countRefusal(rule);
    this.record({ event: 'refusal', outcome: 'refused', rule, action });
  }

  /** A request without an HTTP status was aborted. */
  recordAdmin(request: Pick<AuditEvent, 'action' | 'path' | 'status'>): void {
    const { status } = request;
    const outcome = status === undefined ? 'aborted' : status < 400 ? 'succeeded' : 'failed';
    this.record({ event: 'admin', outcome, ...request });
  }

  /** Writes to the audit log. */
  record(event: Omit<AuditEvent, keyof Origin>): void {
    this.#deps.audit.record({ ...event, ...this.origin });
  }
}

const ALL_KEYS = new KeyScope(['']);

/** Only a client's roles restrict the keys that it may read. */
export function readableKeys(principal: Principal | undefined): KeyScope {
  return principal instanceof ClientPrincipal ? principal.privileges.readable : ALL_KEYS;
}

/** Undefined unless the client has logged in with an API key. */
export function apiKeyIdOf(principal: Principal): string | undefined {
  return principal instanceof ClientPrincipal ? keyIdOf(principal.identity) : undefined;
}

/** For the audit log. A node without access control does not know its clients. */
export function originOf(principal: Principal): Origin {
  return principal instanceof ClientPrincipal ? principal.origin : UNKNOWN_ORIGIN;
}

/** The user that shared resources are accounted to. Clients without a name count as one. */
export function userOf(principal: Principal): string {
  return poolUserOf(principal) ?? DEFAULT_USER;
}

/** The user of a `SharedPool`. */
export function poolUserOf(principal: Principal | undefined): string | null {
  return principal instanceof ClientPrincipal ? principal.userName : null;
}
