/** Full nodes: every owner keeps the keys that are read at any of them. */

import { describe, expect, it } from 'vitest';
import { zipfRanks } from '../../bench/lib/zipf.js';
import { seededRandom } from '../../src/base/random.js';
import { POLICIES, type Policy } from '../../src/config/config.js';
import { type Request, requestFrame } from '../../src/protocol/request.js';
import { STATUS } from '../../src/protocol/status.js';
import * as wire from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { callRequest } from '../support/calls.js';
import { Volume } from './fullNode.js';
import type { Host } from './host.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';
import { createSmallStore } from './store.js';

type Command = Omit<Request, 'id'>;

const KEYS = 20_000;
const VALUE = 'v'.repeat(500);
const SETTLE_MS = 6 * SECOND_MS;
/** Longer than replication and notices take. */
const ROUND_MS = 30;

const get = (key: string): Command => ({ opcode: wire.OP_GET, key });
const set = (key: string, value = VALUE): Command => ({ opcode: wire.OP_SET, key, value });

function zipfKeys(seed: number): (count: number) => string[] {
  const nextRank = zipfRanks(KEYS, 0.99, seededRandom(seed));
  return (count) => Array.from({ length: count }, () => `key ${nextRank()}`);
}

/** Returns a volume with room for about 2,500 values. */
function smallVolume(host: Host, policy: Policy): Volume {
  return new Volume(host, createSmallStore(host, policy));
}

class FullCluster extends ScriptedCluster {
  readonly #policy: Policy;
  #coldKeys = 0;

  constructor(policy: Policy, strategy: Strategy, ids = 'abc') {
    super(ids, {
      flags: { strategy },
      nodeOptions: (host) => ({ volume: smallVolume(host, policy) }),
    });
    this.#policy = policy;
  }

  restartEmpty(id: string): void {
    this.start(id, { volume: smallVolume(this.world.host(id), this.#policy) });
    this.world.run(SETTLE_MS);
  }

  /** The node at which clients read a key. */
  readerOf(key: string): string {
    return this.node('a').view.candidatesFor('read', Buffer.from(key))[0]?.id ?? '';
  }

  /** Reads each key at one owner, and stores those that miss. */
  cacheAside(keys: readonly string[]): void {
    for (const [id, node] of this.nodes) {
      const own = keys.filter((key) => this.readerOf(key) === id);
      if (own.length === 0) continue;
      node.sendFrame(own.map(get), ({ status }, n) => {
        if (status === STATUS.NOT_FOUND) node.send(set(own[n] as string), () => {});
      });
    }
    this.world.run(ROUND_MS);
  }

  /** Writes unread keys, twice as many as a node holds, and runs `read` in between. */
  flood(read: () => void): void {
    for (let round = 0; round < 50 * this.nodes.size; round++) {
      read();
      const writes = Array.from({ length: 35 }, () => set(`cold ${this.#coldKeys++}`));
      this.callAll('a', writes);
      this.world.run(ROUND_MS);
    }
  }

  /** The percentage of reads that would hit, if each went to the node that `nodeOf` chooses. */
  hits(nodeOf: (key: string) => string): number {
    const keys = zipfKeys(1)(2000);
    const found = keys.filter((key) => this.node(nodeOf(key)).peek(key).status === STATUS.OK);
    return (100 * found.length) / keys.length;
  }

  get lowestHits(): number {
    return Math.min(...[...this.nodes.keys()].map((id) => this.hits(() => id)));
  }

  /** Runs a request on one node's store, unknown to the others. */
  runAlone(id: string, request: Command): void {
    this.node(id).thread.pipeline.callLocal(requestFrame({ ...request, id: 0 }), () => {});
    this.world.run(1);
  }

  /** Leaves a node as if it had evicted the key, along with every other key so far. */
  evict(id: string, key: string): void {
    const { store } = this.node(id);
    const { version } = this.node(id).peek(key);
    this.runAlone(id, { opcode: wire.OP_PURGE, flags: wire.FLAG_VERSION, key, version });
    store.restoreVersions(version, store.clearVersions, version);
  }
}

it.each([
  ...POLICIES.map((policy) => [policy, 'multi-master'] as const),
  ['s3fifo', 'primary-replica'],
  ['lru', 'chain'],
] as const)(
  '%s, %s: any owner can take over the reads, also after restarts',
  (policy, strategy) => {
    const cluster = new FullCluster(policy, strategy);
    const nextKeys = zipfKeys(2);
    for (let round = 0; round < 150; round++) cluster.cacheAside(nextKeys(100));
    const steady = cluster.hits((key) => cluster.readerOf(key));
    const lowest = cluster.lowestHits;
    for (const id of 'abc') cluster.restartEmpty(id);
    // The restarted nodes must also keep what they have received, once they evict again.
    const afterRestarts = Array.from({ length: 5 }, () => {
      const { lowestHits } = cluster;
      for (let round = 0; round < 8; round++) cluster.cacheAside(nextKeys(100));
      return lowestHits;
    });
    expect(cluster.node('a').store.stats().items).toBeLessThan(KEYS / 5);
    expect(steady).toBeGreaterThan(60);
    expect(lowest).toBeGreaterThan(steady - 2);
    // FIFO knows of no reads, so it cannot tell a restarted node which keys to prefer.
    if (policy === 'fifo') return;
    // LRU does not rank the keys that it is refilled with, so it may evict a hot one once.
    expect(Math.min(...afterRestarts)).toBeGreaterThan(steady - (policy === 'lru' ? 4 : 2));
    expect(afterRestarts.at(-1)).toBeGreaterThan(steady - 2);
  },
);

it('keeps every copy of values and collections in use, with more nodes than copies', async () => {
  const cluster = new FullCluster('s3fifo', 'multi-master', 'abcd');
  const values = Array.from({ length: 20 }, (_, n) => `${'long '.repeat(n * n)}${n}`);
  const fields = Array.from({ length: 400 }, (_, n) => [`field ${n}`, 'value']).flat();
  const reader = cluster.readerOf('{h}');
  // Calls load their code in real time.
  await new Promise<void>((done) => cluster.node(reader).thread.pipeline.calls.whenLoaded(done));
  cluster.call(reader, callRequest(0, [['HSET', '{h}small', 'a', 'b']]));
  cluster.call(reader, callRequest(0, [['HSET', '{h}large', ...fields]]));
  cluster.call(reader, set('unread'));
  cluster.flood(() => {
    cluster.cacheAside(values);
    for (const key of ['{h}small', '{h}large'])
      cluster.call(reader, callRequest(0, [['HGET', key, 'field 7']]));
  });
  expect(cluster.nodesWith('unread')).toEqual([]);
  for (const key of [...values, '{h}small', '{h}large'])
    expect(cluster.nodesWith(key)).toEqual(cluster.ownersOf(key).sort());
});

it('a node that owns a key again does not serve its old copy if the new one was evicted', () => {
  const cluster = new FullCluster('s3fifo', 'multi-master', 'abcd');
  const key = cluster.keyWithOwners('a', 'b', 'd');
  // As left behind by the join of d.
  const flags = wire.FLAG_VERSION;
  cluster.runAlone('c', { opcode: wire.OP_MERGE, flags, key, value: 'old', version: 1n });
  cluster.call('a', set(key, 'new'));
  cluster.world.run(SECOND_MS);
  for (const id of 'abd') cluster.evict(id, key);
  expect(cluster.nodesWith(key)).toEqual(['c']);
  cluster.changeTopology({ kind: 'setWeight', id: 'd', weight: 0 });
  cluster.accepted = ['commit'];
  cluster.world.run(SETTLE_MS);
  expect(cluster.node('c').view.holds(Buffer.from(key))).toBe(true);
  expect(cluster.nodesWith(key)).toEqual([]);
});

describe.each(['multi-master', 'primary-replica'] as const)('%s: an evicted key', (strategy) => {
  /** Nodes b and c have evicted the key, which clients read at a. */
  function setUp(): { cluster: FullCluster; key: string } {
    const cluster = new FullCluster('s3fifo', strategy);
    const key = cluster.keyWithOwners('a', 'b', 'c');
    cluster.call('a', set(key, 'value'));
    cluster.world.run(SECOND_MS);
    for (const id of 'bc') cluster.evict(id, key);
    expect(cluster.nodesWith(key)).toEqual(['a']);
    return { cluster, key };
  }

  it('is found through any owner, and is then copied back', () => {
    const { cluster, key } = setUp();
    expect(cluster.call('b', get(key))).toEqual({ status: STATUS.OK, value: 'value' });
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a', 'b', 'c']);
  });

  it('is found by an inspection, which is no use of it', () => {
    const { cluster, key } = setUp();
    expect(cluster.call('b', { ...get(key), flags: wire.FLAG_INSPECT }).status).toBe(STATUS.OK);
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a']);
  });

  it('is read in order with the writes of its session', () => {
    const { cluster, key } = setUp();
    const remove = { opcode: wire.OP_DELETE, key };
    const results = cluster.callAll('b', [get(key), set(key, 'new'), get(key), remove, get(key)]);
    expect([results[0]?.value, results[2]?.value]).toEqual(['value', 'new']);
    expect(results[4]?.status).toBe(STATUS.NOT_FOUND);
  });

  it('is a miss, and no error, while the first owner does not respond', () => {
    const { cluster, key } = setUp();
    cluster.cut('a', ['b']);
    expect(cluster.call('b', get(key)).status).toBe(STATUS.NOT_FOUND);
  });

  it.each([
    ['tombstone', wire.OP_MERGE, wire.FLAG_TOMBSTONE],
    ['clear', wire.OP_CLEAR, 0],
  ])('is not copied past a %s', (_, opcode, flag) => {
    const { cluster, key } = setUp();
    const version = cluster.node('a').peek(key).version + 1n;
    const flags = wire.FLAG_VERSION | flag;
    cluster.runAlone('b', { opcode, flags, version, ...(opcode === wire.OP_MERGE && { key }) });
    cluster.call('a', get(key));
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a', 'c']);
  });

  it('is copied back by a sample of its reads if the notice was lost', () => {
    const { cluster, key } = setUp();
    // After three hits, S3-FIFO's count no longer changes, so only the sample reports more.
    cluster.callAll('a', Array(3).fill(get(key)));
    cluster.world.run(SECOND_MS);
    cluster.evict('b', key);
    cluster.callAll('a', Array(100).fill(get(key)));
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a', 'c']);
    cluster.callAll('a', Array(200).fill(get(key)));
    cluster.world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a', 'b', 'c']);
  });
});
