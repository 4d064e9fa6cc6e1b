/** What a node that is full remembers, after a start, of keys that it does not have. */
import { expect, test } from 'vitest';
import { MIB, type Rig } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { type RecoveredRig, type RecoverOptions, recoverRig } from '../support/recovering.js';

const VALUES = 12_000;

/** What a peer is told of a key that is not there. */
function saidOf(rig: Rig, key: string): { grave: bigint | undefined; forgotten: bigint } {
  const response = rig.one({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META });
  return { grave: response.version, forgotten: response.cursor ?? 0n };
}

/** Deletes so many keys among peers, and then writes more than the memory holds. */
async function restarted(
  deleted: number,
  options: Partial<RecoverOptions> = {},
): Promise<RecoveredRig & { log: LogRig }> {
  const log = new LogRig({ memoryBytes: 8 * MIB, fileBytes: MIB, fsync: 'never' });
  const { rig, writer, folder } = log;
  rig.arena.publish(true, 'peers');
  const peers = rig.arena.openFeed(0, 'peers');
  const round = (): void => {
    writer.round();
    peers.skip();
    rig.nowMs += 20;
  };
  for (let n = 0; n < deleted; n++) {
    rig.delete(`gone ${n}`);
    if (n % 100 === 0) round();
  }
  for (let n = 0; n < VALUES; n++) {
    rig.set(`key ${n}`, 'x'.repeat(1000));
    if (n % 100 === 0) round();
  }
  round();
  const how = { folder, memoryBytes: 8 * MIB, nowMs: rig.nowMs, ...options };
  return { ...(await recoverRig(how)), log };
}

test('a delete is remembered though values that are newer have no room', async () => {
  const { rig, recovered, log } = await restarted(100);
  expect(recovered.sinceMs).toBeGreaterThan(0);
  const { grave } = saidOf(log.rig, 'gone 7');
  expect(grave).toBeGreaterThan(0n);
  expect(saidOf(rig, 'gone 7').grave).toBe(grave);
  expect(rig.get(`key ${VALUES - 1}`)).toHaveLength(1000);
});

test('what had no room counts as evicted, and nothing that is newer', async () => {
  for (const deleted of [0, 30_000]) {
    const { rig, recovered } = await restarted(deleted);
    const { grave, forgotten } = saidOf(rig, 'gone 7');
    expect([grave, forgotten]).toEqual([undefined, (BigInt(recovered.sinceMs) << 22n) - 1n]);
    expect(forgotten).toBeLessThan(rig.meta(`key ${VALUES - 1}`).version ?? 0n);
  }
});

test('nothing counts as evicted where all has room', async () => {
  const { rig } = await restarted(100, { memoryBytes: 64 * MIB });
  expect(saidOf(rig, 'never there').forgotten).toBe(0n);
});

test('a delete is remembered also with a tier, and where all was written at one time', async () => {
  const { rig, writer, folder } = new LogRig({ fileBytes: MIB, fsync: 'never' });
  rig.arena.publish(true, 'peers');
  rig.delete('gone');
  const { grave } = saidOf(rig, 'gone');
  rig.arena.publish(false, 'peers');
  const value = 'x'.repeat(300);
  for (let round = 0; round < 60; round++) {
    rig.run(Array.from({ length: 1000 }, (_, n) => ({ op: OP.SET, key: `${round} ${n}`, value })));
    writer.round();
  }
  const tier = { leastBytes: 256, bytes: 64 * MIB, stubs: 20_000 };
  const after = await recoverRig({ folder, memoryBytes: 8 * MIB, nowMs: rig.nowMs, tier });
  expect(grave).toBeGreaterThan(0n);
  expect(saidOf(after.rig, 'gone').grave).toBe(grave);
});
