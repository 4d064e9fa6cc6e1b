/** Writes an imported value and its TTL in one atomic request. */
import { databaseOf, nameOf } from '../../base/databases.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import { CommandError, errorOfStatus } from '../../protocol/errors.js';
import { setRequest } from '../../protocol/requestBuilders.js';
import { encodeCall } from '../../protocol/resp/call.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readApplied, readOk } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { restoreCollectionRequest } from '../../protocol/storedItems.js';
import { readText } from '../../protocol/text.js';
import { PackedValue } from '../../protocol/value.js';
import { OP_CALL } from '../../protocol/wire.js';
import type { Item } from '../itemReader.js';
import type { RawClient } from '../rawClient.js';
import type { SourceItem } from './redisSource.js';

/** All commands of the call reply with an integer, OK or an error, so each reply is one line. */
function readCallApplied(response: ResponseReader): boolean {
  if (response.status === STATUS.VERSION_MISMATCH) return false;
  readOk(response);
  const replies = readText(response.bytes, response.bodyAt, response.bodyEnd);
  const error = /^-(.*)\r$/m.exec(replies)?.[1];
  if (error === undefined) return true;
  throw / exceeds? /.test(error) ? errorOfStatus(STATUS.TOO_LARGE) : new CommandError(error);
}

/** `ttl` is in milliseconds, or Infinity. Resolves to false if `ifAbsent` prevented the write. */
export function writeItem(
  client: RawClient,
  database: number,
  key: Buffer,
  value: SourceItem['value'],
  options: { readonly ttl: number; readonly ifAbsent: boolean },
): Promise<boolean> {
  if (Buffer.isBuffer(value))
    return client.send({ ...setRequest(key, value, options, false), database }, readApplied);
  const commands = [[Buffer.from('DEL'), key], [value[0] as Buffer, key].concat(value.slice(1))];
  if (Number.isFinite(options.ttl))
    commands.push([Buffer.from('PEXPIRE'), key, Buffer.from(String(options.ttl))]);
  const watched = options.ifAbsent ? [{ key, version: 0n }] : [];
  const call = encodeCall({ version: 2, commands, watched });
  return client.send({ id: 0, opcode: OP_CALL, database, key, value: call }, readCallApplied);
}

/**
 * Writes a value or a collection as another node stored it. Resolves to false if the key exists.
 */
export function writeStoredItemIfAbsent(
  client: Pick<RawClient, 'send'>,
  { key, value, fields }: Item,
): Promise<boolean> {
  const { encoding, expiryMs } = fields;
  if (collectionTypeOf(encoding) === undefined) {
    const options = { ifAbsent: true, expiresAt: expiryMs || undefined };
    const request = setRequest(nameOf(key), new PackedValue(value, encoding), options, false);
    return client.send({ ...request, database: databaseOf(key) }, readApplied);
  }
  const request = restoreCollectionRequest({ key, value, encoding, expiryMs }, true);
  return client.send(request, readCallApplied);
}
