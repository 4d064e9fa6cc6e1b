/**
 * Two clients cache the rows of a database with `getOrSet`. A writer updates a row, and then
 * deletes its tag or its key over any protocol. From then on, no call may return the old row.
 */
import { setTimeout as wait } from 'node:timers/promises';
import type { Client } from '../../../../src/client/index.js';
import { TAG_KEY_PREFIX } from '../../../../src/protocol/taggedEntry.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { apiKeyOf } from '../cluster.js';
import { RegisterHistory, type Write } from '../oracles/register.js';
import { PROTOCOLS, TIMEOUT_MS } from '../protocols.js';
import {
  attempt,
  type Context,
  checkRegisters,
  pick,
  recordRead,
  uniqueValue,
  type Workload,
} from './workload.js';

const ROWS = 6;
const NAMES = { reads: 'calls of getOrSet', hits: 'hits of getOrSet', updates: 'invalidations' };

interface Row {
  readonly history: RegisterHistory;
  readonly tag: string | undefined;
  /** The update counts as acknowledged when its invalidation is. */
  update: Write;
}

export class CacheAside implements Workload {
  readonly recovered = Object.values(NAMES);
  readonly #context: Context;
  readonly #clients: readonly Client[];
  readonly #rows = Array.from({ length: ROWS }, (_, n): Row => {
    const history = new RegisterHistory(`row/${n}`);
    const update = history.beginWrite({ via: 'the database', value: uniqueValue() });
    return { history, tag: n % 3 === 0 ? undefined : `row-${n}`, update };
  });

  private constructor(context: Context, clients: readonly Client[]) {
    this.#context = context;
    this.#clients = clients;
  }

  static async connect(context: Context): Promise<CacheAside> {
    const options = { token: apiKeyOf('app'), timeoutMs: TIMEOUT_MS };
    const clients = [
      await context.protocols.library(),
      await context.cluster.nodes.client(options),
    ];
    return new CacheAside(context, clients);
  }

  start(callers: Callers): void {
    const { random } = this.#context;
    callers.add(() => this.#update(pick(random, this.#rows)));
    for (const client of this.#clients)
      callers.add(() => this.#read(client, pick(random, this.#rows)));
  }

  /** An invalidation that has failed is repeated before the next update. */
  async #update(row: Row): Promise<void> {
    const { random, protocols } = this.#context;
    const { history, tag } = row;
    const via = pick(random, PROTOCOLS);
    if (row.update.outcome === 'ok') row.update = history.beginWrite({ via, value: uniqueValue() });
    const key = tag === undefined ? history.key : TAG_KEY_PREFIX + tag;
    const send = () => protocols.call(via, { kind: 'delete', key });
    const { outcome } = await attempt(this.#context, NAMES.updates, send);
    if (outcome === 'ok') Object.assign(row.update, { outcome, endMs: performance.now() });
  }

  #read(client: Client, row: Row): Promise<void> {
    const { progress, report, random } = this.#context;
    const options = { ttl: '10m', leaseTime: '2s', ...(row.tag && { tags: [row.tag] }) };
    const send = async (): Promise<string | undefined> => {
      const startMs = performance.now();
      let isHit = true;
      // A slow query, so that an update can overtake it.
      const load = (): Promise<string | undefined> => {
        isHit = false;
        return wait(random.below(200), row.update.value);
      };
      const value = await client.getOrSet(row.history.key, load, options);
      if (isHit) progress.record(startMs, NAMES.hits);
      if (isHit) report.count(NAMES.hits);
      return value;
    };
    return recordRead(this.#context, NAMES.reads, row.history, 'getOrSet', send);
  }

  check(): void {
    checkRegisters(
      this.#context,
      'invalidation',
      this.#rows.map(({ history }) => history),
    );
  }
}
