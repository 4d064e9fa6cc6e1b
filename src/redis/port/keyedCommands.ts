/** Sends commands on keys into the pipeline as a CALL. */
import { writeLatin1 } from '../../base/byteRanges.js';
import { routingSlotOfName } from '../../base/slot.js';
import type { ResponseCallback } from '../../pipeline/sessions/localClient.js';
import { StatusError } from '../../protocol/errors.js';
import { maxNameBytes } from '../../protocol/request.js';
import { hitsOf, missesOf, NOT_WATCHING, type WatchedKey } from '../../protocol/resp/call.js';
import { ReplyError } from '../../protocol/resp/reply.js';
import { STATUS } from '../../protocol/status.js';
import { constant } from '../engine/tableCore.js';
import type { ConnectionState } from './connectionState.js';
import { CROSS_SLOT } from './errorReplies.js';
import { hasKey, type KeyedCommand, NO_SLOT, type Routed, SEVERAL_SLOTS } from './parsedCommand.js';
import type { CallOptions } from './respSession.js';
import { EncodedReplies, type RespClient } from './serverCommand.js';

/** A name of this length is a valid key in every database. */
const SAFE_NAME_BYTES = 0xfff0;
/** The core does not locate the keys of a longer command; the node that runs it checks them. */
const MAX_LOCATED_ARGUMENTS = constant('ARGUMENTS_CAPACITY');

export function routedKey({ host, database }: RespClient, key: Uint8Array): Routed {
  const slot = routingSlotOfName(host.thread.view.unsharded, database, key);
  return { bytes: key, keyAt: 0, keyEnd: key.length, slot, count: 1 };
}

/** Routes a CALL whose commands name no key. */
const NO_KEY: Routed = { bytes: Buffer.from('{}'), keyAt: 0, keyEnd: 2, slot: NO_SLOT, count: 1 };

/** Throws `ReplyError` unless `bytes[at, end)` is a key that can be stored. */
export function checkKey(
  client: ConnectionState,
  bytes: Uint8Array,
  at: number,
  end: number,
): void {
  if (end > at && end - at <= SAFE_NAME_BYTES) return;
  const maxBytes = maxNameBytes(client.database, bytes.subarray(at, end));
  if (end === at || end - at > maxBytes)
    throw new ReplyError(`ERR a key must have 1 to ${maxBytes} bytes`);
}

export function spansSlots({ host }: ConnectionState, parts: readonly Routed[]): boolean {
  let first = NO_SLOT;
  for (const { slot } of parts) {
    if (first === NO_SLOT) first = slot;
    if (slot === SEVERAL_SLOTS || (slot !== NO_SLOT && slot !== first)) return host.hasPeers;
  }
  return false;
}

/** The key that routes a CALL. Throws `ReplyError` if the parts cannot run together here. */
export function routingKeyOf(client: ConnectionState, parts: readonly Routed[]): Routed {
  const first = parts.find(hasKey);
  if (first === undefined) return NO_KEY;
  const { bytes, keyAt, keyEnd } = first;
  checkKey(client, bytes, keyAt, keyEnd);
  if (spansSlots(client, parts) && parts.every(({ count }) => count <= MAX_LOCATED_ARGUMENTS))
    throw new ReplyError(CROSS_SLOT);
  const redirect = client.redirect?.errorFor(bytes, keyAt, keyEnd);
  if (redirect !== undefined) throw new ReplyError(redirect);
  return first;
}

/** Commands on keys that run as one unit, at once or as a CALL. */
export interface CallParts extends CallOptions {
  readonly commands: readonly KeyedCommand[];
  readonly watched: readonly (WatchedKey & Routed)[];
  /** The commands, and then the watched keys. */
  readonly routed: readonly Routed[];
}

export function partsOf(
  { version }: ConnectionState,
  commands: CallParts['commands'],
  watched: CallParts['watched'] = NOT_WATCHING,
): CallParts {
  let commandBytes = 0;
  for (const { size } of commands) commandBytes += size;
  const routed = watched.length === 0 ? commands : [...commands, ...watched];
  return { version, commands, watched, routed, commandBytes };
}

/** Without a callback, the result is the next reply. Throws `ReplyError`. */
export function sendCall(client: ConnectionState, parts: CallParts, callback?: ResponseCallback) {
  const { commands, watched } = parts;
  const key = routingKeyOf(client, parts.routed);
  client.session.checkCallSize(key.keyEnd - key.keyAt, parts, commands.length);
  const only = commands.length === 1 && watched.length === 0 ? commands[0]?.command : undefined;
  const isReadOnly = only?.category === 'read' && only.group !== 'scripting';
  const frame = client.session.beginCall(key, parts, isReadOnly, callback);
  for (const command of commands) command.writeTo(frame);
  client.submit();
}

/**
 * Resolves to `header` and the replies, or to undefined if a watched key has changed and nothing
 * has run. Rejects with `ReplyError` or `StatusError`.
 */
export function runCall(
  client: ConnectionState,
  parts: CallParts,
  header = '',
): Promise<EncodedReplies | undefined> {
  return new Promise((resolve, reject) => {
    sendCall(client, parts, (response) => {
      if (response?.status === STATUS.OK) {
        const bytes = withHeader(
          header,
          response.bytes.subarray(response.bodyAt, response.bodyEnd),
        );
        resolve(new EncodedReplies(bytes, { hits: hitsOf(response), misses: missesOf(response) }));
      } else if (response?.status === STATUS.VERSION_MISMATCH) resolve(undefined);
      else reject(new StatusError(response?.status ?? STATUS.OUTCOME_UNKNOWN));
    });
  });
}

export function withHeader(header: string, replies: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(header.length + replies.length);
  writeLatin1(bytes, 0, header);
  bytes.set(replies, header.length);
  return bytes;
}
