import { systemClock } from '../base/clock.js';
import { storedKey } from '../base/databases.js';
import { connect } from '../client/index.js';
import type { RecordFields } from '../persistence/format/record.js';
import { copyBytes } from '../protocol/bytes.js';
import { TooLargeError } from '../protocol/errors.js';
import { joinPacked } from '../protocol/packed.js';
import { encodeCall } from '../protocol/resp/call.js';
import type { ResponseReader } from '../protocol/responseReader.js';
import { readExists } from '../protocol/results.js';
import { AnyTypeRead, elementsRequest, readElements } from '../protocol/storedItems.js';
import { readText, textBytes } from '../protocol/text.js';
import { FLAG_WITH_EXPIRY, FLAG_WITH_META, OP_READ_CALL } from '../protocol/wire.js';
import type { ConnectionOptions } from './connectionFlags.js';
import { withScheme } from './nodeAddress.js';
import { RawClient } from './rawClient.js';

export interface Item {
  /** The stored key. */
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly fields: RecordFields;
  /** The value is empty, because a collection has changed between its pages. */
  readonly isChanging?: boolean;
}

/** The intended size of a page of a collection that is too large for one response. */
const PAGE_BYTES = 256 * 1024;
const MEMORY_USAGE = ['memory', 'usage'].map(textBytes);

function readItem(key: Uint8Array, response: ResponseReader): Item | undefined {
  if (!readExists(response)) return undefined;
  const expiryMs = response.expiryMs();
  const version = response.version() ?? 0n;
  const value = copyBytes(response.bytes, response.bodyAt, response.bodyEnd);
  return { key, value, fields: { kind: 'put', encoding: response.encoding, version, expiryMs } };
}

/** Yields the stored keys of `databases` whose names start with `prefix`. */
export async function* storedKeyPages(
  { urls, token, tls, timeoutMs }: ConnectionOptions,
  prefix: string,
  databases: readonly number[],
  pageKeys: number,
): AsyncGenerator<Uint8Array[]> {
  const page: Uint8Array[] = [];
  for (const database of databases) {
    const options = { token, tls, timeoutMs, database, name: 'orlop-cli' };
    const client = connect(urls.map(withScheme), options);
    try {
      for await (const name of client.scanBytes({ prefix, pageSize: 1000 }))
        if (page.push(storedKey(database, name)) === pageKeys) yield page.splice(0);
    } finally {
      await client.close({ drainMs: 1 });
    }
  }
  yield page;
}

export class ItemReader extends RawClient {
  /** Resolves to the items of those stored keys that exist. */
  async read(keys: readonly Uint8Array[]): Promise<Item[]> {
    const results = await Promise.allSettled(keys.map((key) => this.#get(key)));
    const items: Item[] = [];
    for (const [at, key] of keys.entries()) {
      const result = results[at];
      // Many large values at once can exceed a node's memory budget, so retry them one by one.
      const item = result?.status === 'fulfilled' ? result.value : await this.#getAnySize(key);
      if (item !== undefined) items.push(item);
    }
    return items;
  }

  /** In bytes; 0 if the key is absent, or if the node does not tell. */
  memoryUsage(database: number, key: Uint8Array): Promise<number> {
    const value = encodeCall({ version: 2, commands: [[...MEMORY_USAGE, key]], watched: [] });
    const read = ({ bytes, bodyAt, bodyEnd }: ResponseReader): number =>
      Number(/^:(\d+)/.exec(readText(bytes, bodyAt, bodyEnd))?.[1] ?? 0);
    return this.send({ id: 0, opcode: OP_READ_CALL, database, key, value }, read);
  }

  #getAnySize(key: Uint8Array): Promise<Item | undefined> {
    return this.#get(key).catch((error) =>
      error instanceof TooLargeError ? this.#getInPages(key, error) : Promise.reject(error),
    );
  }

  async #getInPages(key: Uint8Array, tooLarge: Error): Promise<Item> {
    const readPage = (start: number, limit: number) =>
      this.send(elementsRequest(key, 0, [start, limit, 'all']), (response) =>
        readElements(response.copy()),
      );
    const first = await readPage(0, 0);
    if (first === undefined) throw tooLarge;
    const { encoding, version, ttlMs, count, bytes } = first;
    const expiryMs = ttlMs === undefined ? 0 : systemClock.nowMs() + ttlMs;
    const fields = { kind: 'put', encoding, version, expiryMs } as const;
    const limit = Math.ceil((PAGE_BYTES * count) / bytes);
    const pages: Uint8Array[] = [];
    for (let start = 0; start < count; start += limit) {
      const page = await readPage(start, limit);
      // A field that expires shifts the later ones, without a new version.
      if (page?.version !== version || page.count !== count)
        return { key, fields, value: new Uint8Array(0), isChanging: true };
      pages.push(page.packed);
    }
    return { key, fields, value: joinPacked(pages) };
  }

  async #get(key: Uint8Array): Promise<Item | undefined> {
    const read = new AnyTypeRead(key, FLAG_WITH_META | FLAG_WITH_EXPIRY);
    const accept = (response: ResponseReader) => read.accept(response) && readItem(key, response);
    for (;;) {
      const result = await this.send(read.request, accept);
      if (result !== false) return result;
    }
  }
}
