import { expect, test } from 'vitest';
import { firstVersionAt } from '../../../src/base/versionTime.js';
import { STATUS } from '../../../src/protocol/status.js';
import { markCut } from '../../../src/store/consistentCut.js';
import { CallFixture, call } from '../../support/callFixture.js';
import { MIB } from '../../support/rig.js';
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
