/**
 * Having a node join that was started alone: it is told where the cluster is, gives up its own, and
 * asks to be taken in there, and by nobody else. Whoever belongs to a cluster of several stays
 * there, and whoever is on its way to one goes on: it may have been taken in without knowing it.
 */
import { type Discovery, isIp, plainAddress, splitAddress } from '../discovery/discovery.js';
import { endpointOf } from '../membership/member.js';
import { isMemberId } from '../topology/configuration.js';
import type { ClusterView } from '../topology/view.js';
import type { Calls } from '../transport/calls.js';
import type { Council } from './council.js';
import { MAX_HOSTS } from './memory.js';

/** What invitations work with. */
export interface InvitationDeps {
  readonly calls: Calls;
  readonly view: ClusterView;
  readonly council: Council;
  readonly discovery: Discovery;
  /** Where this node gossips. */
  readonly own: string;
}

/** The longest IP address, in characters. */
const HOST_MAX = 45;

function isHost(name: string): boolean {
  if (!name.startsWith('@')) return isMemberId(name);
  const host = splitAddress(name.slice(1))?.host;
  return host !== undefined && host.length <= HOST_MAX && isIp(host);
}

function hostsIn(question: unknown): string[] {
  const { hosts } = (question ?? {}) as { hosts?: unknown };
  if (!Array.isArray(hosts)) return [];
  return hosts.filter((one) => typeof one === 'string' && isHost(one)).slice(0, MAX_HOSTS);
}

/** Sends invitations, and takes them. */
export class Invitations {
  readonly #deps: InvitationDeps;

  constructor(deps: InvitationDeps) {
    this.#deps = deps;
    deps.calls.serve('join', (_, question) => ({ refusal: this.#invited(question) }));
  }

  /**
   * Tells the node that gossips at `address` to join: nothing when nobody answers, and otherwise
   * why it does not, which is empty when it does.
   */
  async send(address: string): Promise<string | undefined> {
    const { calls, discovery, view, own } = this.#deps;
    const plain = plainAddress(address);
    if (plain === own) return 'that is the address of this node';
    discovery.add([plain]);
    const members = view.configuration?.layout.members ?? [];
    // By address until the node has met them, and by name in case they move.
    const others = members.flatMap(({ id, host, gossipPort }) => [
      id,
      `@${endpointOf(host, gossipPort)}`,
    ]);
    const hosts = [...new Set([`@${own}`, ...others])].slice(0, MAX_HOSTS);
    const response = await calls.ask(`@${plain}`, 'join', { hosts, cluster: this.#cluster });
    const { refusal } = (response ?? {}) as { refusal?: unknown };
    // Or whoever is started there one day would be drawn into this cluster's gossip.
    if (refusal !== '') discovery.remove(plain);
    return typeof refusal === 'string' ? refusal : undefined;
  }

  get #cluster(): string {
    return this.#deps.view.configuration?.cluster ?? '';
  }

  #invited(question: unknown): string {
    const { council, discovery, view } = this.#deps;
    const { cluster } = (question ?? {}) as { cluster?: unknown };
    const hosts = hostsIn(question);
    if (hosts.length === 0) return 'the invitation says not where to';
    if (cluster === this.#cluster && this.#cluster !== '') return '';
    if (view.configuration !== undefined && !council.isAlone) {
      return 'it belongs to a cluster of several nodes, and would have to leave that first';
    }
    const { hosts: pending } = council;
    if (pending.length > 0 && !hosts.some((host) => pending.includes(host))) {
      return 'it has been told to join another cluster, and waits for a majority of that';
    }
    discovery.add(hosts.filter((host) => host.startsWith('@')).map((host) => host.slice(1)));
    council.dissolve(hosts);
    return '';
  }
}
