import { expect, test } from 'vitest';
import { firstVersionAt } from '../../../src/base/versionTime.js';
import { STATUS } from '../../../src/protocol/status.js';
import { TYPE_LIST } from '../../../src/protocol/wire.js';
import { markCut } from '../../../src/store/consistentCut.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { pack } from '../../support/collections.js';
import { editRecord } from '../../support/elements.js';
import { grow, partsOf } from '../../support/parts.js';
import { MIB, Rig } from '../../support/rig.js';
import { upTo } from '../../support/stores.js';
import { decodeResponses, encodeFrame, FLAG, OP, type Request } from '../../support/wire.js';

async function open() {
  const node = await CallFixture.start(undefined, [
    { database: 0, bytes: MIB, mode: 'noeviction' },
  ]);
  const feeds = node.store.openAllFeeds();
  node.store.publish(true);
  /** For each batch, its status and then those of its records. */
  const results: number[][] = [];
  let version = firstVersionAt(node.timers.nowMs());
  const apply = (records: readonly Partial<Request>[]): void => {
    const frame = encodeFrame(records.map((it) => ({ op: OP.MERGE, version: ++version, ...it })));
    node.pipeline.applyBatch(frame, (status, responses) =>
      results.push([status, ...decodeResponses(responses).map((it) => it.status)]),
    );
  };
  const drain = (): void => {
    while (!node.pipeline.done) {
      for (const feed of feeds) feed.skip();
      node.runFor(1);
    }
  };
  return { node, feeds, results, apply, drain };
}

const values = (count: number, bytes: number, prefix = 'k') =>
  upTo(count).map((n) => ({ key: `${prefix}${n}`, value: new Uint8Array(bytes) }));

test('batches are applied in order and in all arenas, as the writes of a peer', async () => {
  const { node, feeds, results, apply } = await open();
  const section = node.closeGate();
  apply(values(8, 1));
  apply([]);
  node.runFor(5);
  expect([results, markCut(feeds)]).toEqual([[], true]);
  section.leave();
  node.runFor(1);
  expect([results, markCut(feeds)]).toEqual([[Array(9).fill(0), [0]], true]);
  node.other.set('later', 'v');
  const origins: boolean[] = [];
  for (const feed of feeds) while (feed.nextMarked()) origins.push(feed.fromPeer);
  expect(origins).toEqual(Array(8).fill(true));
  apply([{ op: OP.CLEAR }, { key: 'k1', value: 'new' }]);
  node.run();
  expect(node.run(call('exists k0 k1 k2 k3 k4'))).toEqual([':1']);
});

test('a batch larger than feed and quota allows no cut, and outlasts a full disk', async () => {
  const { node, feeds, results, apply, drain } = await open();
  apply(values(100, 100_000));
  node.runFor(1100);
  expect([results, markCut(feeds)]).toEqual([[], false]);
  expect(node.other.get('absent')).toBeUndefined();
  node.store.rejectWrites(STATUS.DISK_FULL);
  apply([{ key: 'refused', value: 'v' }]);
  drain();
  expect([results, markCut(feeds)]).toEqual([[Array(101).fill(0), [STATUS.DISK_FULL]], true]);
  expect(node.other.scan()).toHaveLength(100);
});

test('a batch is refused whole if it is invalid, or memory is nearly all protected', async () => {
  const { node, results, apply, drain } = await open();
  apply([...values(1, 1), ...values(1, 8 * MIB, 'large')]);
  drain();
  expect([results.pop(), node.other.scan()]).toEqual([[STATUS.TOO_LARGE], []]);
  for (let n = 0; results.at(-1)?.[0] !== STATUS.NO_SPACE; n++) {
    apply(values(20, 100_000, `${n}:`));
    drain();
  }
  expect(node.other.scan()).toHaveLength(20 * (results.length - 1));
  apply([{ key: '0:0', flags: FLAG.TOMBSTONE }]);
  drain();
  expect(results.pop()).toEqual([0, 0]);
});

test('a batch is refused whole unless the draft that it commits has arrived', async () => {
  const { node, drain } = await open();
  const source = new Rig({ maxValueBytes: 16 * 1024 });
  source.nowMs = node.timers.nowMs();
  grow(source, TYPE_LIST, 'new', [0, 600]);
  const parts = [...partsOf(source, 'new')];
  const version = firstVersionAt(source.nowMs + 1);
  const removal = encodeFrame([{ op: OP.MERGE, key: 'old', version, flags: FLAG.TOMBSTONE }]);
  const apply = (...requests: Uint8Array[]) => {
    let result: number | undefined;
    node.pipeline.applyBatch(Buffer.concat(requests), (status) => {
      result = status;
    });
    drain();
    return [result, ...node.other.scan()];
  };
  node.other.set('old', 'v');
  expect(apply(removal, ...parts.slice(-1))).toEqual([STATUS.BEHIND, 'old']);
  apply(...parts.slice(0, 1));
  expect(apply(removal, ...parts.slice(2))).toEqual([STATUS.BEHIND, 'old']);
  apply(...parts.slice(0, 2));
  expect(apply(removal, ...parts.slice(2))).toEqual([STATUS.OK, 'new']);
});

test('a batch is refused whole unless the values that it renews are there', async () => {
  const { node, results, apply, drain } = await open();
  const put = {
    key: 'session',
    value: new Uint8Array(1000),
    version: firstVersionAt(node.timers.nowMs()),
  };
  const source = new Rig({ feedBytes: MIB, maxValueBytes: 1024 });
  source.store.publish(true);
  source.call({ op: OP.MERGE, ...put });
  source.call({ op: OP.TOUCH, key: put.key });
  const feed = source.arena.openFeed(0);
  while (feed.next() && feed.kind !== 'edit');
  const renewal = { key: put.key, flags: FLAG.EDIT_RECORD, value: feed.value().slice() };
  apply([...values(1, 1), renewal]);
  drain();
  expect([results.pop(), node.other.scan()]).toEqual([[STATUS.BEHIND], []]);
  apply([put, renewal]);
  apply([renewal]);
  drain();
  expect(results).toEqual([
    [0, 0, 0],
    [0, 0],
  ]);
});

test('other requests are served while a batch builds a very large tree', async () => {
  const { node, results, apply, drain } = await open();
  const list = { key: 'list', encoding: TYPE_LIST };
  apply([{ ...list, value: pack(TYPE_LIST, Array(40_000).fill({ member: Buffer.from('e') })) }]);
  drain();
  // The record's digest is wrong, which shows only once there is a tree.
  const value = editRecord(node.versionOf('list'), [4, 0]);
  apply([{ ...list, flags: FLAG.EDIT_RECORD, value }, ...values(4, 1)]);
  expect([node.run(call('llen list')), results.length]).toEqual([[':40000'], 1]);
  drain();
  expect(results[1]?.sort()).toEqual([0, 0, 0, 0, 0, STATUS.BEHIND]);
});
