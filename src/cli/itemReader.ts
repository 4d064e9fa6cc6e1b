/** Reads items of any type. Unlike `Client`, it leaves their values encoded. */
import type { ReadResult } from '../client/singleCall.js';
import type { RecordFields } from '../persistence/format/record.js';
import { copyBytes } from '../protocol/bytes.js';
import type { ConsistencyLevel } from '../protocol/consistencyLevel.js';
import { errorOfStatus, WrongTypeError } from '../protocol/errors.js';
import { getRequest } from '../protocol/requestBuilders.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { STATUS } from '../protocol/status.js';
import { FLAG_NO_VALUE, FLAG_WITH_EXPIRY, FLAG_WITH_META, TYPE_MASK } from '../protocol/wire.js';
import type { ConnectionOptions } from './connectionFlags.js';
import { RawClient } from './rawClient.js';

/** A key may change its type between two reads. */
const MAX_TYPED_READS = 8;

export interface Item {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly fields: RecordFields;
}

function readItem(key: Uint8Array, response: ResponseReader): Item | undefined {
  if (response.status === STATUS.NOT_FOUND) return undefined;
  if (response.status !== STATUS.OK) throw errorOfStatus(response.status);
  const expiryMs = response.expiryMs();
  const version = response.version() ?? 0n;
  const value = copyBytes(response.bytes, response.bodyAt, response.bodyEnd);
  return { key, value, fields: { kind: 'put', encoding: response.encoding, version, expiryMs } };
}

export class ItemReader extends RawClient {
  readonly #level: ConsistencyLevel;

  constructor(options: ConnectionOptions, level: ConsistencyLevel) {
    super(options);
    this.#level = level;
  }

  /** Resolves to the items of those keys that exist. */
  async read(keys: readonly Uint8Array[]): Promise<Item[]> {
    const results = await Promise.allSettled(keys.map((key) => this.#get(key)));
    const items: Item[] = [];
    for (const [at, key] of keys.entries()) {
      const result = results[at];
      // Many large values at once can exceed a node's memory budget, so retry them one by one.
      const item = result?.status === 'fulfilled' ? result.value : await this.#get(key);
      if (item !== undefined) items.push(item);
    }
    return items;
  }

  /** A read names the item type that it expects, and most items are plain values. */
  async #get(key: Uint8Array): Promise<Item | undefined> {
    let type = 0;
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#getAs(key, type, FLAG_WITH_META | FLAG_WITH_EXPIRY);
      } catch (error) {
        if (!(error instanceof WrongTypeError) || attempt === MAX_TYPED_READS) throw error;
      }
      const withoutValue = await this.#getAs(key, 0, FLAG_NO_VALUE);
      if (withoutValue === undefined) return undefined;
      type = withoutValue.fields.encoding & TYPE_MASK;
    }
  }

  #getAs(key: Uint8Array, encoding: number, flags: number): Promise<Item | undefined> {
    const read: ReadResult<Item | undefined> = (response) => readItem(key, response);
    return this.send({ ...getRequest(key, true, undefined), flags, encoding }, read, this.#level);
  }
}
