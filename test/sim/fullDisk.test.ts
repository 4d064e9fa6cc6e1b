/** A full or failed disk on some nodes of a cluster of complete nodes. */
import { describe, expect, it } from 'vitest';
import { STRATEGIES } from '../../src/config/config.js';
import type { Request } from '../../src/protocol/request.js';
import { SessionToken } from '../../src/protocol/sessionToken.js';
import { STATUS } from '../../src/protocol/status.js';
import {
  LEVEL_ALL,
  LEVEL_QUORUM,
  OP_GET,
  OP_INCR,
  OP_SCAN,
  OP_SET,
} from '../../src/protocol/wire.js';
import { nightlyAfterFirst } from '../support/sets.js';
import { type CallResult, Cluster } from './cluster.js';
import { ScriptedCluster } from './scriptedCluster.js';
import { World } from './world.js';

const KEYS = Array.from({ length: 8 }, (_, n) => `key ${n}`);

class DiskCluster extends Cluster {
  /** While roles change, a client has to retry after UNAVAILABLE. */
  retries = 0;

  /** The nodes are named `0`, `1` and so on. */
  constructor(length: number, strategy: string, replicas = 3) {
    const world = new World(1);
    const hosts = Array.from({ length }, (_, n) => world.addHost(`${n}`));
    super(world, { replicas, strategy });
    for (const host of hosts) this.launch(host);
    this.settle();
  }

  settle(): void {
    expect(this.world.runUntil(this.isHealthy, 100)).toBe(true);
    this.world.run(5_000);
  }

  /** With `canSaveState`, only the data log is affected, as when space is merely low. */
  setDisk(index: number, status: number, canSaveState = status === STATUS.OK): void {
    this.node(`${index}`).store.rejectWrites(status);
    this.world.host(`${index}`).disk.isFull = !canSaveState;
  }

  request(index: number, request: Omit<Request, 'id'>, retries = this.retries): CallResult {
    const result = this.call(`${index}`, request);
    if (result.status !== STATUS.UNAVAILABLE || retries === 0) return result;
    this.world.run(50);
    return this.request(index, request, retries - 1);
  }

  /** Writes all keys through one node, and returns the distinct statuses. */
  write(index: number, value: string, level = 0): number[] {
    const results = KEYS.map((key) => this.request(index, { opcode: OP_SET, key, value, level }));
    this.world.run(100);
    return [...new Set(results.map(({ status }) => status))];
  }

  /** Reads all keys through one node, and returns the distinct values. */
  read(index: number, level = 0): string[] {
    return [
      ...new Set(KEYS.map((key) => this.request(index, { opcode: OP_GET, key, level }).value)),
    ];
  }
}

describe.each(nightlyAfterFirst(STRATEGIES))('%s', (strategy) => {
  // The first node is the controller, which has to hand over that role too.
  it.each([
    ['a full disk', 3, STATUS.DISK_FULL, false],
    ['a failed data log', 4, STATUS.DISK_FAILED, true],
  ])('serves all keys through all nodes despite %s on one of %i', (_, size, status, canSave) => {
    const cluster = new DiskCluster(size, strategy);
    const indexes = [...cluster.all.keys()];
    const increment = (index: number): number[] =>
      KEYS.map((key) => cluster.request(index, { opcode: OP_INCR, key: `${key} n` }).status);
    expect(cluster.write(0, 'before')).toEqual([STATUS.OK]);
    cluster.setDisk(0, status, canSave);
    cluster.world.run(8_000);
    for (const index of indexes) {
      for (const level of [0, LEVEL_QUORUM]) {
        const value = `${index} ${level}`;
        expect(cluster.write(index, value, level)).toEqual([STATUS.OK]);
        for (const reader of indexes) expect(cluster.read(reader, level)).toEqual([value]);
      }
      expect(increment(index)).toEqual(KEYS.map(() => STATUS.OK));
    }
    expect(cluster.request(0, { opcode: OP_SCAN }).status).toBe(STATUS.UNAVAILABLE);

    // The node has missed writes, and may not know yet that it is demoted.
    cluster.setDisk(0, STATUS.OK);
    cluster.retries = 20;
    expect(cluster.write(0, 'after')).toEqual([STATUS.OK]);
    expect(increment(0)).toEqual(KEYS.map(() => STATUS.OK));
    cluster.settle();
    for (const index of indexes) expect(cluster.read(index)).toEqual(['after']);
    for (const key of KEYS) {
      const { value } = cluster.request(0, { opcode: OP_GET, key: `${key} n` });
      expect(value).toBe(String(size + 1));
    }
    expect(cluster.request(0, { opcode: OP_SCAN }).status).toBe(STATUS.OK);
  });

  it('names the cause, and serves reads, if no other owner can take over', () => {
    const cluster = new DiskCluster(2, strategy, 1);
    cluster.write(0, 'before');
    cluster.setDisk(1, STATUS.DISK_FULL, true);
    cluster.world.run(5_000);
    for (const index of [0, 1]) {
      expect(cluster.write(index, 'before').sort()).toEqual([STATUS.OK, STATUS.DISK_FULL]);
      expect(cluster.read(index)).toEqual(['before']);
    }
    expect(cluster.request(1, { opcode: OP_SCAN }).status).toBe(STATUS.OK);
  });
});

it('forwards the first write after the disk is full, and rejects level all unapplied', () => {
  const cluster = new ScriptedCluster('abc');
  cluster.node('a').store.rejectWrites(STATUS.DISK_FULL);
  expect(cluster.call('a', { opcode: OP_SET, key: 'k', value: '1' }).status).toBe(STATUS.OK);
  cluster.world.run(2_000);
  const all = { opcode: OP_SET, key: 'k', value: '2', level: LEVEL_ALL };
  for (const id of ['a', 'b']) expect(cluster.call(id, all).status).toBe(STATUS.UNAVAILABLE);
  expect(cluster.call('a', { opcode: OP_GET, key: 'k' }).value).toBe('1');

  const token = new SessionToken();
  expect(cluster.call('a', { opcode: OP_SET, key: 'k', value: '3' }, token).status).toBe(STATUS.OK);
  expect(cluster.call('a', { opcode: OP_GET, key: 'k' }, token).value).toBe('3');
});
