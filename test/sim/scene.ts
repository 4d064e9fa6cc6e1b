/** Few nodes that a test cuts off, stops and asks: steps are given, not agreed. */

import { applied, type Change } from '../../src/cluster/topology/change.js';
import type { Configuration } from '../../src/cluster/topology/configuration.js';
import { STATUS } from '../../src/protocol/status.js';
import { OP_SET } from '../../src/protocol/wire.js';
import { DataNode } from './dataNode.js';
import type { Host } from './host.js';
import { GOSSIP_PORT } from './memberNode.js';
import { configurationOf } from './members.js';
import { World } from './world.js';

const DAY_MS = 24 * 3_600_000;
/** In milliseconds. */
export const SECOND_MS = 1_000;

/** A cluster whose nodes learn each step at once. */
export class Scene {
  readonly world = new World(1);
  readonly nodes = new Map<string, DataNode>();
  #configuration: Configuration;
  #passedMs = 0;

  constructor(...ids: readonly string[]) {
    this.#configuration = configurationOf(
      ids.map((id) => this.#host(id)),
      1,
    );
    for (const id of ids) this.start(id);
  }

  #host(id: string): Host {
    const known = this.world.hosts.get(id);
    if (known !== undefined) return known;
    const host = this.world.addHost(id);
    host.skewMs = this.#passedMs;
    return host;
  }

  /**
   * Has a day pass on all clocks, in steps short enough that who is in touch stays so; for `away`,
   * it passes at once.
   */
  skipDay(away?: string): void {
    const { hosts } = this.world;
    for (let step = 0; step < 2; step++) {
      this.#passedMs += DAY_MS / 2 + SECOND_MS;
      for (const [id, host] of hosts) if (id !== away) host.skewMs = this.#passedMs;
      this.world.run(3 * SECOND_MS);
    }
    for (const host of hosts.values()) host.skewMs = this.#passedMs;
  }

  /** Cuts a node off from others. */
  cut(id: string, others: readonly string[]): void {
    const endpointOf = (one: string): string => `${this.#host(one).address}:${GOSSIP_PORT}`;
    for (const other of others) {
      this.world.network.cut(endpointOf(id), endpointOf(other));
      this.world.network.cut(endpointOf(other), endpointOf(id));
    }
  }

  /** Starts a node, anew with what it had if it ran before. */
  start(id: string): void {
    const host = this.#host(id);
    if (host.running) host.crash(false);
    host.start(() => {
      const store = this.nodes.get(id)?.store;
      const node = new DataNode(host, this.#configuration, undefined, true, store);
      this.nodes.set(id, node);
      return node;
    });
  }

  step(change: Change): void {
    this.#configuration = applied(this.#configuration, change);
    for (const { view } of this.nodes.values()) view.learn(this.#configuration);
  }

  settle(): void {
    this.step({ kind: 'settle', number: this.#configuration.number });
  }

  admit(id: string): void {
    const [member] = configurationOf([this.#host(id)], 1).layout.members;
    if (member !== undefined) this.step({ kind: 'admit', member });
  }

  /** Has a node change or read a key, and tells the status of the answer, once there is one. */
  ask(id: string, opcode: number, key: string, level = 0): { status: number | undefined } {
    const told: { status: number | undefined } = { status: undefined };
    const value = opcode === OP_SET ? { value: 'v'.repeat(1_000) } : {};
    this.nodes.get(id)?.ask({ opcode, key, level, ...value }, ({ status }) => {
      told.status = status;
    });
    return told;
  }

  /** The nodes that have a key. */
  having(key: string): string[] {
    return [...this.nodes].flatMap(([id, node]) =>
      node.holds(key).status === STATUS.OK ? [id] : [],
    );
  }
}
