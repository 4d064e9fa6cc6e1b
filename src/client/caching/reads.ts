/**
 * The readers of a view's plain GETs. They count hits and misses, and read the key again if it may
 * be a tagged entry.
 */
import type { Counters } from '../../loading/counters.js';
import type { Key, Meta } from '../../protocol/apiTypes.js';
import { checkOptions } from '../../protocol/arguments.js';
import type { Codec } from '../../protocol/codec.js';
import { CALL_OPTIONS } from '../../protocol/requestBuilders.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readTtl } from '../../protocol/results.js';
import { checkTags } from '../../protocol/taggedEntry.js';
import { RESPONSE_TAGGED, TYPE_TAGGED } from '../../protocol/wire.js';
import type { ReadResult } from '../calls/singleCall.js';
import type { CallOptions } from '../options.js';
import { adopted, type GetOptions, mayBeTagged, type Tags } from './tags.js';

const OPTIONS = new Set([...CALL_OPTIONS, 'tags']);

export class Reads {
  readonly #tags: Tags;
  readonly #codec: Codec;
  readonly #counters: Counters;
  /** One reader for all keys, because most calls have no options and a closure each is costly. */
  readonly #withoutOptions: ReadResult<unknown> = (response, request) =>
    mayBeTagged(response) ? this.getTagged(request?.key as Key) : this.readPlain(response);

  constructor(tags: Tags, codec: Codec, counters: Counters) {
    this.#tags = tags;
    this.#codec = codec;
    this.#counters = counters;
  }

  readPlain<T>(response: ResponseReader): T | undefined {
    return this.#counters.countRead(this.#codec.readGet<T>(response));
  }

  getReader<T>(options?: CallOptions): ReadResult<T | undefined> {
    if (options === undefined) return this.#withoutOptions as ReadResult<T | undefined>;
    return (response, request) =>
      mayBeTagged(response)
        ? adopted(this.getTagged<T>(request?.key as Key, options))
        : this.readPlain(response);
  }

  metaReader<T>(options?: CallOptions): ReadResult<Meta<T> | undefined> {
    return (response, request) =>
      mayBeTagged(response)
        ? adopted(this.getTaggedWithMeta<T>(request?.key as Key, options))
        : this.#counters.countRead(this.#codec.readGetWithMeta<T>(response));
  }

  /** Unless the node has judged the tags of an entry, its value is read too, which has them. */
  ttlReader(options?: CallOptions): ReadResult<number | undefined> {
    return (response, request) => {
      const isJudged = response.encoding !== TYPE_TAGGED || response.flags & RESPONSE_TAGGED;
      if (isJudged) return readTtl(response);
      const found = this.#tags.find(request?.key as Key, [], options);
      return adopted(found.then((item) => item && (item.ttlMs ?? Infinity)));
    };
  }

  /** Reads a plain value or a valid tagged entry. */
  async getTagged<T>(key: Key, options?: GetOptions): Promise<T | undefined> {
    const item = this.#counters.countRead(await this.#find(key, options));
    return item && this.#codec.decodeStored<T>(item.value);
  }

  async getTaggedWithMeta<T>(key: Key, options?: GetOptions): Promise<Meta<T> | undefined> {
    const item = this.#counters.countRead(await this.#find(key, options));
    if (item === undefined) return undefined;
    const { value, version, ttlMs } = item;
    return { value: this.#codec.decodeStored<T>(value), version, ttlMs };
  }

  #find(key: Key, options: GetOptions | undefined): ReturnType<Tags['find']> {
    checkOptions(options, OPTIONS);
    return this.#tags.find(
      key,
      options?.tags === undefined ? [] : checkTags(options.tags),
      options,
    );
  }
}
