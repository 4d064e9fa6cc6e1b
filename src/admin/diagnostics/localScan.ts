/** A step of a scan of this node's store, as a promise. */
import type { Page, SendRequest } from '../../pipeline/scan.js';
import { type Request, requestFrame } from '../../protocol/request.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_CURSOR, FLAG_LIMIT, OP_SCAN } from '../../protocol/wire.js';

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
