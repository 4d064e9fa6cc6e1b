/** A scan lists only the keys that the user may read, and does not say that there are others. */

import { maskOf } from '../base/databases.js';
import { messageOf } from '../base/errors.js';
import { viewOf } from '../protocol/bytes.js';
import type { WhoAmI } from '../protocol/http/diagnostics.js';
import { ROUTE_BY_ID } from '../protocol/http/httpRoutes.js';
import { KeyScope } from '../security/roles.js';
import type { ClientShell } from './connectionFlags.js';
import { fetchFromAnyNode } from './nodeHttp.js';

/**
 * The omission of a copy of the keys with `prefix` in `databases`; empty if the user may read them
 * all. `flag` is the one with which the command selects names.
 */
export async function unreadableKeys(
  shell: ClientShell,
  databases: readonly number[],
  prefix: string,
  flag: string,
): Promise<string[]> {
  let readable: WhoAmI['readable'];
  try {
    ({ readable } = await fetchFromAnyNode<WhoAmI>(ROUTE_BY_ID.whoAmI.path, shell));
  } catch (error) {
    return [`cannot tell whether the Orlop user may read all keys: ${messageOf(error)}`];
  }
  if (readable === undefined) return [];
  const scope = new KeyScope(readable.map((it) => [it.prefix, maskOf(it.databases)]));
  const name = Buffer.from(prefix);
  const partial = databases.filter((it) => !scope.includesName(it, viewOf(name), 0, name.length));
  if (partial.length === 0) return [];
  const where = `${partial.length === 1 ? 'database' : 'databases'} ${partial.join(', ')}`;
  const advice = `use another user, or select the readable keys with --database and ${flag}`;
  return [`the Orlop user may not read all keys of ${where}; ${advice}`];
}
