/** Near caches: of keys that others write, of the client's own writes, and of keys that expire. */
import type { Client, ClientOptions } from '../../../../src/client/index.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { apiKeyOf } from '../cluster.js';
import { ANY_AGE, RegisterHistory } from '../oracles/register.js';
import { PROTOCOLS, TIMEOUT_MS, VERSIONED } from '../protocols.js';
import {
  type Context,
  checkRegisters,
  pick,
  ROUND_TTL_MS,
  readerOf,
  recordRead,
  recordWrite,
  setCall,
  uniqueValue,
  type Workload,
} from './workload.js';

/** The documented limit, from the time at which the key's first owner has applied a write. */
const MAX_STALE_MS = 2000;
/** Enough for a key to go unwritten for longer than that, which a missed report needs to show. */
const SHARED_KEYS = 16;
const [OWN_KEYS, EXPIRING_KEYS] = [4, 4];
const NAMES = {
  hits: 'near cache hits',
  reads: 'near cache reads',
  writes: 'writes behind a near cache',
  ownWrites: 'writes of a session',
  ownReads: 'reads of a session',
  expiringWrites: 'writes with a TTL',
  expiringReads: 'reads of keys with a TTL',
};

export class NearCaches implements Workload {
  readonly recovered = Object.values(NAMES);
  readonly #context: Context;
  readonly #reader: Client;
  readonly #session: Client;
  #histories: Record<string, RegisterHistory[]> = {};

  private constructor(context: Context, reader: Client, session: Client) {
    this.#context = context;
    this.#reader = reader;
    this.#session = session;
  }

  static async connect(context: Context): Promise<NearCaches> {
    const { nodes } = context.cluster;
    const login = { token: apiKeyOf('app'), timeoutMs: TIMEOUT_MS };
    const options: ClientOptions = { ...login, level: 'one', nearCache: { prefix: 'near/' } };
    const session = await nodes.client({ ...options, session: true });
    return new NearCaches(context, await nodes.client(options), session);
  }

  start(callers: Callers, round: number): void {
    const { random } = this.#context;
    const keys = (kind: string, length: number): RegisterHistory[] =>
      Array.from({ length }, (_, n) => new RegisterHistory(`near/${round}/${kind}/${n}`));
    const [shared, own] = [keys('shared', SHARED_KEYS), keys('own', OWN_KEYS)];
    const expiring = keys('expiring', EXPIRING_KEYS);
    this.#histories = { 'near cache': shared, 'read-your-writes': own, expiry: expiring };
    callers.add(() => this.#writeShared(pick(random, shared)));
    callers.add(async () => {
      for (let n = 0; n < 8; n++) await this.#readNear(pick(random, shared), MAX_STALE_MS);
      await this.#readNear(pick(random, expiring), Number.POSITIVE_INFINITY);
    });
    callers.add(() => this.#writeAndRead(pick(random, own)));
    callers.add(() => this.#writeExpiring(pick(random, expiring)));
    callers.add(() => this.#readExpiring(pick(random, expiring)));
  }

  /** Only an acknowledgement at `all` shows that the first owner has applied a write. */
  #writeShared(history: RegisterHistory): Promise<boolean> {
    const { random, protocols } = this.#context;
    const [via, value] = [pick(random, VERSIONED), uniqueValue()];
    const send = () =>
      protocols.call(via, setCall(history.key, value, ROUND_TTL_MS), { level: 'all' });
    return recordWrite(this.#context, NAMES.writes, history.beginWrite({ via, value }), send);
  }

  /** A miss is a read at `one`, and a hit is only as fresh as an owner that may have lost data. */
  #readNear(history: RegisterHistory, maxStaleMs: number): Promise<void> {
    const { cluster, progress, report } = this.#context;
    const hits = this.#reader.nearCache?.hits;
    const freshAsOf = (startMs: number): number => {
      if (this.#reader.nearCache?.hits === hits) return ANY_AGE;
      report.count(NAMES.hits);
      progress.record(startMs, NAMES.hits);
      return cluster.hasKeptWritesSince(startMs - maxStaleMs) ? startMs - maxStaleMs : ANY_AGE;
    };
    // A value from the Redis port is a buffer.
    const send = async () => (await this.#reader.get<string | Buffer>(history.key))?.toString();
    return recordRead(this.#context, NAMES.reads, history, 'a near cache', send, freshAsOf);
  }

  /** The second read can be a hit. */
  async #writeAndRead(history: RegisterHistory): Promise<void> {
    const [context, via, value] = [this.#context, 'a session', uniqueValue()];
    const write = history.beginWrite({ via, value });
    const set = () => this.#session.set(history.key, value, { ttl: ROUND_TTL_MS });
    if (!(await recordWrite(context, NAMES.ownWrites, write, set))) return;
    const get = () => this.#session.get<string>(history.key);
    const freshAsOf = (startMs: number): number =>
      context.cluster.hasKeptWritesSince(write.startMs) ? startMs : ANY_AGE;
    for (let n = 0; n < 2; n++)
      await recordRead(context, NAMES.ownReads, history, via, get, freshAsOf);
  }

  #writeExpiring(history: RegisterHistory): Promise<boolean> {
    const { random, protocols } = this.#context;
    const [via, value, ttlMs] = [pick(random, PROTOCOLS), uniqueValue(), 200 + random.below(1000)];
    const write = history.beginWrite({ via, value, ttlMs });
    const set = () => protocols.call(via, setCall(history.key, value, ttlMs));
    return recordWrite(this.#context, NAMES.expiringWrites, write, set);
  }

  /** Nothing is promised about the values that an expired one has replaced. */
  #readExpiring(history: RegisterHistory): Promise<void> {
    const via = pick(this.#context.random, PROTOCOLS);
    const get = readerOf(this.#context, via, history.key);
    return recordRead(this.#context, NAMES.expiringReads, history, via, get, () => ANY_AGE);
  }

  check(): void {
    for (const [kind, histories] of Object.entries(this.#histories))
      checkRegisters(this.#context, kind, histories);
  }
}
