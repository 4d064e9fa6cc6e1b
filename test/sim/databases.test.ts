/**
 * Databases are alike and separate. Two tenants send the same random requests to two clusters with
 * more nodes than copies, with their databases swapped in the second. A request that behaves
 * differently outside database 0, or reaches another database, changes what a tenant sees.
 */

import { setTimeout } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { clearTarget } from '../../src/base/databases.js';
import { seededRandom } from '../../src/base/random.js';
import { Volume } from './fullNode.js';
// Loaded in advance, so that no request times out while the first call waits for it.
import '../../src/redis/calls/callRunner.js';
import { COMMANDS } from '../../src/protocol/commands.js';
import { fillRequest, leaseRequest, renewRequest } from '../../src/protocol/leaseRequests.js';
import type { Request } from '../../src/protocol/request.js';
import { putSiblingRequest } from '../../src/protocol/requestBuilders.js';
import type { ResponseReader } from '../../src/protocol/responseReader.js';
import { readScanPage } from '../../src/protocol/results.js';
import { statusName } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../src/redis/engine/commandTable.js';
import { hasValidArity } from '../../src/redis/engine/redisCommand.js';
import { callRequest } from '../support/calls.js';
import { argumentListsOf, fillCommand } from '../support/commandExamples.js';
import { replayLine, seed } from '../support/seed.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';
import { createStore } from './store.js';

type Command = Omit<Request, 'id'>;

const IDS = ['a', 'b', 'c', 'd'];
const HOUR_MS = 3600 * SECOND_MS;
/** Their replies are random, or depend on the time or the eviction policy. */
const VARYING = /rand|spop|ttl|expiretime|object/;
/** MEMORY USAGE counts the stored key, which has a prefix outside database 0. */
const CALLS = KEYSPACE_COMMANDS.filter(
  ({ name }) => !VARYING.test(name) && name !== 'memory|usage',
);

/** Each uses `key`. `version` is the last one that a response for the key had. */
const NATIVE: readonly ((key: string, version: bigint) => Command)[] = [
  (key) => ({ opcode: wire.OP_GET, key }),
  (key) => ({ opcode: wire.OP_SET, flags: wire.FLAG_WITH_META, key, value: '7' }),
  (key, version) => ({ opcode: wire.OP_SET, flags: wire.FLAG_VERSION, key, version, value: '8' }),
  (key) => ({ opcode: wire.OP_DELETE, key }),
  (key) => ({ opcode: wire.OP_TOUCH, flags: wire.FLAG_TTL, key, ttlMs: HOUR_MS }),
  (key) => ({ opcode: wire.OP_INCR, key }),
  (key) => leaseRequest(key, HOUR_MS),
  (key, version) => renewRequest(key, version, HOUR_MS),
  (key, version) => fillRequest({ id: 0, opcode: wire.OP_SET, key, value: '9' }, version),
  (key) => putSiblingRequest(key, 'sibling', ''),
];

function outcomeOf(response: ResponseReader): string {
  if (response.opcode === wire.OP_SCAN) return readScanPage(response).keys.sort().join();
  return `${statusName(response.status)} ${Buffer.from(response.body())}`;
}

class Run {
  /** Each request and its outcome. */
  readonly history: string[] = [];
  readonly #cluster = new ScriptedCluster(IDS);
  readonly #random = seededRandom(seed);
  readonly #databases: readonly number[];
  readonly #versions = new Map<string, bigint>();
  #live = IDS;

  /** `databases` is by tenant. */
  constructor(databases: readonly number[]) {
    this.#databases = databases;
  }

  #pick<T>(values: readonly T[]): T {
    return values[this.#random.below(values.length)] as T;
  }

  /** Real time passes too, because calls load their code. */
  async #send(id: string, tenant: number, label: string, command: Command): Promise<void> {
    const { world } = this.#cluster;
    let outcome: string | undefined;
    this.#cluster.node(id).send({ ...command, database: this.#databases[tenant] }, (response) => {
      outcome = outcomeOf(response);
      this.#versions.set(`${tenant} ${command.key}`, response.version() ?? 1n);
    });
    for (world.run(20); outcome === undefined; world.run(1)) await setTimeout(2);
    world.run(20);
    // The id of `XADD *` has the time, which runs on while the first run loads code.
    const timeless = outcome.replace(/\b\d{13}-/g, 'TIME-');
    this.history.push(`tenant ${tenant} on ${id}: ${label}: ${timeless}`);
  }

  #call(tenant: number, key: string, words: readonly string[]): Promise<void> {
    const request = { ...callRequest(0, [words]), key };
    return this.#send(this.#pick(this.#live), tenant, words.join(' '), request);
  }

  async #runCommand(tenant: number, command: (typeof CALLS)[number]): Promise<void> {
    const key = `{${this.#random.below(4)}}`;
    // No TTL may end during the run, and all keys of a call need one slot.
    const rename = (word: string): string =>
      /^(other|absent)$/.test(word) ? key + word : word === '99999' ? '99999999' : word;
    const lists = argumentListsOf(command.name, key)
      .map((words) => words.map(rename))
      .filter((words) => !/ex/.test(command.name) || !words.includes('1'))
      .filter((words) =>
        hasValidArity(
          command,
          words.map((word) => Buffer.from(word)),
        ),
      );
    await this.#call(tenant, key, ['del', key]);
    await this.#call(tenant, key, fillCommand(command.group, key, 3));
    if (this.#random.below(2) === 0) await this.#call(tenant, key, ['expire', key, '3600']);
    for (let n = 0; n < 3 && lists.length > 0; n++)
      await this.#call(tenant, key, this.#pick(lists));
  }

  #runNative(tenant: number): Promise<void> {
    const key = `native ${this.#random.below(3)}`;
    const command = this.#pick(NATIVE)(key, this.#versions.get(`${tenant} ${key}`) ?? 1n);
    const level = this.#pick([wire.LEVEL_ONE, wire.LEVEL_QUORUM]);
    const label = `${COMMANDS.find(({ opcode }) => opcode === command.opcode)?.name} ${key}`;
    return this.#send(this.#pick(this.#live), tenant, label, { ...command, level });
  }

  #clear(tenant: number): Promise<void> {
    const encoding = clearTarget(this.#databases[tenant] as number);
    return this.#send(this.#pick(this.#live), tenant, 'clear', { opcode: wire.OP_CLEAR, encoding });
  }

  async #listCopies(): Promise<void> {
    const scan = { opcode: wire.OP_SCAN, flags: wire.FLAG_LIMIT, limit: 1000 };
    for (const id of this.#live)
      for (const tenant of [0, 1]) await this.#send(id, tenant, 'scan', scan);
  }

  #setDown(down: string[]): void {
    this.#live = IDS.filter((id) => !down.includes(id));
    this.#cluster.setFailed(down);
    this.#cluster.world.run(8 * SECOND_MS);
  }

  /** Every command runs once. A node is down for the middle third, and misses a clear. */
  async run(): Promise<void> {
    const down = this.#pick(IDS);
    const third = Math.ceil(CALLS.length / 3);
    for (const [n, command] of CALLS.entries()) {
      if (n === third) {
        this.#cluster.world.host(down).crash(false);
        this.#setDown([down]);
      } else if (n === 2 * third) {
        await this.#clear(this.#random.below(2));
        this.#cluster.start(down);
        this.#setDown([]);
      }
      await this.#runCommand(this.#random.below(2), command);
      for (const tenant of [0, 1]) await this.#runNative(tenant);
      if (n % 10 === 0) await this.#listCopies();
      if (this.#random.below(40) === 0) await this.#clear(this.#random.below(2));
    }
    await this.#listCopies();
  }
}

it('two tenants see the same after their databases are swapped @nightly', async () => {
  const database = 1 + (seed % 15);
  const [first, second] = [new Run([0, database]), new Run([database, 0])];
  await first.run();
  await second.run();
  expect(second.history, replayLine('test/sim/databases.test.ts')).toEqual(first.history);
  const failed = first.history.filter((line) =>
    /UNAVAILABLE|NO_MASTER|TIMEOUT|UNKNOWN|BAD_REQUEST/.test(line),
  );
  expect(failed).toEqual([]);
});

it('a migration waits while a noeviction database of the new owner is full', () => {
  const cluster = new ScriptedCluster('a');
  const keys = Array.from({ length: 50 }, (_, n) => `session ${n}`);
  const value = 'v'.repeat(4000);
  const { world } = cluster;
  const run = (opcode: number, named: readonly string[]): void => {
    for (const key of named)
      cluster.call('a', { opcode, key, database: 1, ...(opcode === wire.OP_SET && { value }) });
  };
  run(wire.OP_SET, keys);
  cluster.admit('b');
  const quotas = [
    { database: 1, bytes: 64 * 1024, mode: 'noeviction' },
    { database: 2, bytes: 2 * 1024 * 1024, mode: 'evict' },
  ] as const;
  const host = world.host('b');
  cluster.start('b', { volume: new Volume(host, createStore(host, 2, quotas)) });
  cluster.accepted = ['commit'];
  world.run(20 * SECOND_MS);
  expect(cluster.topology.previous).toBeDefined();
  run(wire.OP_DELETE, keys.slice(2));
  world.run(20 * SECOND_MS);
  expect(cluster.topology.previous).toBeUndefined();
});
