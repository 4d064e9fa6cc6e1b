/**
 * Compresses requests on their way to the router, and decompresses responses as they arrive. All
 * that lies above, such as serializers, tags and the near cache, sees only uncompressed values.
 */

import { Fifo } from '../../base/fifo.js';
import {
  dataOf,
  isCompressed,
  MAX_UNCOMPRESSED_BYTES,
  toggleCompression,
  uncompressedLength,
} from '../../protocol/compression.js';
import type { OrlopError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { maxTextBytes, textBytes } from '../../protocol/text.js';
import {
  ENCODING_GZIP,
  NAMESPACE_STRONG,
  OP_FILL,
  OP_SET,
  TYPE_TAGGED,
} from '../../protocol/wire.js';
import type { Gzip, MaybePromise } from '../runtime.js';
import type { Call } from './call.js';

/** Like `then`, but without a delay for a result that is no promise. */
function whenReady<T>(result: MaybePromise<T>, use: (result: T) => void): MaybePromise<void> {
  return result instanceof Promise ? result.then(use) : use(result);
}

/** Compresses one value at a time. If that is asynchronous, later calls wait in their order. */
export class Compressor {
  readonly #gzip: Gzip;
  readonly #aboveBytes: number;
  readonly #queue = new Fifo<{ call: Call; send: () => void; requests?: Request[] }>();
  #isBusy = false;

  constructor(gzip: Gzip, aboveBytes: number) {
    this.#gzip = gzip;
    this.#aboveBytes = aboveBytes;
  }

  /** Calls `send` once the values of this call and of all earlier ones are compressed. */
  submit(call: Call, send: () => void): void {
    this.#queue.push({ call, send });
    this.#advance();
    if (this.#isBusy) call.copyArguments?.();
  }

  /** Sends the waiting calls as they are. */
  flush(): void {
    for (let next = this.#queue.shift(); next; next = this.#queue.shift()) next.send();
  }

  #advance(): void {
    for (let next = this.#queue.peek(); next && !this.#isBusy; next = this.#queue.peek()) {
      try {
        next.requests ??= [...(next.call.requests?.() ?? [])];
        const request = next.requests.pop();
        if (request === undefined) this.#queue.shift()?.send();
        else this.#waitFor(this.#compress(request));
      } catch (error) {
        // An option or a string is invalid, or the stack has overflowed, possibly in `send`.
        if (this.#queue.peek() === next) this.#queue.shift();
        next.call.fail(error as OrlopError);
      }
    }
  }

  #waitFor(task: MaybePromise<void>): void {
    if (!(task instanceof Promise)) return;
    this.#isBusy = true;
    void task.then(() => {
      this.#isBusy = false;
      this.#advance();
    });
  }

  #compress(request: Request): MaybePromise<void> {
    const { opcode, namespace, value = '', encoding = 0 } = request;
    if ((opcode !== OP_SET && opcode !== OP_FILL) || namespace === NAMESPACE_STRONG) return;
    const isText = typeof value === 'string';
    if ((isText ? maxTextBytes(value) : value.length) <= this.#aboveBytes) return;
    const stored = { value: isText ? textBytes(value) : value, encoding };
    const data = dataOf(stored);
    if (data.length <= this.#aboveBytes || data.length > MAX_UNCOMPRESSED_BYTES) return;
    return whenReady(this.#gzip.compress(data), (compressed) => {
      if (compressed !== undefined && compressed.length < data.length)
        Object.assign(request, toggleCompression(stored, compressed));
    });
  }
}

export function hasCompressedValue(response: ResponseReader): boolean {
  const { encoding, bytes, bodyAt, bodyEnd } = response;
  if ((encoding & ENCODING_GZIP) === 0 && encoding !== TYPE_TAGGED) return false;
  return response.hasValue && isCompressed({ value: bytes.subarray(bodyAt, bodyEnd), encoding });
}

/** A value that is malformed or too large stays compressed, which every serializer refuses. */
export function settleDecompressed(gzip: Gzip, call: Call, index: number, reader: ResponseReader) {
  const response = reader.copy();
  const stored = { value: response.bytes.subarray(response.bodyAt), encoding: response.encoding };
  const data = dataOf(stored);
  const length = uncompressedLength(data);
  const result = length <= MAX_UNCOMPRESSED_BYTES ? gzip.decompress(data, length) : undefined;
  void whenReady(result, (output) => {
    if (call.done) return;
    call.settle(index, output ? response.withValue(toggleCompression(stored, output)) : response);
  });
}
