import { describe, expect, it } from 'vitest';
import { NO_CLEARS } from '../../../../src/base/databases.js';
import { systemRandom } from '../../../../src/base/random.js';
import { TokenBucket } from '../../../../src/base/tokenBucket.js';
import { firstVersionAt } from '../../../../src/base/versionTime.js';
import { RemoteCluster } from '../../../../src/cluster/remote/remoteCluster.js';
import type { Contact } from '../../../../src/cluster/remote/remoteContacts.js';
import { ReplicaState } from '../../../../src/cluster/shared/replicaState.js';
import { ReplicationProgress } from '../../../../src/cluster/shared/replicationProgress.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import type { PeerLinkDeps } from '../../../../src/cluster/transport/peerLink.js';
import { PAGE_HEADER_BYTES } from '../../../../src/pipeline/walk.js';
import { viewOf } from '../../../../src/protocol/bytes.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { type Response, responseMessage } from '../../../../src/protocol/response.js';
import { ResponseReader } from '../../../../src/protocol/responseReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import {
  OP_CHECK_RESYNC,
  OP_GET,
  OP_MERGE,
  OP_RESYNC,
  OP_SCAN,
  OP_WATCH_TOPOLOGY,
  OP_WITHHOLD,
  RESPONSE_CURSOR,
  RESPONSE_HAS_VALUE,
} from '../../../../src/protocol/wire.js';
import type { FeedReader } from '../../../../src/store/feedReader.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { encodeTopology } from '../../../../src/topology/topologyCodec.js';
import { ClusterView } from '../../../../src/topology/view.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member } from '../support/clusters.js';

const replicaState = new ReplicaState(new Int32Array(new SharedArrayBuffer(64)));
const HOUR_MS = 3_600_000;
const SEED_PORT = 1;
const ignore = (): void => {};
const REMOTE = firstTopology([member('x', { port: 2 })]);

const STORE = {
  clearVersions: NO_CLEARS,
  isRejectingWrites: false,
  hasEvicted: false,
  highestVersion: 0n,
  highestEvictedVersion: 0n,
  hasEvictedEarly: () => false,
  distrustRemoteCopies: ignore,
};

/** A link whose other end is the test. */
class FakeLink {
  readonly deps: PeerLinkDeps;
  readonly up = true;
  readonly failed = false;
  readonly start = ignore;
  readonly drop = ignore;
  isStopped = false;
  #requests: { id: number; opcode: number; key: string }[] = [];

  constructor(deps: PeerLinkDeps) {
    this.deps = deps;
  }

  stop(): void {
    this.isStopped = true;
  }

  connect(): void {
    this.#requests = [];
    this.deps.onUp((frame) => {
      for (const reader = new RequestReader(frame); reader.next(); ) {
        const { id, opcode } = reader;
        this.#requests.push({ id, opcode, key: Buffer.from(reader.key()).toString() });
      }
    }, undefined);
  }

  #respond(response: Response): void {
    const reader = new ResponseReader();
    reader.reset(responseMessage(response));
    this.deps.onResponses(reader);
  }

  push(topology: Topology): void {
    const [flags, body] = [RESPONSE_HAS_VALUE, encodeTopology(topology)];
    this.#respond({ id: 0, opcode: OP_WATCH_TOPOLOGY, status: STATUS.OK, flags, body });
  }

  /** Acknowledges the requests with an opcode, and returns their keys. */
  acknowledge(opcode: number, fields: Partial<Response> = {}): string[] {
    const requests = this.#requests.filter((request) => request.opcode === opcode);
    this.#requests = this.#requests.filter((request) => request.opcode !== opcode);
    for (const { id } of requests) this.#respond({ id, opcode, status: STATUS.OK, ...fields });
    return requests.map(({ key }) => key);
  }
}

/** Responds as a member without keys. */
async function serveResync(link: FakeLink, timers: ManualTimers): Promise<void> {
  link.connect();
  link.acknowledge(OP_GET, { status: STATUS.NOT_FOUND });
  await new Promise(setImmediate);
  timers.runUntilIdle();
  link.acknowledge(OP_WITHHOLD);
  await new Promise(setImmediate);
  timers.runUntilIdle();
  const body = new Uint8Array(PAGE_HEADER_BYTES);
  link.acknowledge(OP_SCAN, { flags: RESPONSE_CURSOR | RESPONSE_HAS_VALUE, cursor: 0n, body });
  await new Promise(setImmediate);
}

function recordOf(key: string, valueLength: number, nowMs: number): FeedReader {
  const memory = Buffer.from(key + 'v'.repeat(valueLength + 8));
  const [keyLength, versionAt] = [key.length, key.length + valueLength];
  memory.writeBigUInt64LE(firstVersionAt(nowMs), versionAt);
  const fields = { kind: 'set', encoding: 0, expiryMs: 0, keyAt: 0, valueAt: keyLength, versionAt };
  const record = { ...fields, keyLength, valueLength, memory, view: viewOf(memory) };
  return record as unknown as FeedReader;
}

/** With `null`, the seed does not respond. */
function setUp(
  topology: Topology | null = REMOTE,
  peerContacts: (nowMs: number) => Contact[] = () => [],
) {
  const warnings: object[] = [];
  const warn = (fields: object, message: string): void =>
    void warnings.push({ ...fields, message });
  const timers = new ManualTimers();
  const links: FakeLink[] = [];
  const view = new ClusterView();
  view.identify('a');
  view.setTopology(firstTopology([member('a')]));
  const cluster = new RemoteCluster({
    doubts: {
      record: { scans: [], loggedUntilMs: 0, wroteUntilMs: 0 },
      noteWrites: ignore,
      resolve: () => expect.fail('no key is in doubt'),
    },
    name: 'west',
    localName: 'east',
    linkName: 'test',
    seeds: [{ host: 'seed', port: SEED_PORT }],
    clock: timers,
    timers,
    random: systemRandom,
    log: { debug: ignore, info: ignore, warn, error: ignore },
    view,
    credentials: NO_CREDENTIALS,
    makeLink: (deps) => links[links.push(new FakeLink(deps)) - 1] as FakeLink,
    progress: { ...ReplicationProgress.create(1, undefined, 500), replicaState },
    store: STORE,
    clocks: { minFutureVersion: 2n ** 64n },
    maxValueBytes: 1024,
    sendLocal: ignore,
    sendLocalBatch: ignore,
    bandwidth: new TokenBucket(timers, { perSecond: 1e9, burstSeconds: 1 }),
    fetchPeerContacts: async () => peerContacts(timers.nowMs()),
    queueBytes: 0,
    hintBytes: 1024 * 1024,
  });
  const linkTo = (port: number) => links.find(({ deps }) => deps.port === port) as FakeLink;
  const tick = (afterMs = 0): void => {
    timers.advance(afterMs);
    cluster.tick(timers.monotonicMs(), 0);
  };
  const write = (key: string, valueLength = 1): void =>
    cluster.put(recordOf(key, valueLength, timers.nowMs()), timers.nowMs());
  /** Acknowledges writes until none are left, and returns their keys. */
  const deliver = (link: FakeLink): string[] => {
    const keys: string[] = [];
    for (let round = 0; round < 50; round++) {
      tick();
      keys.push(...link.acknowledge(OP_MERGE));
    }
    return keys;
  };
  /** Completes this node's own resync, which also counts as lag. */
  const resync = async (): Promise<void> => {
    tick();
    await new Promise(setImmediate);
    tick(1_000);
    await serveResync(links.at(-1) as FakeLink, timers);
    expect(cluster.report().state).toBe('replicating');
  };
  if (topology !== null) {
    linkTo(SEED_PORT).connect();
    linkTo(SEED_PORT).push(topology);
  }
  return { cluster, links, linkTo, tick, write, deliver, resync, warnings };
}

/** Connects to the only remote member, and then loses the connection. */
function setUpOutage() {
  const rig = setUp();
  const link = rig.linkTo(2);
  link.connect();
  rig.tick();
  expect(link.acknowledge(OP_RESYNC)).toEqual(['east/a']);
  link.deps.onDown();
  return { ...rig, link };
}

const keys = (count: number): string[] => Array.from({ length: count }, (_, n) => `k${n}`);

describe('during an outage', () => {
  it('writes beyond the queue become hints, and all are delivered', async () => {
    const { cluster, link, tick, write, deliver, resync } = setUpOutage();
    for (const key of keys(100)) write(key, 10_000);
    tick();
    tick(5_000);
    expect(cluster.report()).toMatchObject({ lagRecords: 100, lagMs: 5_000 });
    link.connect();
    expect(deliver(link).sort()).toEqual(keys(100).sort());
    await resync();
    expect(cluster.report()).toMatchObject({ lagRecords: 0, lagMs: 0 });
  });

  it.each(['down', 'slow'])('both sides resync after the backlog of a %s link', async (fault) => {
    const { cluster, link, tick, write, deliver, resync } = setUpOutage();
    if (fault === 'slow') link.connect();
    write('late');
    tick();
    tick(fault === 'slow' ? 15_000 : 100);
    if (fault === 'down') link.connect();
    // This resync is too early to replace a late write by a newer value that has been evicted.
    await resync();
    expect(link.acknowledge(OP_RESYNC)).toEqual([]);
    expect(deliver(link)).toEqual(['late']);
    expect(link.acknowledge(OP_RESYNC)).toEqual(['east/a']);
    expect(cluster.report().state).toBe('resyncing');
    write('in time');
    expect(deliver(link)).toEqual(['in time']);
    expect(link.acknowledge(OP_RESYNC)).toEqual([]);
  });

  it('nothing more is stored once a hint is lost, and the member is asked to resync', async () => {
    const { cluster, link, tick, write, deliver, resync } = setUpOutage();
    for (const key of keys(1000)) write(key, 10_000);
    tick(5_000);
    expect(cluster.report().lagRecords).toBeLessThan(200);
    link.connect();
    expect(deliver(link)).not.toContain('k999');
    expect(cluster.report()).toMatchObject({ lagRecords: 0, lagMs: 5_000 });
    expect(link.acknowledge(OP_RESYNC)).toEqual(['east/a']);
    await resync();
    expect(link.acknowledge(OP_CHECK_RESYNC, { status: STATUS.BUSY })).toContain('east/a');
    tick(1_000);
    expect(cluster.report().lagMs).toBe(7_000);
    link.acknowledge(OP_CHECK_RESYNC);
    tick();
    expect(cluster.report().lagMs).toBe(0);
  });

  it('a queued write expires, so that it cannot outlive a later delete’s tombstone', async () => {
    const { cluster, link, tick, write, deliver, resync } = setUpOutage();
    write('old');
    tick();
    for (let hour = 0; hour < 5; hour++) tick(HOUR_MS);
    link.connect();
    expect(deliver(link)).toEqual([]);
    expect(link.acknowledge(OP_RESYNC)).toEqual(['east/a']);
    await resync();
    expect(cluster.report().lagMs).toBeGreaterThan(5 * HOUR_MS);
  });
});

describe('a remote cluster that has not been reached since the start', () => {
  it('lags from the first write until it has completed a resync', async () => {
    const { cluster, linkTo, tick, write, deliver, resync } = setUp(null);
    tick(1_000);
    write('unsent');
    tick(5_000);
    expect(cluster.report()).toMatchObject({ state: 'disconnected', lagMs: 5_000 });
    linkTo(SEED_PORT).connect();
    linkTo(SEED_PORT).push(REMOTE);
    linkTo(2).connect();
    tick(1_000);
    expect(cluster.report().lagMs).toBe(6_000);
    expect(deliver(linkTo(2))).toEqual(['unsent']);
    linkTo(2).acknowledge(OP_RESYNC);
    await resync();
    expect(cluster.report().lagMs).toBe(7_000);
    linkTo(2).acknowledge(OP_CHECK_RESYNC);
    tick();
    expect(cluster.report().lagMs).toBe(0);
  });

  it('is logged once for each address that does not respond', () => {
    const { linkTo, warnings } = setUp(null);
    for (let attempt = 0; attempt < 3; attempt++) linkTo(SEED_PORT).deps.onDown();
    linkTo(SEED_PORT).connect();
    linkTo(SEED_PORT).push(firstTopology([member('x', { clientAddress: 'private:2' })]));
    for (let attempt = 0; attempt < 3; attempt++) linkTo(2).deps.onDown();
    const message = expect.stringContaining('cannot connect');
    expect(warnings).toEqual([
      { remote: 'west', address: 'seed:1', message },
      { remote: 'west', address: 'private:2', peer: 'x', message },
    ]);
  });
});

describe('the remote topology', () => {
  it('decides which members get a write, and changes arrive without the seed', () => {
    const { linkTo, write, deliver } = setUp();
    const [x, y] = [member('x', { port: 2 }), member('y', { port: 9, clientAddress: 'proxy:3' })];
    const next = { ...firstTopology([x, y], 1), version: 2 };
    linkTo(2).connect();
    linkTo(SEED_PORT).deps.onDown();
    linkTo(2).push(next);
    linkTo(3).connect();
    for (const key of keys(50)) write(key);
    const view = new ClusterView();
    view.setTopology(next);
    const ownedBy = (id: string) =>
      keys(50).filter((k) => view.route(Buffer.from(k))[0]?.id === id);
    expect([deliver(linkTo(2)), deliver(linkTo(3))]).toEqual([ownedBy('x'), ownedBy('y')]);
  });

  it('is replaced by that of another cluster only when no node reports the known one', () => {
    const { linkTo } = setUp();
    linkTo(2).connect();
    linkTo(2).push(REMOTE);
    const other = { ...firstTopology([member('z', { port: 4 })]), cluster: 'f'.repeat(16) };
    linkTo(SEED_PORT).push(other);
    expect(linkTo(4)).toBeUndefined();
    linkTo(2).deps.onDown();
    expect([linkTo(2).isStopped, linkTo(4).isStopped]).toEqual([true, false]);
  });

  it('passes the lag of a member on to its successor', async () => {
    const { cluster, linkTo, tick, write, resync } = setUpOutage();
    write('unsent');
    tick();
    tick(5_000);
    linkTo(SEED_PORT).push({ ...firstTopology([member('y', { port: 3 })]), version: 2 });
    expect(cluster.report().lagMs).toBe(5_000);
    linkTo(3).connect();
    await resync();
    expect(cluster.report().lagMs).toBe(6_000);
  });

  it('must be multi-master', () => {
    const { cluster, links } = setUp({ ...REMOTE, strategy: 'chain' });
    expect([cluster.report().state, links.length]).toEqual(['incompatible', 1]);
  });
});

it.each([
  ['separated', REMOTE.cluster, 25],
  ['resyncing', REMOTE.cluster, 23],
  ['resyncing', 'f'.repeat(16), 25],
])(
  'a new node is %s if a peer last saw cluster %s %i hours ago',
  async (state, clusterId, hours) => {
    const contacts = (nowMs: number) => [{ clusterId, timeMs: nowMs - hours * HOUR_MS }];
    const { cluster, linkTo, tick } = setUp(REMOTE, contacts);
    linkTo(2).connect();
    tick();
    await expect.poll(() => cluster.report().contact).toBeDefined();
    tick();
    expect(cluster.report().state).toBe(state);
  },
);
