/** Reads items at level `quorum`. Unlike `Client`, it leaves their values encoded. */
import { systemClock } from '../../base/clock.js';
import { systemRandom } from '../../base/random.js';
import { systemTimers } from '../../base/timers.js';
import { parseAddress } from '../../client/address.js';
import { nodeSockets } from '../../client/nodeSocket.js';
import { levelNumber, resolveOptions } from '../../client/options.js';
import { Router } from '../../client/routing/router.js';
import { type ReadResult, SingleCall } from '../../client/singleCall.js';
import type { Topology } from '../../cluster/topology/topology.js';
import type { RecordFields } from '../../persistence/format/record.js';
import { copyBytes } from '../../protocol/bytes.js';
import type { ConsistencyLevel } from '../../protocol/consistencyLevel.js';
import { errorOfStatus, WrongTypeError } from '../../protocol/errors.js';
import type { Request } from '../../protocol/request.js';
import { getRequest, pingRequest } from '../../protocol/requestBuilders.js';
import type { ResponseReader } from '../../protocol/responseReader.js';
import { readOk } from '../../protocol/results.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_WITH_EXPIRY, FLAG_WITH_META, TYPE_SIBLINGS } from '../../protocol/wire.js';
import type { ConnectionOptions } from '../connectionFlags.js';
import { withScheme } from '../nodeAddress.js';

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

export class QuorumReader {
  readonly #router: Router;
  readonly #timeoutMs: number;

  constructor({ url, token, tls, timeoutMs }: ConnectionOptions) {
    const address = parseAddress(withScheme(url));
    const options = { token, timeoutMs, connectTimeoutMs: timeoutMs, name: 'orlop-cli' };
    this.#timeoutMs = timeoutMs;
    this.#router = new Router([address.url], resolveOptions(options, address.token), {
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      openSocket: nodeSockets(tls),
    });
  }

  /** Resolves to undefined for a standalone node. */
  async topology(): Promise<Topology | undefined> {
    // The router holds calls until it has the topology.
    await this.#call(pingRequest(undefined), readOk, 'one');
    return this.#router.topology;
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

  close(): Promise<void> {
    return this.#router.close(1);
  }

  /** A read names the item type that it expects, and most items are plain values. */
  #get(key: Uint8Array): Promise<Item | undefined> {
    return this.#getAs(key, 0).catch((error: unknown) => {
      if (error instanceof WrongTypeError) return this.#getAs(key, TYPE_SIBLINGS);
      throw error;
    });
  }

  #getAs(key: Uint8Array, encoding: number): Promise<Item | undefined> {
    const read: ReadResult<Item | undefined> = (response) => readItem(key, response);
    const flags = FLAG_WITH_META | FLAG_WITH_EXPIRY;
    return this.#call({ ...getRequest(key, true, undefined), flags, encoding }, read, 'quorum');
  }

  #call<T>(request: Request, read: ReadResult<T>, level: ConsistencyLevel): Promise<T> {
    const timeoutMs = this.#timeoutMs;
    const policy = { level: levelNumber(level), idempotent: true };
    const nowMs = systemClock.monotonicMs();
    const deadlineMs = nowMs + timeoutMs;
    return new Promise((resolve, reject) => {
      const call = new SingleCall(request, read, deadlineMs, timeoutMs, policy, resolve, reject);
      this.#router.submit(call, nowMs);
    });
  }
}
