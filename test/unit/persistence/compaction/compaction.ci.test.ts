import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { parseFileNumber } from '../../../../src/persistence/disk/fileNames.js';
import { inspectFolder } from '../../../../src/persistence/recovery/inspect.js';
import { applyManifestEdit } from '../../../../src/persistence/wal/manifestEdit.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { compactUntilIdle, openCompacted, recoverCopy } from '../support/compactionRig.js';
import { inlineCompactor, inlineWalControl } from '../support/inlineCompactor.js';
import { LogRig, preemptDuring } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

const FILE = 'test/unit/persistence/compaction/compaction.ci.test.ts';

const filesOf = (log: LogRig): number[] => log.writer.manifest.files.map(({ number }) => number);

test('keeps live records and places the output before the active file', async () => {
  const { log, compactor } = openCompacted();
  const { rig, writer } = log;
  for (let n = 0; n < 1000; n++) {
    rig.set(`key ${n % 100}`, `${n} `.repeat(20));
    if (n % 5 === 0) rig.set(`once ${n}`, 'kept');
    writer.commit();
  }
  const before = filesOf(log);
  expect(before.length).toBeGreaterThan(3);
  await compactor.compact();
  const after = filesOf(log);
  const last = before.at(-1) ?? 0;
  // The output that replaces files 1 and 2 precedes the active file.
  expect(after).toEqual([...before.slice(2), last + 2, last + 1]);
  const onDisk = readdirSync(log.folder)
    .map(parseFileNumber)
    .filter((number) => number !== undefined);
  expect(onDisk.sort()).toEqual([...after].sort());
  expect(log.walState.counter('compactions')).toBe(1);
  const { rig: copy } = await recoverRig({
    folder: log.folder,
    memoryBytes: 16 * MIB,
    nowMs: rig.nowMs,
  });
  for (let n = 0; n < 100; n++) expect(copy.get(`key ${n}`)).toBe(rig.get(`key ${n}`));
  for (let n = 0; n < 1000; n += 5) expect(copy.get(`once ${n}`)).toBe('kept');
});

test('installs its output after a thread that was preempted in a write has resumed', async () => {
  const log = new LogRig({ lanes: 2, fsync: 'never' });
  log.rig.set('key', 'old');
  const control = inlineWalControl(log.writer);
  let resume: (() => void) | undefined;
  const install: typeof control.install = (edit) => {
    if (resume === undefined) resume = preemptDuring(log, 0, () => log.rig.set('key', 'new'));
    else resume();
    return control.install(edit);
  };
  expect(await inlineCompactor(log, { log: { ...control, install } }).compact()).toBe(true);
  expect(filesOf(log)).not.toContain(1);
  expect((await recoverCopy(log)).get('key')).toBe('new');
});

test('a manifest edit preserves the file order', () => {
  const node = new Uint8Array(16);
  const files = [3, 4, 5, 9, 11].map((number) => ({ number }));
  const sizes = { bytesDropped: 0, bytesAdded: 0 };
  const edit = { dropped: [3, 4], added: 8, before: 9, floor: 7n, ...sizes };
  const manifest = { node, next: 12, floor: 5n, files };
  expect(applyManifestEdit(manifest, edit)).toEqual({
    node,
    next: 12,
    floor: 7n,
    files: [5, 8, 9, 11].map((number) => ({ number })),
  });
  const empty = applyManifestEdit(manifest, { ...edit, added: undefined, floor: 1n });
  expect(empty).toMatchObject({ floor: 5n, files: [5, 9, 11].map((number) => ({ number })) });
});

test('random writes and compactions never lose or resurrect a value', async () => {
  const random = seededRandom(seed);
  for (let run = 0; run < bySet({ quick: 2, nightly: 12 }); run++) {
    const { log, compactor, messages } = openCompacted({ lanes: 4, memoryBytes: 7 * MIB });
    const oracle = new Map<string, string | undefined>();
    const steps = 2000 + random.below(4000);
    for (let step = 0; step < steps; step++) {
      const rig = log.rigs[random.below(3)] as Rig;
      const key = `key ${random.below(600)}`;
      const value = `${step} `.padEnd(random.below(600), 'x');
      const draw = random.below(100);
      if (draw < 70) {
        expect(rig.set(key, value).status).toBe(STATUS.OK);
        oracle.set(key, value);
      } else if (draw < 97) {
        rig.delete(key);
        oracle.set(key, undefined);
      } else if (draw === 97 && random.below(20) === 0) {
        rig.clear();
        for (const each of oracle.keys()) oracle.set(each, undefined);
      }
      if (random.below(20) === 0) log.writer.commit();
      if (random.below(10) === 0) for (const each of log.rigs) each.nowMs += random.below(4);
      if (random.below(150) === 0) await compactor.compact();
    }
    log.writer.commit();
    expect(messages.filter((each) => each.startsWith('{'))).toEqual([]);
    expect(log.walState.counter('compactions')).toBeGreaterThan(3);
    const { rig, recovered } = await recoverRig({
      folder: log.folder,
      memoryBytes: 16 * MIB,
      nowMs: log.rig.nowMs,
      random,
    });
    expect(recovered.sinceMs).toBe(0);
    for (const [key, value] of oracle) {
      const live = log.rig.get(key);
      // An evicted key may be absent, but a present key has its newest value.
      expect([live, undefined]).toContain(live === undefined ? undefined : value);
      const kept = rig.get(key);
      if (live !== undefined || kept !== undefined) expect(kept, replayLine(FILE)).toBe(value);
    }
  }
});

/** Sets each cold key once, then overwrites hot keys repeatedly. */
async function checkBounds(cold: number, hot: number): Promise<void> {
  const fileBytes = 400_000;
  const { log, compactor } = openCompacted({ lanes: 2, memoryBytes: 16 * MIB, fileBytes });
  const { walState, rig } = log;
  const random = seededRandom(seed);
  const keys = new Set<string>();
  for (let n = 0; n < 120_000; n++) {
    const key = n < cold ? `cold ${n}` : `hot ${random.below(hot)}`;
    keys.add(key);
    rig.set(key, 'x'.repeat(100));
    if (n % 100 !== 0) continue;
    rig.nowMs += 1;
    await compactUntilIdle(log, compactor);
    const { items, itemBytes } = rig.arena.stats();
    const alive = itemBytes + items * 14;
    expect(walState.counter('logBytes')).toBeLessThan(alive * 2.5 + 3 * fileBytes);
  }
  expect(rig.arena.stats().items).toBe(keys.size);
  const user = 120_000 * 108;
  const written = walState.counter('bytes') + walState.counter('compactedBytes');
  expect(written / user).toBeLessThan(2.5);
}

test('bounds space and write amplification @nightly', async () => {
  await checkBounds(0, 10_000);
});

test('cold keys do not stall compaction', async () => {
  await checkBounds(20_000, 1000);
});

test('leaves a damaged file in place and reports it', async () => {
  const { log, compactor, messages } = openCompacted();
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, 'x'.repeat(200));
    log.writer.commit();
  }
  const file = systemDevice.openToWrite(`${log.folder}/0000000001.orlop`);
  file.write(Uint8Array.of(7), 0, 1, 1000);
  file.close();
  const before = filesOf(log);
  const expectedError = /0000000001.orlop, \d+: block checksum mismatch/;
  await expect(compactor.compact()).rejects.toThrow(expectedError);
  expect(filesOf(log).slice(0, before.length)).toEqual(before);
  compactor.maybeCompact();
  await expect.poll(() => messages.join()).toMatch(expectedError);
});

test('stop cancels compaction and leaves no orphaned file', async () => {
  const { log, compactor, messages } = openCompacted();
  for (let n = 0; n < 600; n++) {
    log.rig.set(`key ${n}`, 'x'.repeat(200));
    log.writer.commit();
  }
  await compactor.stop();
  compactor.maybeCompact();
  expect(await compactor.compact()).toBe(false);
  expect(messages).toEqual([]);
  expect(log.walState.counter('compactions')).toBe(0);
  expect(log.writer.close()).toBe(true);
  const { files, orphans } = inspectFolder(systemDevice, log.folder);
  expect(orphans).toEqual([]);
  expect(files.every(({ condition }) => condition === 'intact')).toBe(true);
});

/** Writes a few files' worth of unrelated keys. */
function fill({ rig, writer }: LogRig): void {
  for (let n = 0; n < 600; n++) {
    rig.set(`key ${n % 100}`, 'x'.repeat(200));
    writer.commit();
  }
}

const ENDS: [string, (rig: Rig, key: string) => void][] = [
  ['a delete', (rig, key) => void rig.delete(key)],
  ['an expiry', (rig, key) => void rig.call({ op: OP.SET, key, value: 'v', ttlMs: 1 })],
  ['a shorter TTL', (rig, key) => void rig.call({ op: OP.TOUCH, key, ttlMs: 1 })],
];

test.each(ENDS)('keeps the tombstone of %s until its grace period ends', async (_, end) => {
  const { log, compactor } = openCompacted();
  const { rig } = log;
  rig.arena.publish(true, 'peers');
  const tombstoneOf = (of: Rig): bigint | undefined =>
    of.call({ op: OP.GET, key: 'gone', flags: FLAG.PEEK | FLAG.WITH_META }).version;
  for (const key of ['gone', 'back']) {
    rig.set(key, 'v'.repeat(2000));
    end(rig, key);
  }
  rig.nowMs += 2000;
  rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
  rig.set('back', 'again');
  const tombstone = tombstoneOf(rig);
  expect(tombstone).toBeGreaterThan(0n);
  for (const [hours, known] of [
    [0, tombstone],
    [24, undefined],
  ] as const) {
    rig.nowMs += hours * 3_600_000;
    const [oldest] = filesOf(log);
    while (filesOf(log).includes(oldest ?? 0)) {
      fill(log);
      await compactor.compact();
    }
    const copy = await recoverCopy(log);
    expect([tombstoneOf(copy), copy.get('back')]).toEqual([known, 'again']);
  }
});

test('keeps the eviction watermark if only the tombstones of expiries were evicted', async () => {
  const { log, compactor } = openCompacted();
  const { rig, writer } = log;
  rig.store.publish(true, 'peers');
  const feeds = rig.store.openAllFeeds('peers');
  for (let round = 0; !rig.store.hasEvicted; round++) {
    const key = (n: number): string => `${round} ${n}`.padEnd(200);
    rig.run(Array.from({ length: 500 }, (_, n) => ({ op: OP.SET, key: key(n), ttlMs: 10 })));
    writer.commit();
    for (const feed of feeds) {
      while (feed.next());
      feed.release();
    }
    rig.nowMs += 20;
    rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
  }
  expect(rig.store.stats().evicted).toMatchObject({ policy: 0, chain: 0, forced: 0 });
  await compactor.compact();
  expect(writer.manifest.evicted).toBeGreaterThan(0n);
});

test('a purged key stays absent unless it was received again', async () => {
  const { log, compactor } = openCompacted();
  const { rig } = log;
  const keys = ['away', 'back'];
  const versions = keys.map((key) => rig.set(key, 'v').version ?? 0n);
  fill(log);
  for (const [n, key] of keys.entries()) {
    rig.call({ op: OP.PURGE, key, version: versions[n] ?? 0n });
  }
  fill(log);
  rig.call({ op: OP.MERGE, key: 'back', value: 'v', encoding: 1, version: versions[1] ?? 0n });
  for (let pass = 0; pass < 4; pass++) {
    fill(log);
    const copy = await recoverCopy(log);
    expect(keys.map((key) => copy.get(key))).toEqual([undefined, 'v']);
    await compactor.compact();
  }
});

test('drops ended clears and their records, so older versions survive a restart', async () => {
  const { log, compactor } = openCompacted();
  const { rig, writer } = log;
  const write = (prefix: string): void => {
    for (let n = 0; n < 1500; n++) {
      rig.set(`${prefix} ${n}`, 'v'.repeat(100));
      writer.commit();
    }
  };
  const { version: older = 0n } = rig.set('cleared', 'v');
  write('cleared');
  rig.clear();
  write('kept');
  const [ended = 0n] = rig.store.clearVersions;
  rig.call({ op: OP.CLEAR, encoding: 3 });
  rig.lane.sweep(rig.nowMs, rig.lane.sweepLines());
  expect(compactor.hasDroppedClears(ended)).toBe(false);
  await expect.poll(() => compactor.hasDroppedClears(ended)).toBe(true);
  expect(log.walState.counter('compactions')).toBeGreaterThan(1);
  for (const arena of rig.store.arenas) arena.forgetClears(ended);
  rig.call({ op: OP.MERGE, key: 'cleared 7', value: 'older', version: older });
  writer.commit();
  const copy = await recoverCopy(log);
  expect(copy.scan().filter((key) => !key.startsWith('kept'))).toEqual(['cleared 7']);
  expect([copy.get('cleared 7'), copy.scan().length]).toEqual(['older', 1501]);
  expect(copy.store.clearVersions).toEqual(rig.store.clearVersions);
  expect(copy.store.clearVersions[3]).toBeGreaterThan(ended);
});
