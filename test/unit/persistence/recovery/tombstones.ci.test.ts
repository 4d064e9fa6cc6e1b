/** Tombstones and the eviction watermark after recovering a log larger than memory. */
import { expect, test } from 'vitest';
import { MIB, type Rig } from '../../../support/rig.js';
import { FLAG, OP } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { type RecoveredRig, type RecoverOptions, recoverRig } from '../support/recoveryRig.js';

const VALUES = 12_000;

/** The metadata that a peer receives for an absent key. */
function absentMeta(rig: Rig, key: string): { tombstone: bigint | undefined; watermark: bigint } {
  const response = rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META });
  return { tombstone: response.version, watermark: response.cursor ?? 0n };
}

/** Makes `deleted` replicated deletes, writes more than fits in memory, and recovers. */
async function writeAndRecover(
  deleted: number,
  options: Partial<RecoverOptions> = {},
): Promise<RecoveredRig & { log: LogRig }> {
  const log = new LogRig({ memoryBytes: 8 * MIB, fileBytes: MIB, fsync: 'never' });
  const { rig, writer, folder } = log;
  rig.arena.publish(true, 'peers');
  const peers = rig.arena.openFeed(0, 'peers');
  const round = (): void => {
    writer.commit();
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

test('keeps a tombstone even if newer values do not fit', async () => {
  const { rig, recovered, log } = await writeAndRecover(100);
  expect(recovered.sinceMs).toBeGreaterThan(0);
  const { tombstone } = absentMeta(log.rig, 'gone 7');
  expect(tombstone).toBeGreaterThan(0n);
  expect(absentMeta(rig, 'gone 7').tombstone).toBe(tombstone);
  expect(rig.get(`key ${VALUES - 1}`)).toHaveLength(1000);
});

test('sets the eviction watermark just below the recovery cutoff', async () => {
  for (const deleted of [0, 30_000]) {
    const { rig, recovered } = await writeAndRecover(deleted);
    const { tombstone, watermark } = absentMeta(rig, 'gone 7');
    expect([tombstone, watermark]).toEqual([undefined, (BigInt(recovered.sinceMs) << 22n) - 1n]);
    expect(watermark).toBeLessThan(rig.meta(`key ${VALUES - 1}`).version ?? 0n);
  }
});

test('leaves the eviction watermark at 0 if everything fits', async () => {
  const { rig } = await writeAndRecover(100, { memoryBytes: 64 * MIB });
  expect(absentMeta(rig, 'never there').watermark).toBe(0n);
});

test('keeps a tombstone with a disk tier and identical write times', async () => {
  const { rig, writer, folder } = new LogRig({ fileBytes: MIB, fsync: 'never' });
  rig.arena.publish(true, 'peers');
  rig.delete('gone');
  const { tombstone } = absentMeta(rig, 'gone');
  rig.arena.publish(false, 'peers');
  const value = 'x'.repeat(300);
  for (let round = 0; round < 60; round++) {
    rig.run(Array.from({ length: 1000 }, (_, n) => ({ op: OP.SET, key: `${round} ${n}`, value })));
    writer.commit();
  }
  const tier = { minValueBytes: 256, bytes: 64 * MIB, stubs: 20_000 };
  const after = await recoverRig({ folder, memoryBytes: 8 * MIB, nowMs: rig.nowMs, tier });
  expect(tombstone).toBeGreaterThan(0n);
  expect(absentMeta(after.rig, 'gone').tombstone).toBe(tombstone);
});
