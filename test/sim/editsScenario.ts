/**
 * The `edits` scenario: three nodes on a network without faults, and a few large collections. The
 * seed selects the replication strategy.
 *
 * - While four lanes of one node edit them, each replica gets each collection whole only once.
 * - An edit through any node, and a read of an element, moves no collection between nodes.
 * - An edit at `all` is acknowledged only when every owner has it, even one that had lost the key.
 */
import { purgeRequest } from '../../src/cluster/replication/replicaRequests.js';
import { STATUS } from '../../src/protocol/status.js';
import { elementsRequest } from '../../src/protocol/storedItems.js';
import { LEVEL_ALL, LEVEL_ONE, LEVEL_QUORUM, TYPE_LIST } from '../../src/protocol/wire.js';
import type { Strategy } from '../../src/topology/topology.js';
import { edit } from '../support/edits.js';
import type { Operation } from '../support/elements.js';
import { Rig } from '../support/rig.js';
import { contentOf, editRequest, editResult } from './editWorkload.js';
import { type FullNode, Volume } from './fullNode.js';
import type { Host } from './host.js';
import { type Report, reportOn } from './report.js';
import { ScriptedCluster } from './scriptedCluster.js';
import { createStore } from './store.js';
import { World } from './world.js';

const STRATEGIES: readonly Strategy[] = ['chain', 'multi-master', 'primary-replica'];
/** With several I/O threads, a node sends all edits in the order of their tickets. */
const THREADS = 2;
/** The lanes below these belong to the node's threads and to its observer. */
const WRITER_LANES = [4, 5, 6, 7];
const KEYS = ['{tag}0', '{tag}1', '{tag}2'] as const;
const ELEMENTS = 120;
const PADDING_BYTES = 200;
const EDITS = 1_000;
const SETTLE_MS = 3_000;
const REQUEST_MS = 400;
/** Above the interval at which held responses are polled, so that an early one shows. */
const SLOW_DELAY_MS = 30;

interface Member {
  readonly host: Host;
  readonly node: FullNode;
  readonly lanes: readonly Rig[];
}

class EditsScenario {
  readonly #world: World;
  readonly #cluster: ScriptedCluster;
  /** In the order of the keys' owners, so the first one executes all edits. */
  readonly #members: readonly [Member, ...Member[]];
  readonly #violations = new Set<string>();
  #edits = 0;

  constructor(seed: number) {
    this.#world = new World(seed);
    const world = this.#world;
    world.addHosts(3);
    const cluster = new ScriptedCluster(world.hosts.keys(), {
      world,
      flags: { strategy: STRATEGIES[seed % STRATEGIES.length] },
      nodeOptions: (host) => {
        const store = createStore(host, 2 + THREADS + WRITER_LANES.length);
        return { volume: new Volume(host, store), threads: THREADS };
      },
    });
    this.#cluster = cluster;
    this.#members = cluster.ownersOf(KEYS[0]).map((id): Member => {
      const node = cluster.node(id);
      const lanes = WRITER_LANES.map((lane) => new Rig({}, lane, node.store));
      return { host: world.host(id), node, lanes };
    }) as [Member, ...Member[]];
  }

  #push(paddingBytes = 0): Operation {
    return { kind: 'pushRight', member: Buffer.from(`${this.#edits++}`.padEnd(paddingBytes)) };
  }

  /** A random lane, which stands for one of the node's threads. */
  #anyLane({ host, lanes }: Member): Rig {
    const rig = lanes[this.#world.random.below(lanes.length)] as Rig;
    rig.nowMs = host.clock.nowMs();
    return rig;
  }

  #editOnLanes(): void {
    const { random } = this.#world;
    const [leader] = this.#members;
    const push = (key: string, operations: Operation[]): void =>
      edit(this.#anyLane(leader), TYPE_LIST, key, operations);
    for (const key of KEYS) {
      const operations = Array.from({ length: ELEMENTS }, () => this.#push(PADDING_BYTES));
      push(key, operations);
      push(key, [this.#push()]);
      // Two of these values would overflow the small queues of a simulated node.
      this.#world.run(SETTLE_MS / KEYS.length);
    }
    for (let n = 0; n < EDITS; n++) {
      push(KEYS[random.below(KEYS.length)] as string, [this.#push()]);
      if (random.below(20) === 0) this.#world.run(20);
    }
    this.#world.run(SETTLE_MS);
    for (const { sentEdits, sentWholeValues } of leader.node.lags()) {
      if (sentEdits < EDITS) this.#violations.add('a change was not sent as an edit');
      if (sentWholeValues > 0) this.#violations.add('a whole value was sent in place of an edit');
    }
  }

  #requestThroughEachNode(): void {
    const { tcp } = this.#cluster;
    const [key] = KEYS;
    const read = elementsRequest(Buffer.from(key), 0, [0, 1]);
    for (const { node } of this.#members) {
      for (const level of [LEVEL_ONE, LEVEL_QUORUM]) {
        const { sentBytes } = tcp;
        this.#edit(node, key, level, [node]);
        node.send({ ...read, level }, ({ status }) => {
          if (status !== STATUS.OK) this.#violations.add(`a read got status ${status}`);
        });
        this.#world.run(REQUEST_MS);
        if (tcp.sentBytes - sentBytes >= ELEMENTS * PADDING_BYTES)
          this.#violations.add('a forwarded request moved a whole collection');
      }
    }
  }

  /** Sends an edit, which the nodes in `required` must have when it is acknowledged. */
  #edit(node: FullNode, key: string, level: number, required: readonly FullNode[]): void {
    let isAcknowledged = false;
    node.send(editRequest(key, TYPE_LIST, [this.#push()], level), (response) => {
      isAcknowledged = response.status === STATUS.OK;
      const version = isAcknowledged ? editResult(response).version : 0n;
      if (required.some((owner) => owner.peek(key).version < version))
        this.#violations.add('an edit was acknowledged before a replica had it');
    });
    this.#world.run(REQUEST_MS);
    if (!isAcknowledged) this.#violations.add('an edit was not acknowledged');
  }

  #editAfterLoss(): void {
    const [leader, ...replicas] = this.#members;
    const [key] = KEYS;
    const nodes = this.#members.map(({ node }) => node);
    this.#world.network.conditions.delayMs = SLOW_DELAY_MS;
    for (const replica of replicas) {
      this.#anyLane(replica).send(purgeRequest(Buffer.from(key), replica.node.peek(key).version));
      this.#edit(leader.node, key, LEVEL_ALL, nodes);
    }
    if (leader.node.lags().some(({ sentWholeValues }) => sentWholeValues !== 1))
      this.#violations.add('a replica that had lost a collection did not get it exactly once');
  }

  run(): Report {
    const world = this.#world;
    this.#editOnLanes();
    this.#requestThroughEachNode();
    this.#editAfterLoss();
    for (const key of KEYS) {
      const contents = this.#members.map(({ node }) => contentOf(TYPE_LIST, node.peek(key)));
      if (new Set(contents).size > 1) this.#violations.add('the owners did not converge');
    }
    return reportOn(world, { acked: this.#edits, faultsFired: {} }, this.#violations);
  }
}

export function runEdits(seed: number): Report {
  return new EditsScenario(seed).run();
}
