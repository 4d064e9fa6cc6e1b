/** Every copy of an item has the same absolute expiry, whatever the delays and the clocks. */
import { expect, it } from 'vitest';
import {
  FLAG_EXPIRY,
  FLAG_VERSION,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  LEVEL_ALL,
  LEVEL_ONE,
  LEVEL_QUORUM,
  OP_GET,
  OP_MERGE,
  OP_SET,
} from '../../src/protocol/wire.js';
import { PEER } from '../../src/security/principal.js';
import { ScriptedCluster, SECOND_MS } from './scriptedCluster.js';

const key = 'key';

/** Three nodes whose clocks differ within the skew limit, after their first repairs. */
function skewedCluster() {
  const cluster = new ScriptedCluster('abc');
  const { world, nodes } = cluster;
  world.host('b').skewMs = 200;
  world.host('c').skewMs = -150;
  world.run(10 * SECOND_MS);
  const nowMs = Math.floor(world.host('a').clock.nowMs());
  const item = { key, value: 'v', expiryMs: nowMs + 3600 * SECOND_MS };
  const write = (): void =>
    nodes.get('a')?.send({ ...item, opcode: OP_SET, flags: FLAG_EXPIRY }, () => {});
  /** A write from a peer is not replicated further, so only `a` has it. */
  const writeOnlyToA = (): void => {
    const record = { flags: FLAG_EXPIRY | FLAG_VERSION, version: BigInt(nowMs) << 22n };
    cluster.node('a').send({ ...item, ...record, opcode: OP_MERGE }, () => {}, PEER);
    world.run(SECOND_MS);
    expect(cluster.nodesWith(key)).toEqual(['a']);
  };
  const expectSameExpiry = (): void => {
    world.run(10 * SECOND_MS);
    const gainsMs: Record<string, number> = {};
    for (const [id, node] of nodes) {
      node.send({ opcode: OP_GET, flags: FLAG_WITH_META, key }, (response) => {
        const expiryMs =
          Math.floor(world.host(id).clock.nowMs()) + (response.ttlMs() ?? Number.NaN);
        gainsMs[id] = expiryMs - item.expiryMs;
      });
    }
    world.run(SECOND_MS);
    expect(gainsMs).toEqual({ a: 0, b: 0, c: 0 });
  };
  return { cluster, write, writeOnlyToA, expectSameExpiry };
}

it('replication keeps the expiry, also of a write that waited for a node', () => {
  const { cluster, write, expectSameExpiry } = skewedCluster();
  cluster.world.host('c').crash(false);
  write();
  cluster.world.run(20 * SECOND_MS);
  cluster.start('c');
  expectSameExpiry();
});

it('read repair keeps the expiry', () => {
  const { cluster, writeOnlyToA, expectSameExpiry } = skewedCluster();
  writeOnlyToA();
  cluster.send('b', OP_GET, key, LEVEL_ALL);
  expectSameExpiry();
});

it('a read at `quorum` returns the expiry for a backup', () => {
  const { cluster, writeOnlyToA } = skewedCluster();
  writeOnlyToA();
  const request = { opcode: OP_GET, flags: FLAG_WITH_META | FLAG_WITH_EXPIRY, key };
  const expiriesMs: number[] = [];
  for (const [id, level] of [
    ['a', LEVEL_ONE],
    ['b', LEVEL_ALL],
    ['c', LEVEL_QUORUM],
  ] as const) {
    cluster.nodes.get(id)?.send({ ...request, level }, (got) => expiriesMs.push(got.expiryMs()));
    cluster.world.run(SECOND_MS);
  }
  const [expiryMs] = expiriesMs;
  expect(expiryMs).toBeGreaterThan(0);
  expect(expiriesMs).toEqual([expiryMs, expiryMs, expiryMs]);
});

it('anti-entropy keeps the expiry', () => {
  const { cluster, writeOnlyToA, expectSameExpiry } = skewedCluster();
  writeOnlyToA();
  for (const id of ['b', 'c']) cluster.start(id);
  expectSameExpiry();
});
