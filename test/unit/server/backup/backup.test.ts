import { expect, it } from 'vitest';
import { systemRuntime } from '../../../../src/base/runtime.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { BackupReader } from '../../../../src/persistence/backup/backupReader.js';
import { NO_KEYS } from '../../../../src/persistence/disk/encryption.js';
import type { Pipeline } from '../../../../src/pipeline/pipeline.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { toLatin1 } from '../../../../src/protocol/text.js';
import {
  FLAG_CURSOR,
  FLAG_EXPIRY,
  FLAG_VERSION,
  OP_DUMP_SHARD,
  OP_MERGE,
  OP_SET,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
  TYPE_LIST,
} from '../../../../src/protocol/wire.js';
import { Backup } from '../../../../src/server/backup/backup.js';
import { ClusterItems } from '../../../../src/server/backup/clusterItems.js';
import { type Selection, selectSources } from '../../../../src/server/backup/sourceNodes.js';
import { fingerprintOf, grow, mergeAll } from '../../../support/parts.js';
import { Rig } from '../../../support/rig.js';
import { ClusterFixture } from './clusterFixture.js';

/** Ten keys, which take several pages. */
const SHARD = Buffer.concat(
  [...'0123456789'].map((key) =>
    requestFrame({ id: 0, opcode: OP_SET, key, value: 'v'.repeat(30_000) }),
  ),
);

/** Backs up shards 0 and 2 for a slow reader. The first requests get `statuses`. */
async function backUp(statuses: number[]) {
  const asked: number[] = [];
  const submit = (_: unknown, frame: Uint8Array): void => {
    const request = new RequestReader(frame);
    request.next();
    const shard = Number(request.field(FLAG_CURSOR));
    asked.push(shard);
    const head = { id: 0, opcode: OP_DUMP_SHARD, status: statuses.shift() ?? STATUS.OK };
    const flags = RESPONSE_CURSOR | RESPONSE_HAS_VALUE;
    const response = responseMessage({
      ...head,
      flags,
      cursor: BigInt((shard + 1) % 3),
      body: SHARD,
    });
    systemRuntime.timers.soon(() => backup.deliver(response, 0));
  };
  const reader = new BackupReader(Infinity, () => {});
  const write = (bytes: Uint8Array): boolean => {
    reader.push(bytes);
    systemRuntime.timers.soon(() => backup.onDrain());
    return false;
  };
  const failures: (string | undefined)[] = [];
  const backup = new Backup({
    ...systemRuntime,
    pipeline: { open() {}, close() {}, resume() {}, submit } as unknown as Pipeline,
    clusterItems: (async function* () {})(),
    shards: { count: 3, skipped: [1] },
    salt: new Uint8Array(32),
    keys: NO_KEYS,
    stream: { write, end: () => reader.finish(), abort() {} },
    done: (failure) => failures.push(failure?.message),
  });
  await backup.run();
  return { asked, failures, items: reader.items };
}

it('copies the selected strong shards, and asks again for a busy one', async () => {
  expect(await backUp([STATUS.BUSY])).toEqual({
    asked: [0, 0, 2],
    failures: [undefined],
    items: 20,
  });
});

it('fails after three attempts to read a shard', async () => {
  const { failures } = await backUp([STATUS.BUSY, STATUS.BUSY, STATUS.UNAVAILABLE]);
  expect(failures).toEqual(['failed to read strong shard 0: UNAVAILABLE']);
});

it("copies a node's live items of any size, with their versions and expiry times", async () => {
  const cluster = new ClusterFixture('a', 1);
  const { pipeline, timers } = cluster.node('a').harness;
  const items = Array.from({ length: 600 }, (_, n) => ({
    key: `key ${n}`,
    value: 'v'.repeat(n % 50 === 0 ? 100 * n : n),
    version: firstVersionAt(timers.nowMs() - n),
    expiryMs: n % 2 === 0 ? 0 : timers.nowMs() + 60_000 + n,
    encoding: n % 3,
  }));
  for (const item of items) {
    const flags = FLAG_VERSION | (item.expiryMs === 0 ? 0 : FLAG_EXPIRY);
    pipeline.callLocal(requestFrame({ id: 0, opcode: OP_MERGE, flags, ...item }), () => {});
    cluster.put('a', `deleted ${item.key}`);
  }
  const copies: typeof items = [];
  const reader = new BackupReader(Infinity, (record) => {
    const { expiryMs, encoding } = record;
    const [key, value] = [toLatin1(record.key()), toLatin1(record.value())];
    copies.push({ key, value, version: record.version(), expiryMs, encoding });
  });
  const write = (bytes: Uint8Array): boolean => {
    reader.push(bytes);
    return true;
  };
  const backup = new Backup({
    clock: timers,
    timers,
    pipeline,
    clusterItems: undefined,
    shards: { count: 1, skipped: [0] },
    salt: new Uint8Array(32),
    keys: NO_KEYS,
    stream: { write, end() {}, abort() {} },
    done() {},
  });
  await cluster.run(backup.run());
  reader.finish();
  expect(copies.sort((a, b) => Number(b.version - a.version))).toEqual(items);
});

it.each(['node', 'cluster'])('of a %s outlasts the snapshot of a collection', async (scope) => {
  const cluster = new ClusterFixture('a', 1);
  const { harness, deps } = cluster.node('a');
  const { pipeline, timers, store } = harness;
  const [source, target] = [new Rig({}, 1, store), new Rig()];
  source.nowMs = timers.nowMs();
  grow(source, TYPE_LIST, 'k', [0, 1200], 1000);
  let parts = 0;
  const reader = new BackupReader(Infinity, (record) => {
    const fields = { key: record.key(), value: record.value(), version: record.version() };
    const merge = { id: 0, opcode: OP_MERGE, flags: FLAG_VERSION, encoding: record.encoding };
    mergeAll(target, [requestFrame({ ...merge, ...fields })]);
    if (++parts !== 3) return;
    source.nowMs += 70_000;
    source.lane.sweep(source.nowMs, 1);
    grow(source, TYPE_LIST, 'k', [0, 1]);
  });
  const write = (bytes: Uint8Array): boolean => {
    reader.push(bytes);
    return true;
  };
  const selection = (await cluster.run(selectSources(deps))) as Selection;
  const backup = new Backup({
    clock: timers,
    timers,
    pipeline,
    clusterItems: scope === 'node' ? undefined : new ClusterItems(deps, selection).batches(),
    shards: { count: 1, skipped: [0] },
    salt: new Uint8Array(32),
    keys: NO_KEYS,
    stream: { write, end() {}, abort() {} },
    done() {},
  });
  cluster.tickMs = 10;
  await cluster.run(backup.run());
  reader.finish();
  expect([reader.items, fingerprintOf(target, 'k')]).toEqual([1, fingerprintOf(source, 'k')]);
});
