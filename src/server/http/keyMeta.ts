/** `GET /v1/meta/{key}`. Its requests are inspections, so they are no access to the key. */

import { databaseOf, isInMask } from '../../base/databases.js';
import { routingSlotOf } from '../../base/slot.js';
import { isCompressed, uncompressedLength } from '../../protocol/compression.js';
import type { KeyMeta } from '../../protocol/http/diagnostics.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { FIRST_ERROR, STATUS } from '../../protocol/status.js';
import { AnyTypeRead, readElements } from '../../protocol/storedItems.js';
import { decodeTaggedEntry } from '../../protocol/taggedEntry.js';
import { hasTokens, readToken, tokenRequest } from '../../protocol/tagKeys.js';
import { type StoredValue, typedValueOf } from '../../protocol/typedValue.js';
import {
  ENCODING_RAW,
  FLAG_INSPECT,
  FLAG_WITH_META,
  OP_GET,
  TYPE_SIBLINGS,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import type { ClusterView } from '../../topology/view.js';
import { callFailure } from './collections.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { codeReply, jsonReply } from './replies.js';

const TYPE_NAMES: Readonly<Record<number, KeyMeta['type']>> = {
  [TYPE_SIBLINGS]: 'siblings',
  [TYPE_TAGGED]: 'tagged',
};

const bodyOf = ({ bytes, bodyAt, bodyEnd }: ResponseReader) => bytes.subarray(bodyAt, bodyEnd);

/** The value of a response, without the tags of a tagged entry. A malformed one is bytes. */
export function withoutTags(response: ResponseReader): StoredValue {
  const value = bodyOf(response);
  const { encoding } = response;
  if (encoding !== TYPE_TAGGED) return { value, encoding };
  return decodeTaggedEntry(value) ?? { value, encoding: ENCODING_RAW };
}

/** Undefined if a collection could not be read. */
function contentOf(response: ResponseReader) {
  const collection = readElements(response);
  if (collection !== undefined) {
    const { type, count, bytes, version, ttlMs = null } = collection;
    return { type, length: count, bytes, version: String(version), ttl_ms: ttlMs };
  }
  if (response.opcode !== OP_GET) return undefined;
  const stored = withoutTags(response);
  const { encoding, typeName, data } = typedValueOf(stored);
  return {
    type: TYPE_NAMES[response.encoding] ?? encoding,
    ...(typeName !== undefined && { type_name: typeName }),
    bytes: bodyOf(response).length,
    ...(isCompressed(stored) && { uncompressed_bytes: uncompressedLength(data) }),
    version: String(response.version() ?? 0n),
    ttl_ms: response.ttlMs() ?? null,
  };
}

/** Reads an item, and then the key of each of its tags. Its methods are those of `AnyTypeRead`. */
class MetaRead {
  readonly #key: Uint8Array;
  readonly #view: ClusterView;
  readonly #item: AnyTypeRead;
  #meta: KeyMeta | undefined;
  /** The names and tokens that are still to be checked. */
  #tags: (readonly [string, string])[] = [];
  readonly #invalidated: string[] = [];
  readonly #unchecked: string[] = [];

  /** `key` is the stored key. */
  constructor(key: Uint8Array, view: ClusterView) {
    this.#key = key;
    this.#view = view;
    this.#item = new AnyTypeRead(key, FLAG_WITH_META | FLAG_INSPECT, [0, 0]);
  }

  get request(): Request {
    const [tag] = this.#tags;
    if (tag === undefined) return this.#item.request;
    const database = databaseOf(this.#key);
    return { ...tokenRequest(tag[0], FLAG_INSPECT), database };
  }

  accept(response: ResponseReader): boolean {
    const tag = this.#tags.shift();
    if (tag !== undefined) this.#checkTag(tag, response);
    else if (!this.#item.accept(response)) return false;
    else if (response.status === STATUS.OK) this.#describe(response);
    return this.#tags.length === 0;
  }

  #describe(response: ResponseReader): void {
    const content = contentOf(response);
    if (content === undefined) return;
    const isTagged = response.encoding === TYPE_TAGGED;
    const entry = isTagged ? decodeTaggedEntry(bodyOf(response)) : undefined;
    this.#tags = [...(entry?.tags ?? [])];
    this.#meta = {
      ...content,
      ...(entry !== undefined && { tags: [...entry.tags.keys()] }),
      slot: routingSlotOf(this.#view.unsharded, this.#key),
      owners: this.#view.groupsOf(this.#key)[0]?.map(({ id }) => id) ?? [this.#view.name],
    };
  }

  #checkTag([name, token]: readonly [string, string], response: ResponseReader): void {
    const isValid = () => hasTokens(new Map([[name, token]]), [name], [readToken(response)]);
    if (response.status >= FIRST_ERROR) this.#unchecked.push(name);
    else if (!isValid()) this.#invalidated.push(name);
  }

  /** `response` is the last one that was accepted. */
  reply(response: ResponseReader, isDurable: boolean): Reply {
    if (this.#meta === undefined) return callFailure(response) ?? codeReply(STATUS.NOT_FOUND);
    const checks = { invalidated_tags: this.#invalidated, unchecked_tags: this.#unchecked };
    const durable = isDurable && { durable: true };
    return jsonReply(200, { ...this.#meta, ...durable, ...(this.#meta.tags && checks) });
  }
}

export function getKeyMeta(call: KeyCall): void {
  call.checkQuery([]);
  const { cluster, store } = call.deps;
  const isDurable = isInMask(cluster.durable | store.durableDatabases, call.database ?? 0);
  const read = new MetaRead(call.storedKey, cluster);
  call.readInSteps(read, (response) => read.reply(response, isDurable));
}
