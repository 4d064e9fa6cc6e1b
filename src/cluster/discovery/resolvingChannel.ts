/**
 * Lets gossip address a member by the DNS name that it advertises. Names are resolved above the
 * encrypted channel, whose handshakes are kept by IP address.
 *
 * A name in use is resolved again every few seconds, and keeps its last addresses if that fails.
 * Its node may listen on only one IP family, so datagrams go to one address of each family until
 * one of them is heard from.
 */
import type { Clock } from '../../base/clock.js';
import { endpointOf, isIp } from '../../base/hosts.js';
import type { BodyHandler, Channel } from '../transport/channel.js';
import { REFRESH_INTERVAL_MS, type Resolve, splitAddress } from './discovery.js';

/** Beyond this many names, the one that was added first is forgotten. */
const NAMES_MAX = 2_048;
/** Bodies that are queued per name until it is first resolved. */
const WAITING_MAX = 8;
/** A name without addresses is tried again sooner, because its node is probably starting. */
const RETRY_MS = 500;

export interface ResolvingChannelDeps {
  readonly channel: Channel;
  readonly resolve: Resolve;
  readonly clock: Clock;
  /** The gossip address that this node advertises. */
  readonly ownAddress: string;
}

interface Name {
  endpoints: readonly string[];
  /** Monotonic time of the next lookup; infinity while one is running. */
  dueMs: number;
  readonly waiting: Uint8Array[];
}

/** A `Channel` whose endpoints may also be `NAME:PORT`. */
export class ResolvingChannel implements Channel {
  readonly #deps: ResolvingChannelDeps;
  readonly #names = new Map<string, Name>();
  /** The endpoints of names, and whether each was heard from since its last lookup. */
  readonly #heard = new Map<string, boolean>();

  constructor(deps: ResolvingChannelDeps) {
    this.#deps = deps;
  }

  onBody(handler: BodyHandler): void {
    this.#deps.channel.onBody((bootId, endpoint, body) => {
      if (this.#heard.has(endpoint)) this.#heard.set(endpoint, true);
      handler(bootId, endpoint, body);
    });
  }

  /** Also true for the addresses of the advertised name, which may belong to a forwarder. */
  isOwn(endpoint: string): boolean {
    const { channel, ownAddress } = this.#deps;
    return (
      channel.isOwn(endpoint) || (this.#lookUp(ownAddress)?.endpoints ?? []).includes(endpoint)
    );
  }

  send(address: string, body: Uint8Array): void {
    const name = this.#lookUp(address);
    if (name === undefined) this.#deps.channel.send(address, body);
    else if (name.endpoints.length > 0) this.#sendTo(name, body);
    else if (name.dueMs === Number.POSITIVE_INFINITY && name.waiting.length < WAITING_MAX) {
      name.waiting.push(Uint8Array.from(body));
    }
  }

  #sendTo({ endpoints }: Name, body: Uint8Array): void {
    const heard = endpoints.find((endpoint) => this.#heard.get(endpoint));
    const firstOf = (isIpv6: boolean) => endpoints.find((one) => one.startsWith('[') === isIpv6);
    for (const endpoint of heard === undefined ? [firstOf(false), firstOf(true)] : [heard]) {
      if (endpoint !== undefined) this.#deps.channel.send(endpoint, body);
    }
  }

  /** Returns what is known of a name and starts a lookup if one is due. Undefined for an IP. */
  #lookUp(address: string): Name | undefined {
    const { clock, resolve } = this.#deps;
    const parts = address.startsWith('[') ? undefined : splitAddress(address);
    if (parts === undefined || isIp(parts.host)) return undefined;
    const name = this.#names.get(address) ?? this.#add(address);
    if (clock.monotonicMs() < name.dueMs) return name;
    name.dueMs = Number.POSITIVE_INFINITY;
    resolve(parts.host, (hosts) => {
      if (this.#names.get(address) !== name) return;
      const endpoints = hosts.map((host) => endpointOf(host, parts.port));
      if (endpoints.length > 0) this.#setEndpoints(name, endpoints);
      name.dueMs = clock.monotonicMs() + (endpoints.length > 0 ? REFRESH_INTERVAL_MS : RETRY_MS);
      for (const body of name.waiting.splice(0)) this.#sendTo(name, body);
    });
    return name;
  }

  #add(address: string): Name {
    const [oldest] = this.#names;
    if (oldest !== undefined && this.#names.size >= NAMES_MAX) {
      this.#setEndpoints(oldest[1], []);
      this.#names.delete(oldest[0]);
    }
    const name = { endpoints: [], dueMs: Number.NEGATIVE_INFINITY, waiting: [] };
    this.#names.set(address, name);
    return name;
  }

  #setEndpoints(name: Name, endpoints: readonly string[]): void {
    for (const endpoint of name.endpoints) this.#heard.delete(endpoint);
    for (const endpoint of endpoints) this.#heard.set(endpoint, false);
    name.endpoints = endpoints;
  }
}
