/** Principals of named users, for tests that need no login. */
import type { ClientPrincipal } from '../../src/security/clientPrincipal.js';
import { parseUsersFile } from '../../src/security/usersFile.js';
import { keyOf, usersFile } from '../e2e/support/security.js';
import { AccessHarness, localCaller } from './accessHarness.js';

/** A user who may read and write the keys with this prefix. */
export function principalOf(user: string, prefix?: string): ClientPrincipal {
  const grant = { allow: ['read', 'write'], ...(prefix && { prefixes: [prefix] }) };
  const users = parseUsersFile(usersFile({ [user]: ['some'] }, { some: [grant] }), 'users');
  return new AccessHarness({ users }).access.login(localCaller(), keyOf(user)) as ClientPrincipal;
}
