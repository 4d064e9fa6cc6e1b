/** The reply to `GET /v1/meta/{key}`. */

import { STANDALONE } from '../../admin/diagnostics/messages.js';
import { slotOf } from '../../base/slot.js';
import { collectionTypeOf } from '../../protocol/collections.js';
import type { KeyMeta } from '../../protocol/diagnostics.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { decodeTaggedEntry } from '../../protocol/taggedEntry.js';
import { typedValueOf } from '../../protocol/typedValue.js';
import { TYPE_SIBLINGS, TYPE_TAGGED } from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';
import type { Reply } from './exchange.js';
import { codeReply, jsonReply } from './replies.js';

const TYPE_NAMES: Readonly<Record<number, KeyMeta['type']>> = {
  [TYPE_SIBLINGS]: 'siblings',
  [TYPE_TAGGED]: 'tagged',
};

/** `response` is that of a GET with the value and its metadata. */
export function metaReply(key: Uint8Array, response: ResponseReader, view: ClusterView): Reply {
  if (response.status !== STATUS.OK) return codeReply(response.status);
  const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
  const { encoding, typeName } = typedValueOf({ value, encoding: response.encoding });
  const entry = response.encoding === TYPE_TAGGED ? decodeTaggedEntry(value) : undefined;
  const body: KeyMeta = {
    type: TYPE_NAMES[response.encoding] ?? collectionTypeOf(response.encoding) ?? encoding,
    ...(entry !== undefined && { tags: [...entry.tags.keys()] }),
    ...(typeName !== undefined && { type_name: typeName }),
    bytes: value.length,
    version: String(response.version() ?? 0n),
    ttl_ms: response.ttlMs() ?? null,
    slot: slotOf(key),
    owners: view.groupsOf(key)[0]?.map(({ id }) => id) ?? [view.self || STANDALONE],
  };
  return jsonReply(200, body);
}
