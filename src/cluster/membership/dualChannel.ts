/**
 * Gossip's two paths to a member: UDP, and the peer links when UDP fails. memberlist likewise
 * repeats a failed probe over TCP. The link to a member has an endpoint of its own, so a response
 * takes the path of its request. A datagram may always arrive twice, so using both paths is safe.
 *
 * Whatever is sent again takes both paths. While UDP is known to fail, everything does.
 */
import { sumOf } from '../../base/sum.js';
import type { BodyHandler, Channel } from '../transport/channel.js';

/** The links to the members of this node's topology. */
export interface GossipLinks {
  /** Sends without a guarantee of delivery. `body` may be reused after the call. */
  send(id: string, body: Uint8Array): void;
  /** The id of the member that advertises this gossip endpoint. */
  memberAt(endpoint: string): string | undefined;
}

const LINK_PREFIX = 'link:';
/** A single probe without a direct response is ordinary packet loss. */
const MIN_MISSED_PROBES = 2;

export const linkEndpointOf = (id: string): string => `${LINK_PREFIX}${id}`;
export const isLinkEndpoint = (endpoint: string): boolean => endpoint.startsWith(LINK_PREFIX);

export class DualChannel implements Channel {
  /** Undefined until the cluster services have started. */
  links: GossipLinks | undefined;
  readonly #udp: Channel;
  /** By member, the latest probes in a row that only other paths than direct UDP have answered. */
  readonly #missed = new Map<string, { readonly count: number; readonly seq: number }>();

  constructor(udp: Channel) {
    this.#udp = udp;
  }

  send(endpoint: string, body: Uint8Array): void {
    if (isLinkEndpoint(endpoint)) {
      this.links?.send(endpoint.slice(LINK_PREFIX.length), body);
      return;
    }
    this.#udp.send(endpoint, body);
    const id = this.#usesLinks ? this.links?.memberAt(endpoint) : undefined;
    if (id !== undefined) this.links?.send(id, body);
  }

  /** Sends on both paths. `id` is the member at the endpoint. */
  resend(endpoint: string, id: string, body: Uint8Array): void {
    if (!isLinkEndpoint(endpoint)) this.#udp.send(endpoint, body);
    this.links?.send(id, body);
  }

  get #usesLinks(): boolean {
    return sumOf([...this.#missed.values()], ({ count }) => count) >= MIN_MISSED_PROBES;
  }

  onBody(handler: BodyHandler): void {
    this.#udp.onBody(handler);
  }

  isOwn(endpoint: string): boolean {
    return this.#udp.isOwn(endpoint);
  }

  /** Records that probe `seq` has succeeded, but so far not by a direct UDP ping. */
  onUdpMissed(id: string, seq: number): void {
    this.#missed.set(id, { count: (this.#missed.get(id)?.count ?? 0) + 1, seq });
  }

  /** A late response shows that UDP works, and that only a node or the network is slow. */
  onLateUdpAck(seq: number): void {
    for (const [id, missed] of this.#missed) if (missed.seq === seq) this.forgetMisses(id);
  }

  /** Call when a member has responded over UDP, or is gone. */
  forgetMisses(id: string): void {
    this.#missed.delete(id);
  }

  /** Whether a member is alive, but does not respond to this node over UDP. */
  lacksUdp(id: string): boolean {
    return (this.#missed.get(id)?.count ?? 0) > MIN_MISSED_PROBES;
  }
}
