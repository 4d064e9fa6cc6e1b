/** Gzip with the Compression Streams of browsers, which are asynchronous. */
import { copyBytes, slicesOf } from '../../protocol/bytes.js';
import type { Gzip } from '../runtime.js';

/** Undefined if the stream fails, or yields more than `maxBytes`. */
async function transform(
  data: Uint8Array,
  createStream: () => CompressionStream,
  maxBytes: number,
): Promise<Uint8Array | undefined> {
  try {
    const reader = slicesOf(copyBytes(data)).pipeThrough<Uint8Array>(createStream()).getReader();
    const output = new Uint8Array(maxBytes);
    for (let length = 0; ; ) {
      const { done, value } = await reader.read();
      if (done) return output.subarray(0, length);
      if (length + value.length > maxBytes) return void (await reader.cancel());
      output.set(value, length);
      length += value.length;
    }
  } catch {
    return undefined;
  }
}

export const streamGzip: Gzip = {
  compress: (data) => transform(data, () => new CompressionStream('gzip'), data.length),
  async decompress(data, length) {
    const output = await transform(data, () => new DecompressionStream('gzip'), length);
    return output?.length === length ? output : undefined;
  },
};
