/** Sends commands on keys into the pipeline: as a CALL, or in a cluster key by key. */

import { slotOfName } from '../../base/slot.js';
import { maxUnreadBytes } from '../../pipeline/limits.js';
import { maxNameBytes } from '../../protocol/request.js';
import { NOT_WATCHING } from '../../protocol/resp/call.js';
import { error, type Reply, ReplyError } from '../../protocol/resp/reply.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { FLAG_NO_VALUE, OP_DELETE, OP_GET } from '../../protocol/wire.js';
import { type Arguments, type KeySpec, keysOf } from '../../redis/datatypes/redisCommand.js';
import type { ConnectionState } from './connectionState.js';
import { CROSS_SLOT, statusErrorText } from './errorReplies.js';

/** Routes a CALL whose commands name no key. */
export const NO_KEY = Buffer.from('{}');

const DELETE = { opcode: OP_DELETE, flags: 0 };
const EXISTS = { opcode: OP_GET, flags: FLAG_NO_VALUE };
const GET = { opcode: OP_GET, flags: 0 };
const KEY_BY_KEY = new Map([
  ['mget', GET],
  ['del', DELETE],
  ['unlink', DELETE],
  ['exists', EXISTS],
  ['touch', EXISTS],
]);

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

/** Takes the next place among the replies, unless it throws `ReplyError`. */
export function startKeyedCommand(
  client: ConnectionState,
  command: { readonly name: string; readonly keys: KeySpec },
  args: Arguments,
): void {
  const keys = keysOf(command.keys, args);
  const request = keys.length > 1 ? KEY_BY_KEY.get(command.name) : undefined;
  if (request !== undefined && spansSlots(client, keys)) startKeyByKey(client, request, keys);
  else {
    const call = { version: client.version, commands: [args], watched: NOT_WATCHING };
    client.session.addCall(routingKeyOf(client, keys), call);
  }
  client.submit();
}

/** If any request fails, its error is the whole reply. */
function startKeyByKey(client: ConnectionState, request: typeof GET, keys: Buffer[]): void {
  for (const key of keys) checkKey(client, key);
  const sequence = client.replies.reserve();
  const maxBytes = maxUnreadBytes(client.host.thread.limits);
  const values = new Array<Reply>(request === GET ? keys.length : 0).fill(null);
  let pending = keys.length;
  let found = 0;
  let bytes = 0;
  let failure: string | undefined;
  const collect = (index: number, response: ResponseReader | undefined): void => {
    if (response === undefined) return;
    if (response.status >= FIRST_ERROR) failure ??= keyByKeyError(request, response.status);
    if (bytes + response.size > maxBytes) failure ??= 'ERR the reply exceeds the size limit';
    if (response.status === STATUS.OK) found++;
    if (response.status === STATUS.OK && request === GET && failure === undefined) {
      values[index] = response.body();
      bytes += response.size;
      client.collectedBytes += response.size;
      client.session.memory?.onBuffered(response.size);
    }
    if (--pending > 0) return;
    client.collectedBytes -= bytes;
    const result = request === GET ? values : found;
    client.replies.put(sequence, failure === undefined ? result : error(failure));
  };
  for (const [index, key] of keys.entries())
    client.session.addRequest({ ...request, key }, (response) => collect(index, response));
}

/** The errors that clients retry promise that nothing was done, but other keys may be deleted. */
function keyByKeyError(request: typeof GET, status: number): string {
  const text = statusErrorText(status);
  return request === DELETE ? `ERR not all keys were deleted: ${text}` : text;
}
