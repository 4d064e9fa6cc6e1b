/**
 * Guards the watched keys that were absent. EXEC compares versions, and a key that is created and
 * deleted again has none before or after. That is harmless, unless the connection has seen the key
 * in between. So a command that names such a key carries its watch, which the node checks in one
 * step with the command. If the key exists, EXEC will fail, and the command is sent again alone.
 */
import { toLatin1 } from '../../protocol/text.js';
import { MAX_KEY_BYTES } from '../../protocol/wire.js';
import type { ConnectionState } from './connectionState.js';
import { errorReplyOf } from './errorReplies.js';
import { type CallParts, partsOf, routedKey, runCall } from './keyedCommands.js';
import type { KeyedCommand } from './parsedCommand.js';
import type { EncodedReplies } from './serverCommand.js';

/** The watches of absent keys that the command may name. It does no harm if one is a value. */
function watchesOf(client: ConnectionState, command: KeyedCommand): CallParts['watched'] {
  const watches: CallParts['watched'][number][] = [];
  const reader = command.read();
  while (reader.next()) {
    if (reader.end - reader.at > MAX_KEY_BYTES) continue;
    const name = toLatin1(reader.bytes.subarray(reader.at, reader.end));
    if (client.transaction.watched?.get(name) !== 0n) continue;
    const key = Buffer.from(name, 'latin1');
    const routed = routedKey(client, key);
    if (!client.host.hasPeers || routed.slot === command.slot)
      watches.push({ ...routed, key, version: 0n });
  }
  return watches;
}

/** Sends a command of one slot, and returns true, if it names a watched key that was absent. */
export function sendWithWatches(client: ConnectionState, parsed: KeyedCommand): boolean {
  const { transaction } = client;
  const watches = transaction.hasAbsentKeys ? watchesOf(client, parsed) : [];
  if (watches.length === 0) return false;
  const commands = [parsed.copy()];
  const sequence = client.replies.reserve();
  const run = async (): Promise<EncodedReplies> => {
    const replies = await runCall(client, partsOf(client, commands, watches));
    if (replies !== undefined) return replies;
    transaction.hasChanged = true;
    transaction.hasAbsentKeys = false;
    return (await runCall(client, partsOf(client, commands))) as EncodedReplies;
  };
  const outcome = run().catch(errorReplyOf);
  client.holdUntil(outcome.then((it) => client.complete(sequence, it)));
  return true;
}
