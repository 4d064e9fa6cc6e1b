/** Runs a `SkewedLoad` through the client library. A request that fails rejects its step. */
import type { ConsistencyLevel } from '../../../src/base/consistencyLevel.js';
import type { Client } from '../../../src/client/index.js';
import type { SkewedLoad } from '../../support/skewedLoad.js';
import { WAIT_TIMEOUT_MS } from './nodes.js';

const BATCH_KEYS = 200;
/** A read at a higher level would hide that the key's first owner has lost it. */
const ONE_COPY = { level: 'one', timeoutMs: WAIT_TIMEOUT_MS } as const;

export class SkewedClient {
  readonly #load: SkewedLoad;
  readonly #client: Client;

  constructor(load: SkewedLoad, client: Client) {
    this.#load = load;
    this.#client = client;
  }

  /** Reads keys, and stores those that miss. Resolves to the number of writes. */
  async cacheAside(reads: number, level: ConsistencyLevel = 'one'): Promise<number> {
    const { keys, fillsFor } = this.#load.read(reads);
    const fills = fillsFor(await this.#client.getMany<string>(keys, { level }));
    return this.#client.setMany(fills, { level: 'quorum' }).catch((error) => {
      for (const [key] of fills) this.#load.onUnknownOutcome(key);
      throw error;
    });
  }

  /** Updates some rows, and deletes their keys. */
  async update(level: ConsistencyLevel): Promise<void> {
    const { keys, onDeleted } = this.#load.update();
    await this.#client.delMany(keys, { level });
    onDeleted();
  }

  /** Resolves to the hit ratio in percent. */
  async measure(): Promise<number> {
    const { keys, hitsOf } = this.#load.measurement();
    const values: (string | undefined)[] = [];
    for (let at = 0; at < keys.length; at += BATCH_KEYS)
      values.push(
        ...(await this.#client.getMany<string>(keys.slice(at, at + BATCH_KEYS), ONE_COPY)),
      );
    return hitsOf(values);
  }
}
