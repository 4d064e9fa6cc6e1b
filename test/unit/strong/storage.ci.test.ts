import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { DataKeys, NO_KEYS } from '../../../src/persistence/disk/encryption.js';
import { encodeBlock, readBlocks } from '../../../src/persistence/format/blockFile.js';
import { STATUS } from '../../../src/protocol/status.js';
import { type Entry, initialState } from '../../../src/strong/raft/types.js';
import { FileStorage, readRaftFile, type SavedReplica } from '../../../src/strong/storage.js';
import { RaftDisk } from '../../sim/raftDisk.js';
import { World } from '../../sim/world.js';
import { SILENT_LOG } from '../../support/silentLog.js';

const entry = (text: string): Entry => ({
  term: 1,
  data: Buffer.from(text),
  configuration: undefined,
});

/** A storage for two shards, whose logs the test appends to. */
function rig(keys = NO_KEYS) {
  const world = new World(1);
  const host = world.addHost();
  const disk = new RaftDisk(host);
  const deps = { file: disk, keys, random: seededRandom(1), timers: host.timers, log: SILENT_LOG };
  const storage = new FileStorage({ ...deps, minRewriteBytes: 1000 }, new Map());
  const logs: Entry[][] = [[], []];
  const capture = (entries: Entry[]) => (): SavedReplica => {
    const state = { ...initialState(), entries: entries.slice(-1000) };
    return { cluster: 'c'.repeat(16), generation: 7, id: 'a/1', state };
  };
  storage.track(logs.map(capture));
  storage.flush();
  world.run(100);
  const synced: string[] = [];
  const append = (shard: number, text: string): void => {
    const firstIndex = logs[shard]?.push(entry(text)) ?? 0;
    storage.saveUpdate(shard, { term: 1, votedFor: '', firstIndex, entries: [entry(text)] });
    storage.whenSynced(() => synced.push(text));
    storage.flush();
  };
  const file = (): Buffer => Buffer.concat(disk.chunks ?? []);
  const read = (bytes = file()): string[] =>
    [...readRaftFile(bytes, keys, 'f').values()].flatMap(({ state }) =>
      state.entries.map(({ data }) => Buffer.from(data).toString()),
    );
  return { world, disk, storage, synced, append, file, read };
}

describe('the Raft file', () => {
  it('has every acknowledged entry at every moment, also while it is rewritten', () => {
    const { world, disk, synced, append, read } = rig();
    const files = new Set<unknown>();
    for (let n = 0; n < 150; n++) {
      append(n % 2, `entry ${n}`);
      world.run(1.5);
      files.add(disk.chunks);
      expect(read()).toEqual(expect.arrayContaining(synced));
    }
    world.run(100);
    expect([synced.length, read().length]).toEqual([150, 150]);
    expect(files.size).toBeGreaterThan(2);
  });

  it('acknowledges nothing while the disk is full, and everything afterwards', () => {
    const { world, disk, storage, synced, append, read } = rig();
    disk.errorCode = 'ENOSPC';
    append(0, 'waiting');
    world.run(5_000);
    expect([storage.failure, synced]).toEqual([STATUS.DISK_FULL, []]);
    disk.errorCode = undefined;
    world.run(2_000);
    expect([storage.failure, synced, read()]).toEqual([0, ['waiting'], ['waiting']]);
  });

  it('reports a failure while a disk that hangs has too much waiting for it', () => {
    const { world, disk, storage, append } = rig();
    disk.extraDelayMs = 1_000;
    const text = 'x'.repeat(2 ** 20);
    for (let n = 0; n < 18; n++) append(0, text);
    expect(storage.failure).toBe(STATUS.DISK_FAILED);
    world.run(20_000);
    expect(storage.failure).toBe(0);
  });

  it.each([
    ['plain', NO_KEYS],
    ['encrypted', new DataKeys([new Uint8Array(32).fill(1)])],
  ])('%s: loses only a torn last block, and refuses any other damage', (name, keys) => {
    const { world, disk, append, file, read } = rig(keys);
    for (const text of ['first', 'second', 'third']) {
      append(0, text);
      world.run(100);
    }
    const whole = file();
    expect(whole.includes('second')).toBe(name === 'plain');
    const lastAt = whole.length - (disk.chunks?.at(-1)?.length ?? 0);
    for (let at = 0; at < whole.length; at++) {
      const damaged = Buffer.from(whole);
      damaged[at] = ~(damaged[at] ?? 0);
      if (at < lastAt) expect(() => read(damaged), `byte ${at}`).toThrow('f is corrupt');
      else {
        expect(read(damaged)).toEqual(['first', 'second']);
        expect(read(whole.subarray(0, at))).toEqual(['first', 'second']);
      }
    }
    expect(() => read(whole.subarray(0, 100))).toThrow('f is corrupt');
  });

  it.each([
    ['an unknown kind', [0, 2]],
    ['a shard without a state', [9, 1]],
  ])('refuses a record of %s, although its checksum is right', (_, shardAndKind) => {
    const { world, append, file, read } = rig();
    const before = file();
    append(0, 'last');
    world.run(100);
    const blocks = [...readBlocks(before.readUInt32LE(), file(), NO_KEYS, 'f')];
    const record = Buffer.from(blocks.at(-1)?.[0] ?? []);
    const rebuilt = (): Buffer =>
      Buffer.concat([before, encodeBlock([record], undefined, blocks.length - 1, before.length)]);
    expect(read(rebuilt())).toEqual(['last']);
    record.set(shardAndKind);
    expect(() => read(rebuilt())).toThrow('f is corrupt');
  });

  it('refuses damage to its last entry after an orderly close', () => {
    const { world, storage, append, file, read } = rig();
    append(0, 'last');
    world.run(100);
    storage.close(() => {});
    world.run(100);
    const damaged = file();
    damaged.write('LAST', damaged.indexOf('last'));
    expect(() => read(damaged)).toThrow('f is corrupt');
  });
});
