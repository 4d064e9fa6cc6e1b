/** `GET /v1/strong/keys` and `GET /v1/strong/locks`. */

import { MAX_PAGE_KEYS } from '../../admin/diagnostics/keyListRequest.js';
import { asBuffer } from '../../base/asBuffer.js';
import { COST, chargeWork } from '../../base/workBudget.js';
import { jsonKeyOf } from '../../pipeline/monitoring/sampledKey.js';
import { badRequest } from '../../protocol/badRequest.js';
import type { LockPage, StrongKeyPage } from '../../protocol/http/diagnostics.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  heldLockOf,
  MAX_MATCH_BYTES,
  readStrongPage,
  type StrongEntry,
  strongScanRequest,
} from '../../protocol/strongScan.js';
import { VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { DEFAULT_SCAN_LIMIT } from '../../protocol/wire.js';
import type { Reply } from './exchange.js';
import type { KeyCall } from './keyCall.js';
import { codeReply, jsonReply } from './replies.js';

/** Each request scans a part of one shard. With this many, a small keyspace is one page. */
const MAX_REQUESTS = 16;
const MAX_PAGE_BYTES = 256 * 1024;

function keyJson({ key, encoding, size, version, ttlMs }: StrongEntry): StrongKeyPage['keys'][0] {
  const type = VALUE_ENCODINGS[encoding] ?? 'bytes';
  return { ...jsonKeyOf(asBuffer(key)), type, bytes: size, version: `${version}`, ttl_ms: ttlMs };
}

function lockJson(entry: StrongEntry): LockPage['locks'][0] {
  const { holder, token, ttlMs, waiters, waiterCount } = heldLockOf(entry);
  const lease = { holder, token: `${token}`, ttl_ms: ttlMs };
  return { ...jsonKeyOf(asBuffer(entry.key)), ...lease, waiters, waiter_count: waiterCount };
}

/** Collects one page from the responses to several SCAN requests. */
class StrongList {
  readonly #kind: 'keys' | 'locks';
  readonly #filter: { readonly prefix: string; readonly match: string };
  readonly #limit: number;
  readonly #entries: StrongEntry[] = [];
  #cursor: bigint;
  #requests = 0;
  #bytes = 0;

  /** Throws `StatusError` for an invalid query. */
  constructor(kind: 'keys' | 'locks', text: string) {
    const query = new URLSearchParams(text);
    const limit = query.get('limit') ?? `${DEFAULT_SCAN_LIMIT}`;
    if (!/^[1-9]\d*$/.test(limit) || Number(limit) > MAX_PAGE_KEYS)
      throw badRequest(`limit must be an integer from 1 to ${MAX_PAGE_KEYS}`);
    if (!/^\d{0,19}$/.test(query.get('cursor') ?? ''))
      throw badRequest('cursor must come from an earlier page');
    if (Buffer.byteLength(query.get('match') ?? '') > MAX_MATCH_BYTES)
      throw badRequest(`match must be at most ${MAX_MATCH_BYTES} bytes`);
    this.#kind = kind;
    this.#filter = { prefix: query.get('prefix') ?? '', match: query.get('match') ?? '' };
    this.#limit = Number(limit);
    this.#cursor = BigInt(query.get('cursor') ?? 0);
  }

  get request(): Request {
    const pageSize = this.#limit - this.#entries.length;
    return strongScanRequest(this.#kind, { ...this.#filter, pageSize }, this.#cursor);
  }

  /** Returns false if `request` must be sent next. */
  accept(response: ResponseReader): boolean {
    if (response.status !== STATUS.OK) return true;
    const { entries, cursor } = readStrongPage(response);
    this.#entries.push(...entries);
    this.#cursor = cursor;
    this.#bytes += response.size;
    const isFull = this.#entries.length >= this.#limit || this.#bytes >= MAX_PAGE_BYTES;
    return cursor === 0n || isFull || ++this.#requests === MAX_REQUESTS;
  }

  /** A later failure only ends the page, so that a client under a rate limit advances. */
  reply({ status }: ResponseReader): Reply {
    if (status !== STATUS.OK && this.#requests === 0) return codeReply(status);
    chargeWork(this.#entries.length * COST.object + this.#bytes * COST.textByte);
    const entries = this.#entries.map<object>(this.#kind === 'keys' ? keyJson : lockJson);
    const cursor = this.#cursor === 0n ? null : `${this.#cursor}`;
    return jsonReply(200, { [this.#kind]: entries, cursor });
  }
}

export function listStrong(call: KeyCall, kind: 'keys' | 'locks'): void {
  call.checkQuery(['prefix', 'match', 'limit', 'cursor']);
  const list = new StrongList(kind, call.exchange.query);
  call.readInSteps(list, (response) => list.reply(response));
}
