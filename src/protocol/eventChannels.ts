/**
 * The channels of keyspace events, as in Redis. `__keyspace@DB__:KEY` has the name of the event as
 * its message, and `__keyevent@DB__:EVENT` has the key.
 */
import { DATABASE_NUMBERS } from '../base/databases.js';

const prefixesOf = (kind: string): Uint8Array[] =>
  DATABASE_NUMBERS.map((database) => new TextEncoder().encode(`__${kind}@${database}__:`));

/** By database. */
export const KEYSPACE_PREFIXES = prefixesOf('keyspace');
export const KEYEVENT_PREFIXES = prefixesOf('keyevent');

const UNDERSCORE = 0x5f;

/**
 * The database of an event's channel, and the key if the channel names it. Undefined for any other
 * channel.
 */
export function parseEventChannel(
  channel: Uint8Array,
): { readonly database: number; readonly key?: Uint8Array } | undefined {
  if (channel[0] !== UNDERSCORE) return undefined;
  const matches = (prefix: Uint8Array): boolean => prefix.every((byte, at) => channel[at] === byte);
  let database = KEYEVENT_PREFIXES.findIndex(matches);
  if (database >= 0) return { database };
  database = KEYSPACE_PREFIXES.findIndex(matches);
  if (database < 0) return undefined;
  return { database, key: channel.subarray(KEYSPACE_PREFIXES[database]?.length) };
}
