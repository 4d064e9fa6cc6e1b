/**
 * Measures the memory cost of an item beyond its key and value. For each value size, a new server
 * is filled with N items and then N more, recording its resident set and its self-reported usage at
 * each step. Orlop has fixed memory, so it is then overfilled with new keys until all of its memory
 * has been evicted and reused many times.
 *
 * Orlop runs with the same flags for every size, and N is small enough that nothing is evicted
 * before the last step.
 */
import { connect } from '../../src/client/index.js';
import { type Binary, findPeers, ORLOP } from '../lib/binaries.js';
import { Engine } from '../lib/driver/engine.js';
import { memcached } from '../lib/driver/memcached.js';
import type { System } from '../lib/driver/messages.js';
import { orlop } from '../lib/driver/orlop.js';
import type { Protocol } from '../lib/driver/protocol.js';
import { resp } from '../lib/driver/resp.js';
import { Server } from '../lib/servers.js';
import { KEY_BYTES } from '../lib/workload.js';
import { NumberedSets, SETS, type SetShape } from './numberedSets.js';
import { itemsPerFill, type Overhead, overheadOf, type Reading, type Readings } from './perItem.js';
import { isRehashing, readingOf } from './readings.js';
import type { MemorySettings } from './settings.js';

const PROTOCOLS: Readonly<Record<System, Protocol>> = { orlop, redis: resp, memcached };
const VALUE_BYTES = [8, 32, 100, 200, 1000] as const;

const CONNECTIONS = 4;
/** Requests in flight per connection. */
const DEPTH = 512;
/** 2N items fill at most `fillShare` of Orlop's memory, assuming `overheadBytes` per item. */
const LIMITS = { fillShare: 0.87, overheadBytes: 40, itemsMax: 2_000_000, step: SETS } as const;
/**
 * The cache counts as full after this many times its capacity in new keys. The table keeps growing
 * for several rounds after the first.
 */
const FULL_ROUNDS = 10;
/** GETs of absent keys warm up the JIT before the first reading. */
const WARM_KEYS = 500;
const WARM_ROUNDS = 100;

export interface OverheadResult extends SetShape {
  readonly system: Binary['id'];
  /** Name and version: `Valkey 9.1.0`. */
  readonly server: string;
  /** The item count at the second reading: 2N. */
  readonly items: number;
  /** The item count of the full cache, or null for servers without a memory limit. */
  readonly itemsFull: number | null;
  readonly overhead: Overhead;
}

export async function benchOverhead(settings: MemorySettings): Promise<OverheadResult[]> {
  const results: OverheadResult[] = [];
  for (const binary of [ORLOP, ...(await findPeers(settings.peers, settings.print))]) {
    settings.print(`${binary.name}: values of ${VALUE_BYTES.join(', ')} B, with and without a TTL`);
    for (const valueBytes of VALUE_BYTES) {
      for (const hasTtl of [true, false]) {
        results.push(await measure(binary, { valueBytes, hasTtl }, settings));
      }
    }
  }
  return results;
}

async function measure(
  { id, name, system, path }: Binary,
  shape: SetShape,
  { memoryMb }: MemorySettings,
): Promise<OverheadResult> {
  const server = await Server.start(system, {
    path,
    threads: 1,
    ...(system === 'orlop' && { memoryMb }),
  });
  try {
    const payloadBytes = KEY_BYTES + shape.valueBytes;
    const budgetBytes = memoryMb * 2 ** 20;
    const filler = await Filler.open(server, shape);
    const readings = await fillUp(filler, payloadBytes, budgetBytes);
    filler.close();
    return {
      system: id,
      server: name,
      ...shape,
      items: readings.whole.items,
      itemsFull: readings.full?.items ?? null,
      overhead: overheadOf(readings, payloadBytes, budgetBytes),
    };
  } finally {
    await server.stop();
  }
}

async function fillUp(
  filler: Filler,
  payloadBytes: number,
  budgetBytes: number,
): Promise<Readings> {
  const items = itemsPerFill(payloadBytes, budgetBytes, LIMITS);
  const empty = await filler.reading(0);
  await filler.store(items);
  const half = await filler.reading(items);
  await filler.store(items);
  const whole = await filler.reading(2 * items);
  if (filler.system !== 'orlop') return { empty, half, whole };
  const fitting = budgetBytes / (payloadBytes + LIMITS.overheadBytes);
  await filler.store(fitting * FULL_ROUNDS - 2 * items);
  return { empty, half, whole, full: await filler.reading() };
}

/** Inserts items under consecutive new keys. */
class Filler {
  readonly system: System;
  readonly #server: Server;
  readonly #engine: Engine;
  readonly #sets: NumberedSets;
  #next = 0;

  private constructor(server: Server, engine: Engine, shape: SetShape) {
    this.system = server.system;
    this.#server = server;
    this.#engine = engine;
    this.#sets = new NumberedSets(server.system, shape);
  }

  static async open(server: Server, shape: SetShape): Promise<Filler> {
    const { system, port, pid } = server;
    if (system === 'orlop') await warm(port);
    const engine = await Engine.open(PROTOCOLS[system], port, pid, CONNECTIONS);
    return new Filler(server, engine, shape);
  }

  /** Inserts at least `items` more items. */
  async store(items: number): Promise<void> {
    const end = this.#next + items;
    while (this.#next < end) {
      this.#sets.renumber(this.#next);
      const stored = await this.#engine.pass(this.#sets.pool, DEPTH);
      if (stored !== SETS) throw new Error(`${stored} of ${SETS} items were stored`);
      this.#next += SETS;
    }
    // An unfinished rehash would count both tables. Overwriting the last keys advances it.
    while (await isRehashing(this.#server)) await this.#engine.pass(this.#sets.pool, DEPTH);
  }

  /** Takes a reading. Throws if the server does not hold exactly `items` items. */
  async reading(items?: number): Promise<Reading> {
    const reading = await readingOf(this.#server);
    if (items !== undefined && reading.items !== items) {
      throw new Error(`${this.system} has ${reading.items} items instead of ${items}`);
    }
    return reading;
  }

  close(): void {
    this.#engine.close();
  }
}

/** Warms up the node's JIT with GETs of absent keys. */
async function warm(port: number): Promise<void> {
  const client = connect(`ws://127.0.0.1:${port}`);
  const keys = Array.from({ length: WARM_KEYS }, (_, index) => `no such key ${index}`);
  for (let round = 0; round < WARM_ROUNDS; round++) {
    await Promise.all(keys.map((key) => client.get(key)));
  }
  await client.close();
}
