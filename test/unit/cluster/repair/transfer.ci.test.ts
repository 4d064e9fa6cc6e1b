/** Transfers between two stores, over a link whose delay and bandwidth are simulated. */
import { describe, expect, test } from 'vitest';
import { ALL_DATABASES } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { attempt, pause, runTask, type Task } from '../../../../src/base/task.js';
import { TokenBucket } from '../../../../src/base/tokenBucket.js';
import type { DurableContext } from '../../../../src/cluster/durable/context.js';
import { KeyComparison, RecordBuffer } from '../../../../src/cluster/durable/keyComparison.js';
import { recordsOf } from '../../../../src/cluster/durable/partitionLogs.js';
import {
  localBatchSender,
  requestSenderOf,
  type StoreLink,
} from '../../../../src/cluster/repair/batches.js';
import { type TransferOptions, transfer } from '../../../../src/cluster/repair/transfer.js';
import { MAX_WINDOW_BYTES } from '../../../../src/cluster/repair/transferWindow.js';
import { TOMBSTONE_GRACE_MS } from '../../../../src/cluster/replication/replicatedWrite.js';
import { UNKNOWN } from '../../../../src/persistence/wal/positionTable.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { MIB, Rig } from '../../../support/rig.js';
import { seed } from '../../../support/seed.js';
import { FIRST_VERSION } from '../../../support/testReplica.js';
import { FLAG, OP } from '../../../support/wire.js';

const FAR_MS = 60;
const PAGE_BYTES = 193 * 1024;

/** Counts what is under way. Its responses share the bandwidth, and keep their order. */
class Link {
  isCut = false;
  receivedBytes = 0;
  maxRequests = 0;
  maxBytes = 0;
  maxDelayMs = 0;
  readonly store: StoreLink;
  #requests = 0;
  #bytes = 0;
  #freeAtMs = 0;

  constructor(timers: ManualTimers, rig: Rig, roundTripMs: number, bytesPerMs = Infinity) {
    const send = localBatchSender((frame, callback) => {
      const responses = Buffer.concat(rig.send(frame.slice()).map(({ bytes }) => bytes));
      const nowMs = timers.monotonicMs();
      this.#freeAtMs = Math.max(this.#freeAtMs, nowMs) + responses.length / bytesPerMs;
      const delayMs = this.#freeAtMs + roundTripMs - nowMs;
      this.#bytes += responses.length;
      this.maxBytes = Math.max(this.maxBytes, this.#bytes);
      this.maxRequests = Math.max(this.maxRequests, ++this.#requests);
      this.maxDelayMs = Math.max(this.maxDelayMs, delayMs);
      timers.after(delayMs, () => {
        this.#requests--;
        this.#bytes -= responses.length;
        this.receivedBytes += responses.length;
        callback(responses);
      });
      return () => {};
    });
    const sendBatch: StoreLink['sendBatch'] = (batch) =>
      this.isCut ? void timers.after(1, () => batch.done(false)) : send(batch);
    this.store = { sendBatch, send: requestSenderOf(sendBatch) };
  }
}

function open(arenas = 1): Rig {
  return new Rig({ build: 'release', memoryBytes: 72 * MIB, arenas });
}

function fill(rig: Rig, keys: number, bytesOf: (n: number) => number | undefined): Rig {
  for (let n = 0; n < keys; n++) {
    const bytes = bytesOf(n);
    if (bytes === undefined) continue;
    const [key, value] = [`key ${n}`, Buffer.alloc(bytes, n)];
    rig.call({ op: OP.MERGE, key, value, version: FIRST_VERSION, flags: FLAG.VERSION });
  }
  return rig;
}

/** Runs a task to its end, and returns whether it is complete and how long it has taken. */
function run(timers: ManualTimers, task: Task<unknown>) {
  const startMs = timers.monotonicMs();
  let isComplete: boolean | undefined;
  runTask(attempt(task), (result) => {
    isComplete = result;
  });
  while (isComplete === undefined) timers.advance(1);
  return { isComplete, elapsedMs: timers.monotonicMs() - startMs };
}

class Fixture {
  readonly timers = new ManualTimers();
  readonly link: Link;
  readonly target: Rig;

  constructor(source: Rig, roundTripMs: number, bytesPerMs?: number, target = open()) {
    this.link = new Link(this.timers, source, roundTripMs, bytesPerMs);
    this.target = target;
  }

  get keys(): number {
    return this.target.store.stats().items;
  }

  transfer(options: Partial<TransferOptions> = {}) {
    const { timers, link, target } = this;
    const local = new Link(timers, target, 0).store;
    const deps = {
      clock: timers,
      timers,
      source: link.store,
      target: local,
      store: { hasEvicted: false },
    };
    const defaults = { selection: {}, shouldContinue: () => true, onStep: () => 0 };
    return run(timers, transfer(deps, { ...defaults, expectsMissing: true, ...options }));
  }
}

/** About 24 MB each, which is 125 pages, or 48 fetches. */
const DATA: [name: string, keys: number, bytesOf: (n: number) => number, arenas?: number][] = [
  ['small values', 24_000, () => 1000],
  ['values of which few fit a page', 1200, () => 20_000],
  ['values that are fetched', 400, () => 60_000],
  ['small values among fetched ones', 18_000, (n) => (n % 100 === 0 ? 30_000 : 1000)],
  ['three arenas', 24_000, () => 1000, 3],
];

describe.each(DATA)('%s', (_, keys, bytesOf, arenas) => {
  const source = fill(open(arenas), keys, bytesOf);

  test('a long link takes few round trips, and carries each key once', () => {
    const fixture = new Fixture(source, FAR_MS);
    let offered = 0;
    const { elapsedMs } = fixture.transfer({
      onStep: (step) => {
        offered += step.keys;
        return 0;
      },
    });
    expect([fixture.keys, offered]).toEqual([keys, keys]);
    expect(elapsedMs / FAR_MS).toBeLessThan(30);
    expect(fixture.link.receivedBytes).toBeLessThan(26e6);
    expect(fixture.link.maxBytes).toBeLessThan(2 * MAX_WINDOW_BYTES);
  });

  test('a short link has one page under way, and one fetch', () => {
    const fixture = new Fixture(source, 1);
    fixture.transfer();
    expect(fixture.keys).toBe(keys);
    expect(fixture.link.maxRequests).toBeLessThanOrEqual(bytesOf(0) > 24_000 ? 2 : 1);
  });

  test('a narrow link is used well, and gets no long queue', () => {
    const bytesPerMs = 2000;
    const fixture = new Fixture(source, FAR_MS, bytesPerMs);
    const { elapsedMs } = fixture.transfer();
    expect(fixture.keys).toBe(keys);
    expect(fixture.link.receivedBytes / elapsedMs).toBeGreaterThan(0.6 * bytesPerMs);
    expect(fixture.link.maxDelayMs).toBeLessThan(1000);
  });

  test('it reads little ahead of a rate limit', () => {
    const fixture = new Fixture(source, FAR_MS);
    const limit = new TokenBucket(fixture.timers, { perSecond: MIB, burstSeconds: 1 });
    const startMs = fixture.timers.monotonicMs();
    fixture.transfer({
      onStep: ({ bytes }) => {
        const allowedBytes = MIB * (1 + (fixture.timers.monotonicMs() - startMs) / 1000);
        expect(fixture.link.receivedBytes).toBeLessThan(1.05 * allowedBytes + 2 * MIB);
        return Math.ceil(limit.take(bytes));
      },
    });
    expect(fixture.keys).toBe(keys);
  });

  test('it resumes at its cursor wherever the link fails', () => {
    const random = seededRandom(seed);
    const fixture = new Fixture(source, FAR_MS);
    let cursor = 0n;
    let failures = 0;
    const onStep: TransferOptions['onStep'] = (step) => {
      cursor = step.cursor;
      fixture.link.isCut ||= failures < 5 && random.below(10) === 0;
      return 0;
    };
    for (; !fixture.transfer({ cursor, onStep }).isComplete; failures++) fixture.link.isCut = false;
    expect(fixture.keys, `SEED=${seed}`).toBe(keys);
  });
});

/** 30 pages of offers or more. */
const LONG_KEYS = 120_000;

describe('a store that lacks one key in a hundred', () => {
  const whole = fill(open(), LONG_KEYS, () => 10);
  const lacking = () => fill(open(), LONG_KEYS, (n) => (n % 100 === 0 ? undefined : 10));

  test('is repaired in fewer round trips than there are pages', () => {
    const fixture = new Fixture(whole, FAR_MS, undefined, lacking());
    const { elapsedMs } = fixture.transfer({ expectsMissing: false });
    expect(fixture.keys).toBe(LONG_KEYS);
    expect(elapsedMs / FAR_MS).toBeLessThan(fixture.link.receivedBytes / PAGE_BYTES / 2);
  });

  test.each(['source', 'target'])('has its durable keys compared as fast at the %s', (self) => {
    const target = lacking();
    const { elapsedMs, records, surplus } = compareKeys(whole, target, self);
    // One page at a time would take three round trips for each.
    expect(elapsedMs / FAR_MS).toBeLessThan(30);
    expect(surplus).toEqual([]);
    const [entry] = records.takeEntries([[0, UNKNOWN]]);
    target.send(recordsOf(entry ?? expect.fail()));
    expect(target.store.stats().items).toBe(LONG_KEYS);
  });
});

test.each([
  { what: 'tombstone', flags: FLAG.TOMBSTONE },
  { what: 'value', flags: 0 },
])('a key is surplus if the source has a later $what that has expired, but is not swept', (it) => {
  const source = open();
  const write = { op: OP.MERGE, key: 'key 0', version: FIRST_VERSION + 10n };
  const flags = FLAG.VERSION | FLAG.EXPIRY | it.flags;
  source.call({ ...write, flags, expiryMs: source.nowMs + 1000 });
  source.nowMs += 2 * TOMBSTONE_GRACE_MS;
  const target = fill(open(), 1, () => 10);
  expect(compareKeys(source, target, 'source').surplus).toEqual(['key 0']);
});

/** Compares the durable keys of two stores on the node `self`. */
function compareKeys(source: Rig, target: Rig, self: string) {
  const timers = new ManualTimers();
  const local = new Link(timers, self === 'source' ? source : target, 0).store;
  const remote = new Link(timers, self === 'source' ? target : source, FAR_MS).store;
  const context = {
    clock: timers,
    timers,
    view: { self, unsharded: 0, durable: ALL_DATABASES },
    client: { storeOf: () => remote },
    sendLocal: local.send,
    sendLocalBatch: local.sendBatch,
  } as unknown as DurableContext;
  const records = new RecordBuffer();
  const surplus: string[] = [];
  const comparison = new KeyComparison(context, {
    source: 'source',
    target: 'target',
    partitions: { has: () => true },
    records,
    onOversized: () => expect.fail(),
    onSurplus({ key }) {
      surplus.push(Buffer.from(key).toString());
      return pause(timers, 0);
    },
    onStep: () => pause(timers, 0),
    shouldContinue: () => true,
  });
  return { elapsedMs: run(timers, comparison.run()).elapsedMs, records, surplus };
}
