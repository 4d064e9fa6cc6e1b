import { expect, test } from 'vitest';
import { type BlockLocation, NO_LOCATION } from '../../../src/persistence/format/location.js';
import { encodeTierRequest } from '../../../src/persistence/tier/locationFrame.js';
import type { RecordLookup } from '../../../src/persistence/tier/recordReader.js';
import { ABANDONED, FULL, WalState } from '../../../src/persistence/wal/walState.js';
import type { TierLink } from '../../../src/pipeline/executor.js';
import { COUNTER } from '../../../src/pipeline/sharedState.js';
import { FrameWriter } from '../../../src/protocol/frameWriter.js';
import type { Request } from '../../../src/protocol/request.js';
import { STATUS } from '../../../src/protocol/status.js';
import { OP_LOCATE } from '../../../src/protocol/wire.js';
import { BACKUP } from '../../../src/security/principal.js';
import { frameOf, get, set } from '../../e2e/support/rawSocket.js';
import { PipelineHarness, type RecordingSession } from '../../support/pipelineHarness.js';
import { concat, encodeStub, FLAG, OP } from '../../support/wire.js';
import { errorOf } from '../persistence/support/faultyDevice.js';

const MIB = 1024 * 1024;
const VERSION = 1_700_000_000_000n << 22n;
const LENGTH = 500;

const valueFor = (key: string): Buffer => Buffer.alloc(LENGTH, `${key}.`);
/** Lets completed reads run their continuations. */
const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

interface PendingDiskRead {
  readonly lookup: RecordLookup;
  readonly complete: (value: Uint8Array | undefined) => void;
  readonly fail: (error: Error) => void;
}

/** A pipeline with a disk tier whose reads are completed by the test. */
class TierHarness {
  readonly reads: PendingDiskRead[] = [];
  readonly harness: PipelineHarness;
  /** The expiry of the stubs that are added. */
  expiryMs = 0;
  readonly #node: RecordingSession;

  constructor(arenas = 1, walState?: WalState) {
    const read: TierLink['reader']['read'] = (lookup, use) =>
      new Promise((resolve, fail) => {
        const complete = (value: Uint8Array | undefined): void =>
          resolve(value === undefined ? undefined : use(value));
        this.reads.push({ lookup, complete, fail });
      });
    const log = walState && { walState, secrets: [] };
    this.harness = new PipelineHarness(arenas, 64 * MIB, MIB, log, { read });
    this.#node = this.harness.session();
    this.#node.principal = BACKUP;
  }

  /** Adds stubs: keys whose values are only on disk. */
  addStubs(...keys: string[]): void {
    this.addStubsOfLength(LENGTH, ...keys);
  }

  addStubsOfLength(length: number, ...keys: string[]): void {
    const stubs = keys.map((key, n) => {
      const item = { key: Buffer.from(key), version: VERSION, expiryMs: this.expiryMs, kind: 1 };
      return encodeStub(item, { file: 4, offset: 128 + 8 * n }, length);
    });
    this.harness.pipeline.submit(this.#node, concat(stubs));
    this.harness.timers.runUntilIdle();
    expect(this.#node.responses.map(({ status }) => status)).toEqual(keys.map(() => 0));
  }

  /** Changes the location of a stub. */
  locate(key: string, location: BlockLocation): void {
    const frame = new FrameWriter();
    encodeTierRequest(frame, OP_LOCATE, { key: Buffer.from(key), version: VERSION }, location);
    this.harness.pipeline.submit(this.#node, frame.frame());
    this.harness.timers.runUntilIdle();
  }

  send(session: RecordingSession, ...requests: Request[]): void {
    this.harness.pipeline.submit(session, frameOf(...requests));
    this.harness.timers.runUntilIdle();
  }

  /** Completes all pending disk reads. */
  async serve(
    value: (lookup: RecordLookup) => Uint8Array | undefined = storedValue,
  ): Promise<void> {
    for (const { lookup, complete } of this.reads.splice(0)) complete(value(lookup));
    await this.#settle();
  }

  /** Fails all pending disk reads. */
  async fail(code: string): Promise<void> {
    for (const { fail } of this.reads.splice(0)) fail(errorOf(code, 'read'));
    await this.#settle();
  }

  async #settle(): Promise<void> {
    await tick();
    this.harness.timers.runUntilIdle();
  }
}

const storedValue = ({ key }: RecordLookup): Uint8Array => valueFor(Buffer.from(key).toString());
const seen = (session: RecordingSession): unknown[] =>
  session.responses.map(({ id, status, hasValue, body }) => {
    return [id, status, hasValue ? Buffer.from(body).toString() : undefined];
  });
/** The order of responses from different arenas is unspecified. */
const inOrder = (session: RecordingSession): unknown[] => seen(session).sort();
const touch = (id: number, key: string): Request => ({ opcode: OP.TOUCH, id, key });

test('a value on disk is returned with its absolute expiry on request', async () => {
  const disk = new TierHarness();
  disk.expiryMs = Date.UTC(2040, 0, 1);
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, { ...get(1, 'a'), flags: FLAG.WITH_META | FLAG.WITH_EXPIRY });
  await disk.serve();
  expect(session.responses).toMatchObject([{ status: STATUS.OK, expiryMs: disk.expiryMs }]);
});

test('an inspected value stays on disk', async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, { ...get(1, 'a'), flags: FLAG.INSPECT });
  await disk.serve();
  expect(seen(session)).toEqual([[1, 0, valueFor('a').toString()]]);
  expect(disk.harness.store.stats().tier).toMatchObject({ items: 1, promoted: 0 });
});

test.each([1, 3])('a value on disk is read, returned and promoted (%i arenas)', async (arenas) => {
  const disk = new TierHarness(arenas);
  const { harness } = disk;
  disk.addStubs('a', 'b');
  const [session, other] = [harness.session(), harness.session()];
  disk.send(session, get(1, 'a'), get(2, 'absent'), set(3, 'c', 'C'), get(4, 'c'));
  // Requests that do not need the disk are not delayed.
  expect(inOrder(session)).toEqual([
    [2, 1, undefined],
    [3, 0, undefined],
    [4, 0, 'C'],
  ]);
  disk.send(other, get(1, 'a'), get(2, 'b'));
  expect([harness.pipeline.idle, harness.pipeline.done]).toEqual([true, false]);
  // Both sessions request "a", which is read once.
  expect(disk.reads.map(({ lookup }) => lookup)).toMatchObject([
    { file: 4, offset: 128, version: VERSION, key: Uint8Array.from(Buffer.from('a')) },
    { file: 4, offset: 136, version: VERSION, key: Uint8Array.from(Buffer.from('b')) },
  ]);
  await disk.serve();
  expect(seen(session)[3]).toEqual([1, 0, valueFor('a').toString()]);
  expect(inOrder(other)).toEqual([
    [1, 0, valueFor('a').toString()],
    [2, 0, valueFor('b').toString()],
  ]);
  expect(harness.pipeline.done).toBe(true);
  disk.send(session, get(5, 'a'));
  expect(seen(session)[4]).toEqual([5, 0, valueFor('a').toString()]);
  expect(disk.reads).toEqual([]);
  const { tier } = harness.store.stats();
  expect(tier).toMatchObject({ items: 0, requested: 3, promoted: 2 });
  expect(harness.counters[COUNTER.tierHits]).toBe(3);
});

test('a request that runs while a disk read ends gets a read of its own', async () => {
  const disk = new TierHarness();
  const { pipeline, lane } = disk.harness;
  const value = Buffer.alloc(MIB, 'a');
  disk.addStubsOfLength(MIB, 'a');
  const [first, late] = [disk.harness.session(), disk.harness.session()];
  disk.send(first, get(1, 'a'));
  pipeline.submit(late, frameOf(get(1, 'a')));
  // The promotion does not fit in the inbox, which is therefore executed at once.
  const filler = frameOf(set(2, 'b', 'b'.repeat(1000)));
  while (lane.queuedBytes + MIB < (lane.arenaLanes[0]?.inbox().length ?? 0))
    pipeline.submit(first, filler);
  await disk.serve(() => value);
  expect(disk.reads).toHaveLength(1);
  await disk.serve(() => value);
  expect(late.responses.map(({ body }) => body.length)).toEqual([MIB]);
  expect(pipeline.done).toBe(true);
});

test('a read returns the value as of its execution, despite later writes', async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, get(1, 'a'), set(2, 'a', 'new'), get(3, 'a'));
  await disk.serve();
  expect(seen(session)).toEqual([
    [2, 0, undefined],
    [3, 0, 'new'],
    [1, 0, valueFor('a').toString()],
  ]);
  disk.send(session, get(4, 'a'));
  expect(seen(session)[3]).toEqual([4, 0, 'new']);
});

test("a write that needs the value holds its session's later requests", async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const [session, other] = [disk.harness.session(), disk.harness.session()];
  disk.send(session, touch(1, 'a'), set(2, 'b', 'B'));
  expect(seen(session)).toEqual([]);
  disk.send(session, get(3, 'b'));
  disk.send(other, set(1, 'b', 'between'), get(2, 'b'));
  expect(seen(other)).toEqual([
    [1, 0, undefined],
    [2, 0, 'between'],
  ]);
  await disk.serve();
  expect(seen(session)).toEqual([
    [1, 0, undefined],
    [2, 0, undefined],
    [3, 0, 'B'],
  ]);
  disk.send(session, get(4, 'a'));
  expect(seen(session)[3]).toEqual([4, 0, valueFor('a').toString()]);
  expect(disk.reads).toEqual([]);
});

test('an unreadable value is dropped and reported as missing', async () => {
  const disk = new TierHarness();
  disk.addStubs('a', 'b');
  const session = disk.harness.session();
  disk.send(session, get(1, 'a'), touch(2, 'b'));
  await disk.serve(() => undefined);
  await disk.serve(() => undefined);
  expect(seen(session)).toEqual([
    [2, 1, undefined],
    [1, 1, undefined],
  ]);
  expect(disk.reads).toEqual([]);
  expect(disk.harness.store.stats().tier).toMatchObject({ items: 0, dropped: 2 });
  expect(disk.harness.counters[COUNTER.tierLost]).toBe(2);
});

test.each([1, 3])('EMFILE fails requests but keeps the keys (%i arenas)', async (arenas) => {
  const disk = new TierHarness(arenas);
  const { harness } = disk;
  disk.addStubs('a', 'b', 'c', 'd');
  const [reader, session] = [harness.session(), harness.session()];
  disk.send(reader, get(1, 'a'));
  disk.send(session, touch(1, 'b'), touch(2, 'c'), touch(3, 'd'), get(4, 'a'), set(5, 'e', 'E'));
  for (let round = 0; round < 4; round++) await disk.fail('EMFILE');
  expect(seen(reader)).toEqual([[1, STATUS.INTERNAL, undefined]]);
  expect(inOrder(session)).toEqual([
    [1, STATUS.INTERNAL, undefined],
    [2, STATUS.INTERNAL, undefined],
    [3, STATUS.INTERNAL, undefined],
    [4, STATUS.INTERNAL, undefined],
    [5, 0, undefined],
  ]);
  expect(harness.pipeline.done).toBe(true);
  expect(harness.counters[COUNTER.tierFailed]).toBeGreaterThanOrEqual(4);
  expect(harness.counters[COUNTER.tierLost]).toBe(0);
  disk.send(session, touch(6, 'b'), get(7, 'b'));
  await disk.serve();
  expect(seen(session).slice(5)).toEqual([
    [6, 0, undefined],
    [7, 0, valueFor('b').toString()],
  ]);
});

test('a merge replaces a value that is temporarily unreadable', async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  session.principal = BACKUP;
  const merged = { version: VERSION, encoding: 1, value: valueFor('b') };
  disk.send(session, { opcode: OP.MERGE, id: 1, flags: FLAG.VERSION, key: 'a', ...merged });
  await disk.fail('EMFILE');
  disk.send(session, get(2, 'a'));
  expect(seen(session)).toEqual([
    [1, 0, undefined],
    [2, 0, valueFor('b').toString()],
  ]);
});

test.each(['ENOENT', 'EIO'])('a request runs again after its value is lost (%s)', async (code) => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, get(1, 'a'));
  await disk.fail(code);
  expect(seen(session)).toEqual([[1, STATUS.NOT_FOUND, undefined]]);
  expect(disk.harness.counters[COUNTER.tierFailed]).toBe(0);
});

test('a value relocated during the read is read from its new location', async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, get(1, 'a'));
  disk.locate('a', { file: 9, offset: 800 });
  await disk.serve(() => undefined);
  expect(disk.reads[0]?.lookup).toMatchObject({ file: 9, offset: 800 });
  await disk.serve();
  expect(seen(session)).toEqual([[1, 0, valueFor('a').toString()]]);
});

/** Sends a read and then a write of a key that was evicted before the log wrote it. */
async function readUnlogged() {
  const walState = WalState.create();
  const disk = new TierHarness(1, walState);
  disk.addStubs('a');
  disk.locate('a', NO_LOCATION);
  const session = disk.harness.session();
  const earlier = walState.beginCommit();
  disk.send(session, get(1, 'a'), set(2, 'a', 'later'));
  walState.markWritten(0, earlier);
  walState.unlock();
  await disk.serve();
  expect([disk.reads, session.responses]).toEqual([[], []]);
  const responses = async (): Promise<unknown[]> => {
    while (session.responses.length < 2) await disk.serve();
    return inOrder(session);
  };
  return { walState, disk, responses };
}

test('a read waits for the commit that gives its value a location', async () => {
  const { walState, disk, responses } = await readUnlogged();
  const commit = walState.beginCommit();
  disk.locate('a', { file: 9, offset: 800 });
  walState.markWritten(0, commit);
  walState.unlock();
  expect(await responses()).toEqual([
    [1, STATUS.OK, valueFor('a').toString()],
    [2, STATUS.OK, undefined],
  ]);
  expect(disk.harness.counters[COUNTER.tierLost]).toBe(0);
});

test.each([
  ['fails if the disk is full', FULL, STATUS.INTERNAL],
  ['misses if the log is abandoned', ABANDONED, STATUS.NOT_FOUND],
] as const)('a read that waits for the log %s', async (_, logStatus, status) => {
  const { walState, responses } = await readUnlogged();
  walState.status = logStatus;
  expect((await responses())[0]).toEqual([1, status, undefined]);
});

test('a session with many reads is paused, and a closed one is skipped', async () => {
  const disk = new TierHarness();
  const keys = Array.from({ length: 700 }, (_, n) => `key ${n}`);
  disk.addStubs(...keys);
  const [greedy, closed] = [disk.harness.session(), disk.harness.session()];
  disk.send(greedy, ...keys.map((key, n) => get(n, key)));
  disk.send(closed, get(0, 'key 0'));
  disk.harness.pipeline.close(closed);
  expect(greedy.isPaused).toBe(true);
  for (let round = 0; round < 200 && greedy.responses.length < 700; round++) {
    expect(disk.reads.length).toBeLessThanOrEqual(16);
    await disk.serve();
  }
  expect(greedy.responses).toHaveLength(700);
  expect(closed.responses).toEqual([]);
  expect(greedy.isPaused).toBe(false);
  for (const { id, body } of greedy.responses) {
    expect(Buffer.from(body).equals(valueFor(`key ${id}`))).toBe(true);
  }
  expect(disk.harness.pipeline.done).toBe(true);
  expect(disk.harness.failures).toEqual([]);
});

test('disk reads stop for a session that does not read its responses', async () => {
  const disk = new TierHarness();
  const { harness } = disk;
  const keys = Array.from({ length: 40 }, (_, n) => `key ${n}`);
  disk.addStubsOfLength(MIB, ...keys);
  const session = harness.session();
  session.capacity = 0;
  disk.send(session, ...keys.map((key, n) => get(n, key)));
  const value = Buffer.alloc(MIB, 'x');
  for (let round = 0; round < 50; round++) await disk.serve(() => value);
  expect(session.responses.length).toBeGreaterThan(4);
  expect(session.responses.length).toBeLessThan(10);
  session.capacity = Number.POSITIVE_INFINITY;
  harness.pipeline.resume(session);
  harness.timers.runUntilIdle();
  for (let round = 0; round < 50; round++) await disk.serve(() => value);
  expect(session.responses.map(({ id }) => id).sort((a, b) => a - b)).toEqual(
    keys.map((_, n) => n),
  );
});

test('the version is returned with the value only when requested', async () => {
  const disk = new TierHarness();
  disk.addStubs('a');
  const session = disk.harness.session();
  disk.send(session, get(1, 'a'), { ...get(2, 'a'), flags: 0 });
  await disk.serve();
  expect(session.responses[0]).toMatchObject({ id: 1, status: 0, version: VERSION, encoding: 1 });
  expect(session.responses[1]).toMatchObject({ id: 2, status: 0, version: undefined, encoding: 1 });
});
