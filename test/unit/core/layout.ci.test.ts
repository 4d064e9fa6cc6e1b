import { describe, expect, test } from 'vitest';
import { VERSION_COUNTER_BITS } from '../../../src/base/versionTime.js';
import { STATUSES } from '../../../src/protocol/status.js';
import * as protocol from '../../../src/protocol/wire.js';
import { KEYSPACE_COMMANDS } from '../../../src/redis/engine/commandTable.js';
import { instantiateCore } from '../../../src/store/core.js';
import { createMemory, loadCore } from '../../../src/store/wasm.js';
import { describeBuilds } from '../../support/builds.js';
import { argumentListsOf, fillCommand } from '../../support/commandExamples.js';
import { MIB } from '../../support/rig.js';
import { TestKeyspace } from '../../support/testKeyspace.js';
import { ENCODING, FLAG, OP, RESPONSE, STATUS } from '../../support/wire.js';
import { STATIC_AT } from '../../tidy/rules/wasm.js';

/** The constants that the core exports, read without creating an arena. */
const constants = (build: 'debug' | 'release') => {
  const core = instantiateCore(loadCore(build), createMemory(2));
  return new Map(core.constantNames().map((name) => [name, core.constant(name)]));
};

/** The entries of `all` whose names start with `prefix`, with the prefix removed. */
const startingWith = (all: Map<string, number>, prefix: string): Record<string, number> =>
  Object.fromEntries(
    [...all].flatMap(([name, value]) =>
      name.startsWith(prefix) ? [[name.slice(prefix.length), value]] : [],
    ),
  );

describe.each(['debug', 'release'] as const)('layout (%s)', (build) => {
  const all = constants(build);

  test('wire constants match the independent copy in the tests', () => {
    const { UTF8, ...encodings } = startingWith(all, 'ENCODING_');
    expect(startingWith(all, 'OP_')).toEqual({ ...OP, CALL: 0x18, READ_CALL: 0x1f });
    expect(startingWith(all, 'STATUS_')).toEqual(STATUS);
    expect(startingWith(all, 'FLAG_')).toEqual(FLAG);
    expect(startingWith(all, 'RESPONSE_')).toMatchObject(RESPONSE);
    expect({ ...encodings, TEXT: UTF8 }).toEqual({ ...ENCODING, GZIP: 8, PART: 1 });
    expect(all.get('REQUEST_HEADER_BYTES')).toBe(20);
    expect(all.get('RESPONSE_HEADER_BYTES')).toBe(12);
    expect(all.get('FIELD_BYTES')).toBe(8);
  });

  test('the core and the protocol module agree on all constants', () => {
    const numeric = Object.entries(protocol).filter(([, value]) => typeof value === 'number');
    const both = numeric.filter(([name]) => all.has(name));
    expect(both.length).toBeGreaterThan(30);
    for (const [name, value] of both) expect([name, all.get(name)]).toEqual([name, value]);
    expect(all.get('VERSION_COUNTER_BITS')).toBe(VERSION_COUNTER_BITS);
    const statuses = Object.fromEntries(STATUSES.map((row) => [row.name, row.code]));
    expect(startingWith(all, 'STATUS_')).toEqual(statuses);
  });

  test('item headers have 18 or 22 bytes, and a cache line has 64', () => {
    expect(startingWith(all, 'ITEM_')).toMatchObject({
      VERSION: 0,
      LIFETIME: 8,
      STATE: 12,
      POLICY_STATE: 13,
      KIND: 14,
      KEY_LENGTH: 15,
      VALUE_LENGTH: 16,
      HEADER_BYTES: 18,
      LONG_KEY_LENGTH: 18,
      LONG_VALUE_LENGTH: 20,
      LONG_HEADER_BYTES: 22,
      ALIGN: 2,
    });
    expect(all.get('LINE_BYTES')).toBe(64);
    expect(all.get('SEGMENT_HEADER_BYTES')).toBe(64);
    expect(all.get('ENTRIES_PER_BUCKET')).toBe(15);
    expect(all.get('FLOORS')).toBe(4096);
  });

  test('the scratch areas of a lane do not overlap', () => {
    const at = (name: string): number => all.get(name) ?? Number.NaN;
    const batchEnd = at('L_BATCH') + at('BATCH_SIZE') * at('BATCH_SLOT_BYTES');
    const scratchEnd = at('L_SCRATCH') + at('CLEANER_BATCH_SIZE') * at('CLEANER_SLOT_BYTES');
    const evictedEnd = at('L_EVICTED') + at('EVICTED_MAX') * 8;
    const databasesEnd = at('L_DATABASES') + at('DATABASES') * at('DATABASE_COUNTERS_BYTES');
    expect(batchEnd).toBeLessThanOrEqual(at('L_DATABASES'));
    expect(databasesEnd).toBeLessThanOrEqual(at('L_SCRATCH'));
    expect(scratchEnd).toBeLessThanOrEqual(at('L_EVICTED'));
    expect(evictedEnd).toBeLessThanOrEqual(at('L_CURSORS'));
  });

  test('counter and gauge indices are contiguous', () => {
    const { ...counters } = startingWith(all, 'COUNTER_');
    const indices = Object.values(counters).sort((a, b) => a - b);
    expect(indices).toEqual(indices.map((_, index) => index));
    expect(all.get('COUNTERS')).toBe(indices.length);
    const gauges = Object.values(startingWith(all, 'GAUGE_')).sort((a, b) => a - b);
    expect(gauges).toEqual(gauges.map((_, index) => index));
    expect(all.get('GAUGES')).toBe(gauges.length);
  });
});

describeBuilds('the static data', (open) => {
  test('is left alone by every command, since each new thread writes it again', () => {
    const keyspace = new TestKeyspace(open());
    const { arena, lane } = keyspace.rig;
    const staticData = (): Buffer =>
      Buffer.from(lane.arenaLanes[0]?.memory.slice(STATIC_AT, arena.constant('STATIC_END')) ?? []);
    const before = staticData();
    expect(before.includes(Buffer.from('WRONGTYPE', 'utf16le'))).toBe(true);
    for (const { name, group } of KEYSPACE_COMMANDS) {
      for (const words of argumentListsOf(name, 'k')) {
        keyspace.reply(['del', 'k', 'other'], fillCommand(group, 'k', 3), words);
      }
    }
    expect(staticData().equals(before)).toBe(true);
  });
});

describeBuilds('overhead', (open) => {
  test('per item with a TTL is at most 39 bytes in a full arena @nightly', () => {
    const rig = open({ memoryBytes: 64 * MIB });
    const value = 'v'.repeat(100);
    for (let index = 0; index < 700_000; index += 1000) {
      rig.run(
        Array.from({ length: 1000 }, (_, more) => ({
          op: OP.SET,
          key: `key ${index + more}`.padEnd(16, '.'),
          value,
          ttlMs: 3_600_000,
        })),
      );
    }
    const { items, memory, evicted } = rig.arena.stats();
    expect(evicted.policy).toBeGreaterThan(100_000);
    expect(memory.storeBytes / items - 16 - value.length).toBeLessThanOrEqual(39);
  });
});
