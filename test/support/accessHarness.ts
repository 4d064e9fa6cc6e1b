/** An `AccessControl` with a manual clock, which records what it audits and counts. */
import { systemTimers } from '../../src/base/timers.js';
import { AccessControl, type Login, Refusal } from '../../src/security/accessControl.js';
import type { AuditEvent, Rule } from '../../src/security/audit.js';
import type { Caller, ClientPrincipal } from '../../src/security/clientPrincipal.js';
import { parseFirewallFile } from '../../src/security/firewallFile.js';
import { type IpAddress, parseIp } from '../../src/security/ipAddresses.js';
import { createSharedTables } from '../../src/security/rateLimitTables.js';
import type { SecurityPolicy } from '../../src/security/securityPolicy.js';
import { digestToken } from '../../src/security/tokenVerifier.js';
import { parseUsersFile } from '../../src/security/usersFile.js';
import { keyOf, usersFile } from '../e2e/support/security.js';

export function localCaller(address = '127.0.0.1'): Caller {
  return { address: parseIp(address) as IpAddress, certificate: undefined };
}

export class AccessHarness {
  readonly access: AccessControl;
  readonly events: AuditEvent[] = [];
  readonly refusals: Rule[] = [];
  nowMs = Date.now();

  constructor(
    policy: SecurityPolicy,
    tables = createSharedTables(16, new Uint8Array(32)),
    lane = 0,
  ) {
    this.access = new AccessControl({
      policy,
      tables,
      lane,
      clock: { nowMs: () => this.nowMs, monotonicMs: () => this.nowMs },
      timers: systemTimers,
      writeAudit: (event) => this.events.push(event),
      countRefusal: (rule) => this.refusals.push(rule),
    });
  }

  async login(token: string, address?: string): Promise<Login> {
    return this.access.login(localCaller(address), token);
  }

  /** The user that logged in, or the status of the refusal. */
  async outcomeOf(token: string, address?: string): Promise<string> {
    const login = await this.login(token, address);
    return login instanceof Refusal ? login.status : login.identity.user;
  }
}

/** The user `ann` with one role of these grants, on a clock that stands still. */
export async function principalWith(grants: object[], firewall = {}): Promise<ClientPrincipal> {
  const harness = new AccessHarness({
    users: parseUsersFile(usersFile({ ann: ['own'] }, { own: grants }), 'users'),
    firewall: parseFirewallFile(JSON.stringify(firewall), 'firewall'),
  });
  return (await harness.login(keyOf('ann'))) as ClientPrincipal;
}

export function accessWithToken(token: string): AccessControl {
  return new AccessHarness({ tokenDigest: digestToken(token) }).access;
}
