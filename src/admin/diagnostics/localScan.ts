/** Steps of a scan of this node's store, as promises. */
import type { Page, SendRequest } from '../../pipeline/scan.js';
import { type Request, requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_LIMIT,
  FLAG_NO_VALUE,
  FLAG_PEEK,
  FLAG_WITH_META,
  OP_GET,
  OP_SCAN,
  TYPE_MASK,
} from '../../protocol/wire.js';

/** Resolves to undefined if the store rejects the request, as it does with an unknown cursor. */
export function scanLocally(
  send: SendRequest,
  fields: Pick<Request, 'database' | 'key' | 'cursor' | 'limit' | 'flags'>,
): Promise<Page | undefined> {
  const flags = FLAG_CURSOR | FLAG_LIMIT | (fields.flags ?? 0);
  return new Promise((resolve) => {
    send(requestFrame({ ...fields, id: 0, opcode: OP_SCAN, flags }), (response) => {
      const isOk = response?.status === STATUS.OK;
      resolve(isOk ? { cursor: response.cursor() ?? 0n, body: response.body() } : undefined);
    });
  });
}

/**
 * The keys whose kind has one of the `TYPE_…` values, or undefined if a lookup fails. Looking does
 * not count as an access.
 */
export async function keysOfTypes(
  send: SendRequest,
  keys: readonly Uint8Array[],
  types: readonly number[],
): Promise<Uint8Array[] | undefined> {
  const flags = FLAG_PEEK | FLAG_NO_VALUE | FLAG_WITH_META;
  const hasType = (key: Uint8Array): Promise<boolean | undefined> =>
    new Promise((resolve) => {
      send(requestFrame({ id: 0, opcode: OP_GET, flags, key }), (response) => {
        if (response?.status === STATUS.OK) resolve(types.includes(response.encoding & TYPE_MASK));
        else resolve(response?.status === STATUS.NOT_FOUND ? false : undefined);
      });
    });
  const matches = await Promise.all(keys.map(hasType));
  return matches.includes(undefined) ? undefined : keys.filter((_, at) => matches[at]);
}
