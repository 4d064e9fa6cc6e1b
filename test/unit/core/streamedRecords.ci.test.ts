/** The core as the receiver of a peer's records. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { encodeReplicatedWrite } from '../../../src/cluster/replication/replicatedWrite.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import { STATUS } from '../../../src/protocol/status.js';
import { FLAG_EVICT, OP_PURGE, TYPE_LIST, TYPE_SIBLINGS } from '../../../src/protocol/wire.js';
import { STREAM } from '../../../src/security/principal.js';
import { TINY_TREES } from '../../support/collections.js';
import { edit } from '../../support/edits.js';
import { recordOf, streamRecords } from '../../support/records.js';
import { type Message, MIB, Rig } from '../../support/rig.js';
import { checkProperty } from '../../support/seed.js';
import { nightlyAfterFirst } from '../../support/sets.js';
import { CLOSE_MALFORMED, decodeResponses, FLAG, OP } from '../../support/wire.js';

const FILE = 'test/unit/core/streamedRecords.ci.test.ts';
const KEYS = ['a', 'b', 'c', 'k'.repeat(300), 'list'];
const ENCODING_AT = 5;

const openRig = (arenas = 1): Rig =>
  new Rig({
    feedBytes: MIB,
    treeShape: TINY_TREES,
    arenas,
    memoryBytes: arenas * 8 * MIB,
    maxValueBytes: 65_536,
  });

const key = fc.constantFrom(...KEYS.slice(0, -1));
const ttlMs = fc.constantFrom(1, 60_000);
const value = fc.constantFrom(0, 3, 100, 20_000).map((length) => 'v'.repeat(length));
const push = { kind: 'pushRight', member: Buffer.from('element') } as const;
const write = fc.oneof<fc.Arbitrary<(rig: Rig) => unknown>[]>(
  fc.tuple(key, value).map((args) => (rig) => rig.set(...args)),
  fc.tuple(key, value, ttlMs).map(
    ([key, value, ttlMs]) =>
      (rig) =>
        rig.set(key, value, { ttlMs }),
  ),
  fc.record({ key, ttlMs }).map((fields) => (rig) => rig.call({ op: OP.TOUCH, ...fields })),
  key.map((key) => (rig) => rig.delete(key)),
  fc.nat(20).map((count) => (rig) => edit(rig, TYPE_LIST, 'list', Array(1 + count).fill(push))),
);

/** The records of some writes, each with the request that it stands for. */
function replicate(writes: readonly ((rig: Rig) => unknown)[]) {
  const source = openRig();
  source.store.publish(true, 'peers');
  const feed = source.arena.openFeed(0, 'peers');
  for (const run of writes) run(source);
  const found: { record: Uint8Array; request: Uint8Array }[] = [];
  while (feed.next()) {
    const writer = new FrameWriter();
    encodeReplicatedWrite(writer, 0, feed, source.nowMs);
    found.push({ record: recordOf(feed), request: writer.frame() });
  }
  return found;
}

const statusesOf = (messages: readonly Message[]): number[] =>
  messages.flatMap(({ bytes }) => decodeResponses(bytes).map(({ status }) => status));

const stateOf = (rig: Rig) =>
  KEYS.map((key) => {
    const found = rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META });
    return [
      found.status,
      found.version,
      found.ttlMs,
      found.encoding,
      Buffer.from(found.body).toString('hex'),
    ];
  });

const writes = fc.array(write, { minLength: 1, maxLength: 20, size: 'max' });

test.each(nightlyAfterFirst([1, 3]))(
  'in %i arenas, records in any order act like their requests',
  (arenas) => {
    const property = fc.property(writes, fc.array(fc.nat()), (writes, early) => {
      const all = replicate(writes);
      const sent = [...early.flatMap((n) => all[n % all.length] ?? []), ...all];
      const [streamed, merged] = [openRig(arenas), openRig(arenas)];
      merged.permissions = STREAM.permissions;
      const expected = statusesOf(merged.send(Buffer.concat(sent.map(({ request }) => request))));
      const failures = expected.filter((it) => it !== STATUS.OK && it !== STATUS.EXISTS);
      const records = Buffer.concat(sent.map(({ record }) => record));
      expect(statusesOf(streamRecords(streamed, records))).toEqual(failures);
      expect(stateOf(streamed)).toEqual(stateOf(merged));
    });
    checkProperty(FILE, 60, property);
  },
);

test.each(nightlyAfterFirst([1, 3]))(
  'in %i arenas, damaged records are refused or applied whole',
  (arenas) => {
    const damage = fc.record({ record: fc.nat(), at: fc.nat(70), byte: fc.nat(255) });
    const damages = fc.array(damage, { minLength: 1, maxLength: 20, size: 'max' });
    const property = fc.property(writes, damages, fc.nat(40), (writes, damages, cutBytes) => {
      const records = replicate(writes).map(({ record }) => record);
      const rig = openRig(arenas);
      rig.store.publish(true, 'log');
      for (const { record, at, byte } of damages) {
        const damaged = records.map((it, n) =>
          n === record % records.length ? it.map((old, n) => (n === at ? byte : old)) : it,
        );
        const frame = Buffer.concat(damaged);
        const messages = streamRecords(
          rig,
          frame.subarray(0, frame.length - (byte % 2) * cutBytes),
        );
        expect(statusesOf(messages)).not.toContain(STATUS.OK);
        for (const { closeCode } of messages) expect([0, CLOSE_MALFORMED]).toContain(closeCode);
        for (const feed of rig.store.openAllFeeds()) {
          while (feed.next()) expect(feed.fromPeer).toBe(true);
          feed.release();
        }
      }
      rig.set('other', 'v');
      expect([rig.get('other'), stateOf(rig).length]).toEqual(['v', KEYS.length]);
    });
    checkProperty(FILE, 40, property);
  },
);

test('records that need the checks of the host are refused', () => {
  const record = replicate([(rig) => rig.set('a', 'v')])[0]?.record as Uint8Array;
  const rig = openRig();
  rig.nowMs -= 1000;
  const siblings = record.map((old, n) => (n === ENCODING_AT ? TYPE_SIBLINGS : old));
  const refusals = [
    streamRecords(rig, record, { maxLeadMs: 999 }),
    streamRecords(rig, record, { durable: 1 }),
    streamRecords(rig, siblings),
  ];
  const statuses = [STATUS.FUTURE_TIMESTAMP, STATUS.UNSUPPORTED, STATUS.UNSUPPORTED];
  expect([refusals.flatMap(statusesOf), rig.get('a')]).toEqual([statuses, undefined]);
  expect([streamRecords(rig, record, { maxLeadMs: 1000 }), rig.get('a')]).toEqual([[], 'v']);
});

test('a late record does not bring back a key that has been evicted since', () => {
  const [old, last] = replicate([(rig) => rig.set('a', 'old'), (rig) => rig.set('a', 'new')]);
  const rig = openRig();
  rig.store.publish(true, 'peers');
  streamRecords(rig, last?.record as Uint8Array);
  const version = rig.meta('a').version as bigint;
  expect(rig.call({ op: OP_PURGE, key: 'a', version, flags: FLAG_EVICT }).status).toBe(STATUS.OK);
  expect([streamRecords(rig, old?.record as Uint8Array), rig.get('a')]).toEqual([[], undefined]);
});
