/** Resyncs between real stores, over links that fail, in virtual time. */

import { describe, expect, it } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { seededRandom } from '../../../../src/base/random.js';
import { TokenBucket } from '../../../../src/base/tokenBucket.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { RemoteCluster } from '../../../../src/cluster/remote/remoteCluster.js';
import { resyncBitOf } from '../../../../src/cluster/remote/resyncRequest.js';
import { withholdService } from '../../../../src/cluster/remote/withholdRequest.js';
import { localBatchSender } from '../../../../src/cluster/repair/batches.js';
import { Doubts } from '../../../../src/cluster/repair/doubt.js';
import { ReplicaState } from '../../../../src/cluster/shared/replicaState.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { Link, PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_VERSION,
  LEVEL_QUORUM,
  OP_CHECK_RESYNC,
  OP_CLEAR,
  OP_DELETE,
  OP_GET,
  OP_MERGE,
  OP_PURGE,
  OP_RESYNC,
  OP_SCAN,
  OP_WATCH_TOPOLOGY,
  OP_WITHHOLD,
  RESPONSE_HAS_VALUE,
} from '../../../../src/protocol/wire.js';
import { PEER } from '../../../../src/security/principal.js';
import { encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { PipelineHarness, RecordingSession } from '../../../support/pipelineHarness.js';
import { SILENT_LOG } from '../../../support/silentLog.js';
import { firstTopology, member } from '../support/clusters.js';

const replicaState = new ReplicaState(new Int32Array(new SharedArrayBuffer(64)));
const MIB = 1024 * 1024;
const HOUR_MS = 3_600_000;
const KEYS = 500;
const BIT = resyncBitOf('west', 'x');
const ignore = (): void => {};

function merge(node: PipelineHarness, key: string, version: bigint, value: string): void {
  const fields = { id: 0, opcode: OP_MERGE, flags: FLAG_VERSION, key, version, value };
  node.pipeline.callLocal(requestFrame(fields), ignore);
  node.timers.runUntilIdle();
}

function valueOn(node: PipelineHarness, key: string): string | undefined {
  let value: string | undefined;
  node.pipeline.callLocal(requestFrame({ id: 0, opcode: OP_GET, key }), (response) => {
    if (response?.status === STATUS.OK) value = Buffer.from(response.body()).toString();
  });
  node.timers.runUntilIdle();
  return value;
}

/** The only node of the remote cluster, and the network to it. */
class RemoteNode {
  node = new PipelineHarness(1, 64 * MIB, 4 * MIB);
  run = 1;
  /** The cursor of each scan request. */
  readonly cursors: bigint[] = [];
  /** Returns the status with which to refuse a request, if any. */
  refuse: (request: RequestReader) => number | undefined = () => undefined;
  /** The time that the responses to a frame of this size take. */
  delayMs = (_bytes: number): number => 500;
  readonly #links = new Set<PeerLinkDeps>();
  #connection = 0;
  #isUp = true;

  set(key: string, bytes = 1, aheadMs = -1000): void {
    const version = firstVersionAt(this.node.timers.nowMs() + aheadMs);
    merge(this.node, key, version, '\0'.repeat(bytes));
  }

  fill(prefix: string): void {
    for (let n = 0; n < KEYS; n++) this.set(`${prefix} ${n}`);
  }

  makeLink(deps: PeerLinkDeps): Link {
    const start = (): void => {
      this.#links.add(deps);
      deps.timers.soon(() => this.#connect(deps));
    };
    return { up: true, failed: false, start, drop: ignore, stop: () => this.#links.delete(deps) };
  }

  cut(): void {
    this.#isUp = false;
    this.#connection++;
    for (const link of [...this.#links]) link.onDown();
  }

  heal(): void {
    this.#isUp = true;
    for (const link of [...this.#links]) this.#connect(link);
  }

  #connect(link: PeerLinkDeps): void {
    if (this.#isUp) link.onUp((frame) => this.#receive(link, frame), String(this.run));
  }

  #receive(link: PeerLinkDeps, frame: Uint8Array): void {
    const responses: Uint8Array[] = [];
    for (const request = new RequestReader(frame); request.next(); )
      responses.push(this.#execute(request, frame.slice(request.at, request.end)));
    const bytes = new Uint8Array(Buffer.concat(responses));
    const connection = this.#connection;
    link.timers.after(this.delayMs(bytes.length), () => {
      if (connection !== this.#connection || !this.#links.has(link)) return;
      const reader = new ResponseReader();
      reader.reset(bytes);
      link.onResponses(reader);
    });
  }

  #execute(request: RequestReader, bytes: Uint8Array): Uint8Array {
    const { id, opcode } = request;
    if (opcode === OP_WATCH_TOPOLOGY) {
      const body = encodeTopology(firstTopology([member('x')]));
      return responseMessage({ id, opcode, status: STATUS.OK, flags: RESPONSE_HAS_VALUE, body });
    }
    if (opcode === OP_WITHHOLD) {
      const session = new RecordingSession(PEER);
      const { store, timers: clock } = this.node;
      withholdService({ store, clock }).handle(session, request, bytes);
      return responseMessage({
        id,
        opcode,
        status: session.responses[0]?.status ?? STATUS.INTERNAL,
      });
    }
    const isResync = opcode === OP_RESYNC || opcode === OP_CHECK_RESYNC;
    const status = isResync ? STATUS.OK : this.refuse(request);
    if (status !== undefined) return responseMessage({ id, opcode, status });
    if (opcode === OP_SCAN) this.cursors.push(request.field(FLAG_CURSOR) ?? 0n);
    let response = new Uint8Array();
    const end = this.node.pipeline.callLocalFrame(bytes, (received) => {
      response = received.slice();
    });
    this.node.timers.runUntilIdle();
    end();
    return response;
  }
}

function setUp() {
  const remote = new RemoteNode();
  remote.fill('key');
  const local = new PipelineHarness(1, 64 * MIB, MIB);
  const { timers, view, pipeline } = local;
  const store = {
    clearVersions: NO_CLEARS,
    isRejectingWrites: false,
    hasEvicted: false,
    highestVersion: 0n,
    highestEvictedVersion: 0n,
    hasEvictedEarly: (): boolean => store.hasEvicted,
    distrustRemoteCopies: ignore,
  };
  const warnings: object[] = [];
  view.identify('a');
  view.setTopology(firstTopology([member('a'), member('b')]));
  const senders = {
    sendLocal: pipeline.callLocal.bind(pipeline),
    sendLocalBatch: localBatchSender((frame, callback) => pipeline.callLocalFrame(frame, callback)),
  };
  const doubts = new Doubts({ ...senders, clock: timers, log: SILENT_LOG, isEmpty: true });
  const cluster = new RemoteCluster({
    name: 'west',
    localName: 'east',
    linkName: 'test',
    seeds: [{ host: 'seed', port: 1 }],
    clock: timers,
    timers,
    random: seededRandom(1),
    log: { debug: ignore, info: ignore, warn: (it) => void warnings.push(it), error: ignore },
    view,
    credentials: NO_CREDENTIALS,
    makeLink: (deps) => remote.makeLink(deps),
    progress: { ...ReplicationProgress.create(1, undefined, 500), replicaState },
    store,
    maxValueBytes: MIB,
    clocks: { minFutureVersion: 2n ** 64n },
    ...senders,
    doubts,
    bandwidth: new TokenBucket(timers, { perSecond: 1e9, burstSeconds: 1 }),
    fetchPeerContacts: async () => [],
    queueBytes: 0,
    hintBytes: MIB,
  });
  const run = async (spanMs: number, resyncRequests = 0): Promise<void> => {
    for (let ms = 0; ms < spanMs; ms += 250) {
      cluster.tick(timers.monotonicMs(), ms === 0 ? resyncRequests : 0);
      timers.runUntilIdle();
      timers.advance(250);
      remote.node.timers.advance(250);
      await new Promise(setImmediate);
    }
  };
  const runUntil = async (isDone: () => boolean): Promise<void> => {
    for (let step = 0; step < 2000 && !isDone(); step++) await run(250);
    expect(isDone()).toBe(true);
  };
  const settle = () => runUntil(() => cluster.report().state === 'replicating');
  const copied = (): number => cluster.report().resyncedItems;
  /** Runs until a page after the first has been copied, so that the pass has a cursor. */
  const startScan = async (): Promise<void> => {
    await runUntil(() => copied() > 0);
    const first = copied();
    await runUntil(() => copied() > first);
    expect(copied()).toBeLessThan(KEYS);
  };
  const steps = { run, runUntil, settle, startScan };
  return { remote, local, cluster, timers, store, doubts, warnings, copied, ...steps };
}

describe('an interrupted resync', () => {
  it('resumes at its cursor after a lost connection', async () => {
    const { remote, run, runUntil, startScan } = setUp();
    await startScan();
    remote.cut();
    await run(5_000);
    const earlier = remote.cursors.splice(0);
    remote.heal();
    await runUntil(() => remote.cursors.length > 0);
    expect(earlier.slice(1)).toContain(remote.cursors[0]);
  });

  it('resumes at its cursor after refused requests', async () => {
    const { remote, run, settle, startScan, copied } = setUp();
    await startScan();
    remote.refuse = () => STATUS.BUSY;
    await run(10_000);
    remote.refuse = () => undefined;
    await settle();
    expect([remote.cursors.lastIndexOf(0n), copied()]).toEqual([0, KEYS]);
  });

  it('starts over if the member has restarted, because the cursor is then invalid', async () => {
    const { remote, cluster, runUntil, startScan, copied } = setUp();
    await startScan();
    remote.cut();
    const before = copied();
    remote.node = new PipelineHarness();
    remote.run++;
    remote.fill('other');
    remote.heal();
    await runUntil(() => cluster.report().resyncs === 1);
    expect(copied() - before).toBe(KEYS);
  });

  it('is followed by another, for the writes behind its cursor', async () => {
    const { remote, cluster, run, runUntil, settle, startScan, copied } = setUp();
    await startScan();
    remote.fill('late');
    await run(250, BIT);
    await runUntil(() => cluster.report().resyncs === 1);
    expect(cluster.report().lagMs).toBeGreaterThan(0);
    expect(cluster.resyncBits).toEqual({ done: 0, pending: BIT });
    await settle();
    expect([copied(), cluster.report().lagMs]).toEqual([2 * KEYS, 0]);
    expect(cluster.resyncBits).toEqual({ done: BIT, pending: 0 });
  });

  it('completes, and advances the time of contact, on a link that keeps failing', async () => {
    const { remote, cluster, timers, run, copied } = setUp();
    for (let round = 0; round < 60; round++) {
      await run(4_000);
      remote.cut();
      remote.heal();
    }
    // A resync may have ended in the last round, and then the next one has only just become due.
    await run(250);
    const { lagMs, contact } = cluster.report();
    expect(copied()).toBe(KEYS);
    expect(lagMs).toBeGreaterThan(0);
    expect(lagMs).toBeLessThan(120_000);
    expect(timers.nowMs() - (contact?.timeMs ?? 0)).toBeLessThan(120_000);
  });
});

it('a resync takes the winner of two values with the same version', async () => {
  const { remote, local, settle, copied } = setUp();
  const version = firstVersionAt(local.timers.nowMs() - 1000);
  merge(local, 'won there', version, 'a');
  merge(remote.node, 'won there', version, 'b');
  merge(local, 'won here', version, 'b');
  merge(remote.node, 'won here', version, 'a');
  await settle();
  const values = ['won there', 'won here'].map((key) => valueOn(local, key));
  expect([values, copied()]).toEqual([['b', 'b'], KEYS + 1]);
});

describe('a resync is not stopped by', () => {
  it('a value that is too large for this node, whose older copy it removes', async () => {
    const { remote, local, settle, copied } = setUp();
    merge(local, 'large', firstVersionAt(local.timers.nowMs() - 2000), 'old');
    remote.set('large', 4 * MIB);
    await settle();
    expect([copied(), valueOn(local, 'large')]).toEqual([KEYS, undefined]);
  });

  it('a value that takes minutes to arrive', async () => {
    const { remote, settle, copied } = setUp();
    remote.set('large', MIB);
    remote.delayMs = (bytes) => (bytes > MIB ? 120_000 : 0);
    await settle();
    expect(copied()).toBe(KEYS + 1);
  });

  it('a value that the member cannot read, which counts as lag', async () => {
    const { remote, cluster, run, settle, copied } = setUp();
    // Like a value on disk, a large one is not part of a page.
    remote.set('key 7', MIB / 2, 1);
    remote.refuse = (request) =>
      Buffer.from(request.key()).toString() === 'key 7' ? STATUS.INTERNAL : undefined;
    await run(60_000);
    expect(copied()).toBe(KEYS - 1);
    expect(cluster.report().lagMs).toBeGreaterThan(55_000);
    remote.refuse = () => undefined;
    await settle();
    expect(copied()).toBe(KEYS);
  });

  it('a future timestamp, which it fetches when due although it was interrupted', async () => {
    const { remote, cluster, run, runUntil, settle, startScan, copied } = setUp();
    for (let n = 0; n < KEYS; n++) remote.set(`future ${n}`, 1, 60_000);
    await startScan();
    remote.refuse = () => STATUS.BUSY;
    await run(60_000);
    remote.refuse = () => undefined;
    await runUntil(() => cluster.report().resyncs === 1);
    expect(cluster.report().lagMs).toBeGreaterThan(0);
    await settle();
    expect(copied()).toBe(2 * KEYS);
  });
});

describe.each(['first', 'periodic'])(
  'the lag grows, and the cause is logged, if the %s',
  (kind) => {
    it.each(['declined by the member', 'rejected by this node'])('resync is %s', async (cause) => {
      const { remote, cluster, timers, store, warnings, run, settle } = setUp();
      if (kind === 'periodic') {
        await settle();
        timers.advance(HOUR_MS);
      }
      if (cause === 'rejected by this node') store.isRejectingWrites = true;
      else remote.refuse = ({ level }) => (level === LEVEL_QUORUM ? STATUS.UNAVAILABLE : undefined);
      await run(30_000);
      expect(cluster.report().state).toBe('resyncing');
      expect(cluster.report().lagMs).toBeGreaterThan(25_000);
      expect(warnings).toEqual([{ remote: 'west', peer: 'x', reason: expect.any(String) }]);
      store.isRejectingWrites = false;
      remote.refuse = () => undefined;
      await settle();
      expect(cluster.report().lagMs).toBe(0);
    });
  },
);

describe('after an outage in which this node has evicted its writes', () => {
  const OUTDATED = ['evicted', 'overwritten', 'written by both', 'written between outages'];

  /** The death of a peer loses its backlog. */
  async function setUpOutage(isLost: boolean) {
    const rig = setUp();
    const { remote, local, timers, store, run, settle } = rig;
    const write = (node: PipelineHarness, key: string): void =>
      merge(node, key, firstVersionAt(timers.nowMs()), 'v');
    for (const node of [local, remote.node])
      for (const key of ['evicted', 'overwritten', 'kept']) write(node, key);
    await settle();
    await run(5_000);
    remote.cut();
    await run(5_000);
    write(remote.node, 'written by both');
    remote.heal();
    write(remote.node, 'written between outages');
    remote.cut();
    await run(5_000);
    for (const key of OUTDATED) write(local, key);
    rig.doubts.noteWrites(timers.nowMs());
    // Without peers a delete leaves only a watermark, as the eviction of a new value does.
    for (const key of OUTDATED.filter((it) => it !== 'overwritten'))
      local.pipeline.callLocal(requestFrame({ id: 0, opcode: OP_DELETE, key }), ignore);
    Object.assign(store, { hasEvicted: true, highestEvictedVersion: local.store.highestVersion });
    if (isLost) local.view.setDown(['b']);
    await run(1_000);
    return { ...rig, served: () => OUTDATED.filter((key) => valueOn(remote.node, key)) };
  }

  it('the member serves no outdated key from the moment that it is connected', async () => {
    const { remote, cluster, served, runUntil } = await setUpOutage(true);
    remote.heal();
    await runUntil(() => {
      expect(served()).toEqual([]);
      return cluster.report().lagMs === 0;
    });
    expect(valueOn(remote.node, 'kept')).toBe('v');
  });

  it('the member drops a key whose evicted touch has the old version of its value', async () => {
    const { remote, local, store, settle } = await setUpOutage(true);
    const version = firstVersionAt(local.timers.nowMs() - 60_000);
    // The touch is the only write of the outage that counts as evicted.
    store.highestEvictedVersion = version + 1n;
    merge(remote.node, 'touched', version, 'v');
    merge(local, 'touched', version + 1n, 'v');
    // Without peers, the floor that a purge raises serves as the watermark.
    const purge = { opcode: OP_PURGE, flags: FLAG_VERSION, key: 'touched', version: version + 1n };
    local.pipeline.callLocal(requestFrame({ id: 0, ...purge }), ignore);
    remote.heal();
    await settle();
    expect([valueOn(remote.node, 'touched'), valueOn(remote.node, 'kept')]).toEqual([
      undefined,
      'v',
    ]);
  });

  it('a peer that is replaced by an empty node of its name has lost its backlog', async () => {
    const { remote, local, served, run } = await setUpOutage(false);
    const members = [member('a'), member('b', { instanceId: '00000000000000b1' })];
    local.view.setTopology({ ...firstTopology(members), version: 2 });
    await run(1_000);
    remote.heal();
    expect(served()).toEqual([]);
  });

  it('the member withholds its keys until an interrupted walk has ended', async () => {
    const { remote, served, run, settle } = await setUpOutage(true);
    remote.refuse = ({ opcode }) => (opcode === OP_SCAN ? STATUS.BUSY : undefined);
    remote.heal();
    await run(30_000);
    expect([served(), valueOn(remote.node, 'kept')]).toEqual([[], undefined]);
    remote.refuse = () => undefined;
    await settle();
    expect([served(), valueOn(remote.node, 'kept')]).toEqual([[], 'v']);
  });

  it.each([
    ['during the outage makes the member drop its older keys', -1_000, undefined],
    ['before the outage removes nothing from the member', -20_000, 'v'],
    ['that ends a separation removes nothing from the member', 25 * HOUR_MS, 'v'],
  ])('a clear of this cluster %s', async (_, inMs, expected) => {
    const { remote, local, store, timers, settle } = await setUpOutage(true);
    const version = firstVersionAt(timers.nowMs() + inMs);
    merge(remote.node, 'older', firstVersionAt(timers.nowMs() - 60_000), 'v');
    if (inMs > 0) timers.advance(inMs);
    const clear = requestFrame({ id: 0, opcode: OP_CLEAR, flags: FLAG_VERSION, version });
    local.pipeline.callLocal(clear, ignore);
    local.timers.runUntilIdle();
    const { clearVersions } = local.store;
    expect(clearVersions).toContain(version);
    Object.assign(store, { clearVersions, hasEvicted: false, highestEvictedVersion: 0n });
    remote.heal();
    await settle();
    expect(valueOn(remote.node, 'older')).toBe(expected);
  });

  it('the member forgets nothing if no backlog is lost', async () => {
    const { remote, cluster, served, runUntil } = await setUpOutage(false);
    remote.heal();
    await runUntil(() => {
      expect(served()).toEqual(OUTDATED);
      return cluster.report().lagMs === 0;
    });
  });
});
