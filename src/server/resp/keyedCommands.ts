/** Sends commands on keys into the pipeline: as a CALL, or in a cluster slot by slot. */

import { slotOfName } from '../../base/slot.js';
import { maxNameBytes } from '../../protocol/request.js';
import { rangesOf } from '../../protocol/resp/argumentRanges.js';
import { commandsSizeOf, NOT_WATCHING } from '../../protocol/resp/call.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { MULTI_KEY_COMMANDS } from '../../redis/datatypes/multiKeyCommands.js';
import { type Arguments, type KeySpec, keysOf } from '../../redis/engine/redisCommand.js';
import { startSlotBySlot } from './acrossSlots.js';
import { authorizeEachKey } from './authorization.js';
import type { ConnectionState } from './connectionState.js';
import { CROSS_SLOT } from './errorReplies.js';

/** Routes a CALL whose commands name no key. */
export const NO_KEY = Buffer.from('{}');

/** An MSET on several slots is a batch: see `splitBatch.ts`. */
const SLOT_BY_SLOT = new Map(
  MULTI_KEY_COMMANDS.filter(({ name }) => name !== 'mset').map((row) => [row.name, row]),
);

/** Throws `ReplyError` for a key that cannot be stored. */
export function checkKey({ database }: ConnectionState, key: Uint8Array): void {
  const maxBytes = maxNameBytes(database, key);
  if (key.length === 0 || key.length > maxBytes)
    throw new ReplyError(`ERR a key must have 1 to ${maxBytes} bytes`);
}

export function spansSlots({ host }: ConnectionState, keys: readonly Uint8Array[]): boolean {
  if (keys.length < 2 || !host.hasPeers) return false;
  const slot = slotOfName(keys[0] as Uint8Array);
  return keys.some((key) => slotOfName(key) !== slot);
}

/** The key that routes a CALL. Throws `ReplyError` if the keys cannot be used together here. */
export function routingKeyOf(client: ConnectionState, named: readonly Uint8Array[]): Uint8Array {
  // A script may declare an empty key. Using one is an error, which the call reports.
  const keys = named.filter(({ length }) => length > 0);
  const [first] = keys;
  if (first === undefined) return NO_KEY;
  checkKey(client, first);
  if (spansSlots(client, keys)) throw new ReplyError(CROSS_SLOT);
  const redirect = client.redirect?.(first, 0, first.length);
  if (redirect !== undefined) throw new ReplyError(redirect);
  return first;
}

/** Takes the next place among the replies, unless it throws `ReplyError` or `StatusError`. */
export function startKeyedCommand(
  client: ConnectionState,
  command: { readonly name: string; readonly keys: KeySpec },
  args: Arguments,
): void {
  const keys = keysOf(command.keys, args);
  const row = keys.length > 1 ? SLOT_BY_SLOT.get(command.name) : undefined;
  if (row !== undefined && spansSlots(client, keys)) {
    for (const key of keys) checkKey(client, key);
    authorizeEachKey(client, row.row, keys);
    const keyBytes = keys.reduce((longest, { length }) => Math.max(longest, length), 0);
    client.session.checkCallSize(keyBytes, {
      commandBytes: commandsSizeOf([args]),
      watched: NOT_WATCHING,
    });
    startSlotBySlot(client, row, rangesOf(args));
  } else {
    const call = { version: client.version, commands: [args], watched: NOT_WATCHING };
    client.session.addCall(routingKeyOf(client, keys), call);
  }
  client.submit();
}
