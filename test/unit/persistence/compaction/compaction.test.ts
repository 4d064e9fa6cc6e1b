import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { numberIn } from '../../../../src/persistence/disk/names.js';
import { reportOn } from '../../../../src/persistence/recovery/report.js';
import { replaceFiles } from '../../../../src/persistence/wal/replacement.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { replayLine, seed } from '../../../support/seed.js';
import { slowTest } from '../../../support/slowTest.js';
import { byTier } from '../../../support/tier.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { openCompacted, restarted, settle } from '../support/compacted.js';
import type { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recovering.js';

const FILE = 'test/unit/persistence/compaction/compaction.test.ts';

const filesOf = (log: LogRig): number[] => log.writer.manifest.files.map(({ number }) => number);

test('a file keeps what is alive, in the place before what came later', async () => {
  const { log, compactor } = openCompacted();
  const { rig, writer } = log;
  for (let n = 0; n < 1000; n++) {
    rig.set(`key ${n % 100}`, `${n} `.repeat(20));
    if (n % 5 === 0) rig.set(`once ${n}`, 'kept');
    writer.round();
  }
  const before = filesOf(log);
  expect(before.length).toBeGreaterThan(3);
  await compactor.compact();
  const after = filesOf(log);
  const last = before.at(-1) ?? 0;
  // What took the place of 1 and 2 stands before what is written now.
  expect(after).toEqual([...before.slice(2), last + 2, last + 1]);
  const onDisk = readdirSync(log.folder)
    .map(numberIn)
    .filter((number) => number !== undefined);
  expect(onDisk.sort()).toEqual([...after].sort());
  expect(log.signals.figure('compactions')).toBe(1);
  const { rig: copy } = await recoverRig({
    folder: log.folder,
    memoryBytes: 16 * MIB,
    nowMs: rig.nowMs,
  });
  for (let n = 0; n < 100; n++) expect(copy.get(`key ${n}`)).toBe(rig.get(`key ${n}`));
  for (let n = 0; n < 1000; n += 5) expect(copy.get(`once ${n}`)).toBe('kept');
});

test('replacing keeps the order of ages', () => {
  const node = new Uint8Array(16);
  const files = [3, 4, 5, 9, 11].map((number) => ({ number }));
  const sizes = { bytesDropped: 0, bytesAdded: 0 };
  const change = { dropped: [3, 4], added: 8, before: 9, floor: 7n, ...sizes };
  const manifest = { node, next: 12, floor: 5n, files };
  expect(replaceFiles(manifest, change)).toEqual({
    node,
    next: 12,
    floor: 7n,
    files: [5, 8, 9, 11].map((number) => ({ number })),
  });
  const empty = replaceFiles(manifest, { ...change, added: undefined, floor: 1n });
  expect(empty).toMatchObject({ floor: 5n, files: [5, 9, 11].map((number) => ({ number })) });
});

test('whatever is done meanwhile, nothing is lost and nothing comes back', async () => {
  const random = seededRandom(seed);
  for (let run = 0; run < byTier({ quick: 2, nightly: 12 }); run++) {
    const { log, compactor, told } = openCompacted({ lanes: 4, memoryBytes: 7 * MIB });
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
      if (random.below(20) === 0) log.writer.round();
      if (random.below(10) === 0) for (const each of log.rigs) each.nowMs += random.below(4);
      if (random.below(150) === 0) await compactor.compact();
    }
    log.writer.round();
    expect(told.filter((each) => each.startsWith('{'))).toEqual([]);
    expect(log.signals.figure('compactions')).toBeGreaterThan(3);
    const { rig, recovered } = await recoverRig({
      folder: log.folder,
      memoryBytes: 16 * MIB,
      nowMs: log.rig.nowMs,
      random,
    });
    expect(recovered.sinceMs).toBe(0);
    for (const [key, value] of oracle) {
      const live = log.rig.get(key);
      // What was evicted may be gone; what is there is the newest, before and after.
      expect([live, undefined]).toContain(live === undefined ? undefined : value);
      const kept = rig.get(key);
      if (live !== undefined || kept !== undefined) expect(kept, replayLine(FILE)).toBe(value);
    }
  }
}, 60_000);

/** Sets each of the cold keys once, and then hot ones over and over. */
async function checkBounds(cold: number, hot: number): Promise<void> {
  const fileBytes = 400_000;
  const { log, compactor } = openCompacted({ lanes: 2, memoryBytes: 16 * MIB, fileBytes });
  const { signals, rig } = log;
  const random = seededRandom(seed);
  const keys = new Set<string>();
  for (let n = 0; n < 120_000; n++) {
    const key = n < cold ? `cold ${n}` : `hot ${random.below(hot)}`;
    keys.add(key);
    rig.set(key, 'x'.repeat(100));
    if (n % 100 !== 0) continue;
    rig.nowMs += 1;
    await settle(log, compactor);
    const { items, itemBytes } = rig.arena.stats();
    const alive = itemBytes + items * 14;
    expect(signals.figure('logBytes')).toBeLessThan(alive * 2.5 + 3 * fileBytes);
  }
  expect(rig.arena.stats().items).toBe(keys.size);
  const user = 120_000 * 108;
  const written = signals.figure('bytes') + signals.figure('compactedBytes');
  expect(written / user).toBeLessThan(2.5);
}

slowTest(
  'the log stays within its bound, and so does what is written',
  async () => {
    await checkBounds(0, 10_000);
  },
  60_000,
);

slowTest(
  'keys that never change again do not hold up compaction',
  async () => {
    await checkBounds(20_000, 1000);
  },
  60_000,
);

test('a damaged file is left as it is, and said', async () => {
  const { log, compactor, told } = openCompacted();
  for (let n = 0; n < 1200; n++) {
    log.rig.set(`key ${n % 100}`, 'x'.repeat(200));
    log.writer.round();
  }
  const file = systemDevice.openToWrite(`${log.folder}/0000000001.orlop`);
  file.write(Uint8Array.of(7), 0, 1, 1000);
  file.close();
  const before = filesOf(log);
  const refusal = /0000000001.orlop, \d+: the checksum of the block is wrong/;
  await expect(compactor.compact()).rejects.toThrow(refusal);
  expect(filesOf(log).slice(0, before.length)).toEqual(before);
  compactor.look();
  await new Promise((resolve) => setTimeout(resolve, 100));
  expect(told.join()).toMatch(refusal);
});

test('it is given up when the node stops', async () => {
  const { log, compactor, told } = openCompacted();
  for (let n = 0; n < 600; n++) {
    log.rig.set(`key ${n}`, 'x'.repeat(200));
    log.writer.round();
  }
  await compactor.stop();
  compactor.look();
  expect(await compactor.compact()).toBe(false);
  expect(told).toEqual([]);
  expect(log.signals.figure('compactions')).toBe(0);
  expect(log.writer.close()).toBe(true);
  const { surveys, strangers } = reportOn(systemDevice, log.folder);
  expect(strangers).toEqual([]);
  expect(surveys.every(({ condition }) => condition === 'whole')).toBe(true);
});

test('what is in use comes back though the log has more that is newer than fits', async () => {
  const memoryBytes = 8 * MIB;
  const { log, compactor } = openCompacted({ memoryBytes, fileBytes: 1_000_000 });
  const { rig, writer, signals } = log;
  const used = Array.from({ length: 1000 }, (_, n) => `used ${n}`);
  for (const key of used) rig.set(key, `${key} `.padEnd(1000, 'x'));
  for (let n = 0; n < 30_000; n++) {
    if (n % 10 === 0) rig.nowMs++;
    rig.set(`once ${n}`, `${n} `.padEnd(1000, 'y'));
    if (n % 250 !== 0) continue;
    writer.round();
    if (signals.figure('logBytes') > 2.5 * memoryBytes) await compactor.compact();
    // One of them is changed now and then, and must not come back as it was.
    rig.set(used[n / 250] ?? '', `${n} anew`);
    for (const key of used) rig.get(key);
  }
  writer.round();
  const there = (key: string): boolean => rig.get(key) !== undefined;
  const before = used.filter(there);
  expect(before.length).toBeGreaterThan(500);
  const { rig: copy } = await recoverRig({ folder: log.folder, memoryBytes, nowMs: rig.nowMs });
  const after = used.filter((key) => copy.get(key) !== undefined);
  expect(after.length).toBeGreaterThan(0.95 * before.length);
  for (const key of after) expect(copy.get(key)).toBe(rig.get(key));
  for (let n = 29_000; n < 30_000; n++) expect(copy.get(`once ${n}`)).toMatch(`${n} `);
}, 60_000);

/** Writes a few files' worth of other keys. */
function fill({ rig, writer }: LogRig): void {
  for (let n = 0; n < 600; n++) {
    rig.set(`key ${n % 100}`, 'x'.repeat(200));
    writer.round();
  }
}

test('among peers, what was removed is remembered for as long as before', async () => {
  const { log, compactor } = openCompacted();
  const { rig } = log;
  rig.arena.publish(true, 'peers');
  const graveOf = (of: Rig): bigint | undefined =>
    of.one({ op: OP.GET, key: 'gone', flags: FLAG.PEEK | FLAG.WITH_META }).version;
  for (const key of ['gone', 'back']) {
    rig.set(key, 'v');
    rig.delete(key);
  }
  rig.set('back', 'again');
  const grave = graveOf(rig);
  expect(grave).toBeGreaterThan(0n);
  for (const [hours, known] of [
    [0, grave],
    [24, undefined],
  ] as const) {
    rig.nowMs += hours * 3_600_000;
    const [oldest] = filesOf(log);
    while (filesOf(log).includes(oldest ?? 0)) {
      fill(log);
      await compactor.compact();
    }
    const copy = await restarted(log);
    expect([graveOf(copy), copy.get('back')]).toEqual([known, 'again']);
  }
});

test('what others own stays away, and what came back from them stays', async () => {
  const { log, compactor } = openCompacted();
  const { rig } = log;
  const keys = ['away', 'back'];
  const versions = keys.map((key) => rig.set(key, 'v').version ?? 0n);
  fill(log);
  for (const [n, key] of keys.entries()) {
    const flags = FLAG.PEEK | FLAG.VERSION;
    rig.one({ op: OP.DELETE, key, version: versions[n] ?? 0n, flags });
  }
  fill(log);
  rig.one({ op: OP.MERGE, key: 'back', value: 'v', encoding: 1, version: versions[1] ?? 0n });
  for (let turn = 0; turn < 4; turn++) {
    fill(log);
    const copy = await restarted(log);
    expect(keys.map((key) => copy.get(key))).toEqual([undefined, 'v']);
    await compactor.compact();
  }
});
