import { describe, expect, test } from 'vitest';
import { decode } from '../../../../src/base/fieldCodec.js';
import { seededRandom } from '../../../../src/base/random.js';
import type { Timer, Timers } from '../../../../src/base/timers.js';
import { messageCodec } from '../../../../src/cluster/metadata/message.js';
import {
  type HardStateStore,
  MetadataService,
  StateStoreFullError,
} from '../../../../src/cluster/metadata/metadataService.js';
import type { Rpc } from '../../../../src/cluster/transport/rpc.js';
import { createBootstrap } from '../../../../src/topology/bootstrap.js';
import type { Change } from '../../../../src/topology/change.js';
import type { Topology } from '../../../../src/topology/topology.js';
import { topologyDigest } from '../../../../src/topology/topologyCodec.js';
import { member } from '../support/clusters.js';

const SETTINGS = {
  name: 'test',
  strategy: 'multi-master',
  partitioner: 'hash',
  replicas: 2,
} as const;

type Serve = Parameters<Rpc['serve']>[1];

/** A virtual clock and a network with a one-way latency of 1 ms. */
class FakeNetwork {
  nowMs = 0;
  readonly #tasks: { dueMs: number; task: () => void }[] = [];
  readonly services = new Map<string, Serve>();
  /** Ids of the nodes that are partitioned from all others. */
  readonly cutOff = new Set<string>();

  readonly timers: Timers = {
    after: (delayMs, task) => this.#schedule(delayMs, task),
    every: () => {
      throw new Error('not used');
    },
    soon: (task) => void this.#schedule(0, task),
  };

  /** The number of scheduled tasks. */
  get due(): number {
    return this.#tasks.length;
  }

  #schedule(delayMs: number, task: () => void): Timer {
    const entry = { dueMs: this.nowMs + delayMs, task };
    this.#tasks.push(entry);
    const timer: Timer = {
      cancel: () => {
        entry.task = () => undefined;
      },
      unref: () => timer,
    };
    return timer;
  }

  run(ms: number): void {
    const endMs = this.nowMs + ms;
    for (;;) {
      this.#tasks.sort((a, b) => a.dueMs - b.dueMs);
      const next = this.#tasks[0];
      if (next === undefined || next.dueMs > endMs) break;
      this.#tasks.shift();
      this.nowMs = next.dueMs;
      next.task();
    }
    this.nowMs = endMs;
  }

  rpcOf(id: string): Rpc {
    return {
      serve: (_, handler) => void this.services.set(id, handler),
      request: (to, _, body, __, callback) => {
        const host = to.replace(/^@(.*):7701$/, '$1');
        const isPartitioned = (): boolean => this.cutOff.has(host) || this.cutOff.has(id);
        this.#schedule(1, () => {
          if (isPartitioned()) return;
          this.services.get(host)?.(id, body, (response) => {
            this.#schedule(1, () => isPartitioned() || callback(response));
          });
        });
      },
    };
  }
}

/** A store whose saves take 5 ms, and fail while `error` is set. */
class SlowStore implements HardStateStore {
  bytes: Uint8Array | undefined;
  error: Error | undefined;
  saves = 0;
  readonly #network: FakeNetwork;

  constructor(network: FakeNetwork) {
    this.#network = network;
  }

  load(): Uint8Array | undefined {
    return this.bytes;
  }

  save(bytes: Uint8Array, done: (error?: Error) => void): void {
    this.#network.timers.after(5, () => {
      this.saves += 1;
      if (this.error === undefined) this.bytes = bytes;
      done(this.error);
    });
  }
}

class TestNode {
  readonly metadata: MetadataService;
  readonly learned: Topology[] = [];
  readonly rejected: [Change, string][] = [];
  readonly failures: Error[] = [];

  constructor(
    network: FakeNetwork,
    id: string,
    list: readonly string[],
    store: HardStateStore,
    boot: number,
  ) {
    const addresses = list.map((item) => `@${item}:7701`);
    const self = list.includes(id) ? `@${id}:7701` : undefined;
    const cluster = `${id.charCodeAt(0).toString(16)}${boot}`.padStart(16, '0');
    const founding = createBootstrap(addresses, self, cluster, SETTINGS);
    const deps = {
      rpc: network.rpcOf(id),
      store,
      timers: network.timers,
      clock: { nowMs: () => 0, monotonicMs: () => 0 },
      random: seededRandom(boot + id.charCodeAt(0)),
      peers: () => list,
      onTopology: (item: Topology) => void this.learned.push(item),
      onRejected: (change: Change, why: string) => void this.rejected.push([change, why]),
      onFailure: (error: Error) => void this.failures.push(error),
    };
    const me = member(id, { host: id, instanceId: boot.toString(16).padStart(16, '0') });
    this.metadata = new MetadataService(deps, me, founding);
    this.metadata.start();
    if (list.includes(id)) this.metadata.setDiscoveredVoters(list);
  }

  get ids(): string[] {
    return this.metadata.topology?.target.members.map(({ id }) => id) ?? [];
  }

  get version(): number {
    return this.metadata.topology?.version ?? 0;
  }
}

const LIST = ['a', 'b', 'c'];

function startThree(network: FakeNetwork, stores: readonly SlowStore[]): TestNode[] {
  return LIST.map((id, n) => new TestNode(network, id, LIST, stores[n] as SlowStore, n + 1));
}

const storesFor = (network: FakeNetwork): SlowStore[] => LIST.map(() => new SlowStore(network));

describe('MetadataService', () => {
  test('bootstraps one cluster and changes it while a minority is down', () => {
    const network = new FakeNetwork();
    const nodes = startThree(network, storesFor(network)) as [TestNode, TestNode, TestNode];
    network.run(20_000);
    for (const node of nodes) expect(node.ids).toEqual(LIST);
    const [a, b, c] = nodes;
    network.cutOff.add('c');
    const before = a.version;
    c.metadata.propose({ kind: 'setWeight', id: 'a', weight: 2 });
    a.metadata.propose({ kind: 'setWeight', id: 'b', weight: 3 });
    network.run(10_000);
    expect([a.version, b.version, c.version]).toEqual([before + 1, before + 1, before]);
    network.cutOff.clear();
    const newest = a.metadata.topology as Topology;
    c.metadata.onAnnouncement(newest.cluster, newest.version, topologyDigest(newest), 'a');
    network.run(20_000);
    const histories = nodes.map(({ learned }) =>
      learned.map(
        ({ version, target }) => `${version}: ${target.members.map(({ weight }) => weight).join()}`,
      ),
    );
    expect(histories[0]).toContain(`${before + 2}: 2,3,1`);
    expect(histories[0]?.slice(-2)).toEqual(histories[2]?.slice(-2));
    expect(a.metadata.isMember).toBe(true);
    expect(c.metadata.topology).toEqual(b.metadata.topology);
    expect(nodes.flatMap(({ failures }) => failures)).toEqual([]);
  });

  test('drops reconcile actions that predate a missed topology change', () => {
    const network = new FakeNetwork();
    const nodes = startThree(network, storesFor(network)) as [TestNode, TestNode, TestNode];
    network.run(20_000);
    const [a, , c] = nodes;
    const before = a.version;
    network.cutOff.add('c');
    c.metadata.setReconcileActions([{ kind: 'remove', id: 'a' }]);
    a.metadata.propose({ kind: 'setWeight', id: 'b', weight: 3 });
    network.run(10_000);
    network.cutOff.clear();
    c.metadata.fetchTopology('a');
    network.run(10_000);
    expect(nodes.map(({ version }) => version)).toEqual([before + 1, before + 1, before + 1]);
    expect(a.ids).toEqual(LIST);
  });

  test('admits new nodes, and readmits only those that lost their state', () => {
    const network = new FakeNetwork();
    const stores = storesFor(network);
    const [a, b, c] = startThree(network, stores) as [TestNode, TestNode, TestNode];
    const late = new TestNode(network, 'd', LIST, new SlowStore(network), 4);
    network.run(30_000);
    expect(late.ids).toEqual(['a', 'b', 'c', 'd']);
    b.metadata.stop();
    const restarted = new TestNode(network, 'b', LIST, stores[1] as SlowStore, 9);
    expect(restarted.metadata.self.instanceId).toBe('0000000000000002');
    expect(restarted.metadata.isMember).toBe(true);
    const before = a.version;
    network.run(10_000);
    expect(a.version).toBe(before);
    c.metadata.stop();
    const wiped = new TestNode(network, 'c', LIST, new SlowStore(network), 10);
    expect(wiped.metadata.isMember).toBe(false);
    network.run(20_000);
    expect(wiped.metadata.isMember).toBe(true);
    expect(a.metadata.topology).toEqual(wiped.metadata.topology);
    expect(a.version).toBe(before + 1);
  });

  test('sends nothing before the hard state is saved', () => {
    const network = new FakeNetwork();
    const store = new SlowStore(network);
    const node = new TestNode(network, 'a', ['a', 'b'], store, 1);
    const prepared: number[] = [];
    network.services.set('b', (_, body) => {
      if (['prepare', 'accept'].includes(decode(messageCodec, body).kind))
        prepared.push(store.saves);
    });
    network.run(3000);
    expect(prepared.length).toBeGreaterThan(0);
    expect(Math.min(...prepared)).toBeGreaterThan(0);
    expect(node.version).toBe(0);
  });

  test('stops when the store fails', () => {
    const network = new FakeNetwork();
    const stores = storesFor(network);
    const nodes = startThree(network, stores) as [TestNode, TestNode, TestNode];
    network.run(20_000);
    (stores[0] as SlowStore).error = new Error('no space');
    const before = nodes[1].version;
    nodes[0].metadata.propose({ kind: 'setWeight', id: 'a', weight: 2 });
    network.run(5000);
    expect(nodes[0].failures.map(({ message }) => message)).toEqual(['no space']);
    expect(nodes[1].version).toBe(before);
    nodes[1].metadata.propose({ kind: 'setWeight', id: 'b', weight: 2 });
    network.run(5000);
    expect(nodes[2].version).toBe(before + 1);
    expect(nodes[0].version).toBe(before);
  });

  test('leaves no timer behind when the store fails synchronously', () => {
    const network = new FakeNetwork();
    const save: HardStateStore['save'] = (_, done) => done(new Error('no space'));
    const node = new TestNode(network, 'a', ['a'], { load: () => undefined, save }, 1);
    network.run(10_000);
    expect([node.failures.length, network.due]).toEqual([1, 0]);
  });

  test('resumes once the disk is no longer full', () => {
    const network = new FakeNetwork();
    const stores = storesFor(network);
    const [a, b] = startThree(network, stores) as [TestNode, TestNode, TestNode];
    network.run(20_000);
    const before = b.version;
    const store = stores[0] as SlowStore;
    store.error = new StateStoreFullError('the disk is full');
    b.metadata.propose({ kind: 'setWeight', id: 'b', weight: 2 });
    a.metadata.propose({ kind: 'setWeight', id: 'a', weight: 2 });
    network.run(5000);
    expect([a.version, b.version, a.failures]).toEqual([before, before + 1, []]);
    store.error = undefined;
    a.metadata.fetchTopology('b');
    network.run(10_000);
    // The proposal made while the disk was full is applied too.
    expect([a.version, b.version]).toEqual([before + 2, before + 2]);
  });

  test('reports rejected changes and ends a version that has two topologies', () => {
    const network = new FakeNetwork();
    const [a] = startThree(network, storesFor(network)) as [TestNode, TestNode, TestNode];
    network.run(20_000);
    a.metadata.propose({ kind: 'setWeight', id: 'unknown', weight: 1 });
    expect(a.rejected).toEqual([
      [{ kind: 'setWeight', id: 'unknown', weight: 1 }, expect.stringMatching(/not a member/)],
    ]);
    const { cluster, version } = a.metadata.topology as Topology;
    a.metadata.onAnnouncement(cluster, version, 'f'.repeat(16), 'b');
    network.run(5000);
    expect([a.version, a.failures]).toEqual([version + 1, []]);
    a.metadata.onAnnouncement(cluster, version + 1, 'f'.repeat(16), 'b');
    network.run(5000);
    expect(a.version).toBe(version + 1);
  });
});
