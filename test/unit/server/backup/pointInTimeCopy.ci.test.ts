import { expect, it, onTestFinished } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { RecordCursor } from '../../../../src/persistence/format/record.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { FLAG_VERSION, OP_MERGE, TYPE_LIST } from '../../../../src/protocol/wire.js';
import { ChangedKeys } from '../../../../src/server/backup/changedKeys.js';
import { PointInTimeCopy } from '../../../../src/server/backup/pointInTimeCopy.js';
import { ChangeRecorder } from '../../../../src/services/watch/changeRecorder.js';
import { ChangeRing } from '../../../../src/services/watch/changeRing.js';
import { fingerprintOf, grow, mergeAll } from '../../../support/parts.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { Rig } from '../../../support/rig.js';

const MIB = 1024 * 1024;

/** A node with an oversized list, and a function that copies it and calls back for each part. */
function setUp() {
  const harness = new PipelineHarness(1, 64 * MIB, MIB, undefined, undefined, []);
  const { store, timers, lane, pipeline } = harness;
  const runtime = { clock: timers, timers, random: seededRandom(1) };
  const recorder = new ChangeRecorder({ ...runtime, store, ring: ChangeRing.create() });
  onTestFinished(() => recorder.stop());
  const source = new Rig({}, 1, store);
  source.nowMs = timers.nowMs();
  grow(source, TYPE_LIST, 'k', [0, 1200], 1000);
  const state = { isCurrent: true };
  const share = { database: 0, selection: {}, has: () => true, isCurrent: () => state.isCurrent };
  const copy = new PointInTimeCopy({ ...runtime, store, lane, pipeline, recorder }, share);

  async function read(onPart: (count: number) => void): Promise<Rig> {
    const target = new Rig();
    const record = new RecordCursor();
    let parts = 0;
    for await (const page of copy.pages()) {
      for (record.reset(page, 0, page.length); record.next(); ) {
        if (record.kind === 'remove') continue;
        const fields = { key: record.key(), value: record.value(), version: record.version() };
        const merge = { id: 0, opcode: OP_MERGE, flags: FLAG_VERSION, encoding: record.encoding };
        mergeAll(target, [requestFrame({ ...merge, ...fields })]);
        onPart(++parts);
      }
    }
    return target;
  }

  function run(onPart: (count: number) => void): Promise<Rig> {
    const ticker = setInterval(() => {
      timers.runUntilIdle();
      timers.advance(100);
    }, 1);
    return read(onPart).finally(() => clearInterval(ticker));
  }

  return { store, timers, source, state, run };
}

it('copies a tree as it was at the moment, and then turns the feeds off', async () => {
  const { store, timers, source, run } = setUp();
  const before = fingerprintOf(source, 'k');
  const target = await run((part) => grow(source, TYPE_LIST, 'k', [part, part + 1]));
  expect(fingerprintOf(target, 'k')).toBe(before);
  timers.advance(1000);
  expect(store.isPublishing('watch')).toBe(false);
});

it('chooses a later moment if the snapshot ends', async () => {
  const { source, run } = setUp();
  const target = await run((part) => {
    if (part !== 3) return;
    source.nowMs += 70_000;
    source.lane.sweep(source.nowMs, 1);
    grow(source, TYPE_LIST, 'k', [0, 1]);
  });
  expect(fingerprintOf(target, 'k')).toBe(fingerprintOf(source, 'k'));
});

it('takes no moment while the node does not serve the keys', async () => {
  const { state, run } = setUp();
  const copying = run(() => {});
  state.isCurrent = false;
  await expect(copying).rejects.toThrow('its master does not serve it');
});

it('gives up on too many changed keys, and on a clear of too many copied ones', () => {
  const changes = new ChangedKeys();
  const key = new Uint8Array(60_000);
  for (let n = 0; n < 600; n++) {
    changes.add(`${n}`.padEnd(key.length), 1n);
    changes.onCopied(key, 0, key.length);
  }
  expect([changes.failure, changes.size]).toEqual([expect.stringContaining('faster'), 0]);
  expect([...changes.takeCleared()]).toEqual([]);
  changes.onClear(2n);
  expect(() => [...changes.takeCleared()]).toThrow('too many keys');
});
