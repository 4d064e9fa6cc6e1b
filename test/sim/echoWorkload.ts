/**
 * An RPC workload: nodes send each other echo requests of many sizes. Each response must equal its
 * request, and no request may reach its handler twice.
 */
import type { Random } from '../../src/base/random.js';
import type { Host } from './host.js';
import type { MemberNode } from './memberNode.js';

const TOPIC = 200;
/** Mean interval between requests across the whole cluster. */
const EVERY_MS = 75;
const TIMEOUT_MS = 2_000;
const SMALL_BYTES = 200;
const LARGE_BYTES = 20_000;
const LARGE_SHARE = 0.05;

export class EchoWorkload {
  /** Number of correct responses. */
  acked = 0;
  readonly violations: string[] = [];
  readonly #seen = new Set<string>();
  #count = 0;

  /** Makes a node send and serve echo requests. */
  attach(host: Host, { gossip, bootId }: MemberNode, peers: () => readonly string[]): void {
    gossip.rpc.serve(TOPIC, (from, body, reply) => {
      const requestKey = `${Buffer.from(body.subarray(0, 8)).toString('hex')}>${bootId}`;
      if (this.#seen.has(requestKey))
        this.violations.push(`a request from ${from} was handled twice`);
      this.#seen.add(requestKey);
      reply(body);
    });
    host.timers.every(EVERY_MS * (1 + peers().length), () => this.#send(host, gossip, peers()));
  }

  #send(host: Host, gossip: MemberNode['gossip'], peers: readonly string[]): void {
    const to = peers[host.random.below(peers.length)];
    if (to === undefined) return;
    const body = this.#nextBody(host.random);
    gossip.rpc.request(to, TOPIC, body, TIMEOUT_MS, (response) => {
      if (response === undefined) return;
      if (Buffer.compare(response, body) === 0) this.acked++;
      else this.violations.push(`an echo from ${to} differs from the request`);
    });
  }

  #nextBody(random: Random): Uint8Array {
    this.#count++;
    const size = random.below(random.fraction() < LARGE_SHARE ? LARGE_BYTES : SMALL_BYTES);
    const body = Buffer.alloc(8 + size, this.#count & 0xff);
    body.writeUInt32LE(this.#count, 0);
    return body;
  }
}
