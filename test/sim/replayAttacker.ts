/**
 * A replay attacker. It records delivered datagrams and resends them, soon or much later, to the
 * same node or another, including after either end has restarted. With encryption, each datagram
 * must be accepted at most once, and only by its intended receiver.
 */
import { type Random, seededRandom } from '../../src/base/random.js';
import type { Host } from './host.js';
import { GOSSIP_PORT, type MemberNode } from './memberNode.js';
import type { World } from './world.js';

const RECORDED_MAX = 20_000;
const EVERY_MS = 40;

interface Recorded {
  readonly from: string;
  readonly to: string;
  readonly bytes: Uint8Array;
  /** Whether a node has accepted it. */
  accepted: boolean;
}

export class ReplayAttacker {
  readonly violations: string[] = [];
  /** Number of datagrams replayed. */
  sent = 0;
  readonly #world: World;
  readonly #random: Random;
  readonly #recorded: Recorded[] = [];
  /** The datagram being delivered or replayed. */
  #current: Recorded | undefined;
  #replaying = false;
  #running = false;

  constructor(world: World, seed: number) {
    this.#world = world;
    this.#random = seededRandom(seed ^ 0x3c6ef372);
    world.network.tap = {
      before: (from, to, bytes) => {
        if (!this.#replaying) this.#record({ from, to, bytes, accepted: false });
      },
      after: () => {
        this.#current = undefined;
      },
    };
  }

  #record(recorded: Recorded): void {
    this.#current = recorded;
    if (this.#recorded.length < RECORDED_MAX) this.#recorded.push(recorded);
    else this.#recorded[this.#random.below(RECORDED_MAX)] = recorded;
  }

  /** Observes the datagrams that a node accepts. */
  attach(host: Host, { channel }: MemberNode): void {
    const listen = channel.onBody.bind(channel);
    channel.onBody = (handler) => {
      listen((bootId, endpoint, body) => {
        this.#onAccepted(endpointAt(host));
        handler(bootId, endpoint, body);
      });
    };
  }

  #onAccepted(endpoint: string): void {
    const current = this.#current;
    if (current === undefined) return;
    if (current.accepted) this.violations.push(`${endpoint} accepted a datagram twice`);
    else if (current.to !== endpoint)
      this.violations.push(`${endpoint} accepted a misdirected datagram`);
    current.accepted = true;
  }

  start(): void {
    this.#running = true;
    this.#scheduleNext();
  }

  stop(): void {
    this.#running = false;
  }

  #scheduleNext(): void {
    const { scheduler } = this.#world;
    scheduler.at(scheduler.nowMs + this.#random.fraction() * 2 * EVERY_MS, () => {
      if (!this.#running) return;
      this.#replay();
      this.#scheduleNext();
    });
  }

  #replay(): void {
    const recorded = this.#recorded[this.#random.below(this.#recorded.length)];
    const hosts = [...this.#world.hosts.values()];
    const host = hosts[this.#random.below(hosts.length)];
    if (recorded === undefined || host === undefined) return;
    this.sent++;
    this.#replaying = true;
    this.#current = recorded;
    this.#world.network.deliver(recorded.from, endpointAt(host), recorded.bytes);
    this.#replaying = false;
    this.#current = undefined;
  }
}

function endpointAt({ address }: Host): string {
  return `${address}:${GOSSIP_PORT}`;
}
