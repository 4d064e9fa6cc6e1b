/**
 * Seeds from announcements on a multicast group. Every node announces its gossip address once a
 * second, and lists the addresses that it has heard recently.
 *
 * An announcement only makes an address a seed: joining still takes gossip's handshake. So a replay
 * can do no more than keep the address of a stopped node listed, and the time in the announcement
 * limits that too.
 */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { canonicalHost, isIp, isWildcard } from '../../base/hosts.js';
import type { MulticastConfig } from '../../config/config.js';
import { announcementKey, decodeAnnouncement, encodeAnnouncement } from './announcement.js';
import type { SeedSource } from './discovery.js';
import {
  PROVIDER_SEEDS_MAX,
  type ProviderDeps,
  type ProviderTask,
  providerSource,
  type TaskContext,
  throttledWarning,
} from './provider.js';

/** An address is dropped this long after its last announcement. */
export const EXPIRY_MS = 10_000;
/** How far the time in an announcement may be from the local clock. */
export const REPLAY_WINDOW_MS = 60_000;

export interface MulticastDeps extends ProviderDeps {
  readonly cluster: string;
  /** This node's advertised `HOST:GOSSIP_PORT`. */
  readonly gossipAddress: string;
  /** The IP address that gossip listens on. */
  readonly boundHost: string;
  /** The current cluster keys: the first signs, and any verifies. */
  readonly keys: () => readonly Uint8Array[];
}

/** An interface, given by name or address, as Node's multicast calls take it. */
function interfaceArgument(given: string, isIpv6: boolean): string {
  const host = canonicalHost(given);
  if (!isIpv6 && isIp(host) && !host.includes(':')) return host;
  const family = isIpv6 ? 'IPv6' : 'IPv4';
  for (const [name, addresses = []] of Object.entries(networkInterfaces())) {
    if (name !== given && !addresses.some(({ address }) => address === host)) continue;
    const usable = addresses.find((address) => address.family === family);
    if (usable !== undefined) return isIpv6 ? `::%${name}` : usable.address;
  }
  throw new Error(`no interface ${given} with an ${family} address: check multicast-interface`);
}

/** Each run is one announcement, on a new socket if the last run failed. */
class Announcer implements ProviderTask {
  readonly name = 'multicast discovery';
  readonly intervalMs = 1_000;
  readonly #config: MulticastConfig;
  readonly #deps: MulticastDeps;
  readonly #warn: ReturnType<typeof throttledWarning>;
  /** When each address was last heard, in monotonic time. */
  readonly #heardMs = new Map<string, number>();
  readonly #derivedKeys = new WeakMap<Uint8Array, Uint8Array>();
  #socket: Socket | undefined;

  constructor(config: MulticastConfig, deps: MulticastDeps) {
    this.#config = config;
    this.#deps = deps;
    this.#warn = throttledWarning(deps);
  }

  async run(context: TaskContext): Promise<void> {
    try {
      await this.#announce(this.#socket ?? (await this.#open(context)));
    } catch (error) {
      this.close();
      throw error;
    }
    const oldestMs = this.#deps.runtime.clock.monotonicMs() - EXPIRY_MS;
    for (const [address, heardMs] of this.#heardMs) {
      if (heardMs < oldestMs) this.#heardMs.delete(address);
    }
    context.publish([...this.#heardMs.keys()]);
  }

  close(): void {
    this.#socket?.close();
    this.#socket = undefined;
  }

  async #open(context: TaskContext): Promise<Socket> {
    const { host, port } = this.#config.group;
    const { boundHost } = this.#deps;
    const isIpv6 = host.includes(':');
    const given = this.#config.interface ?? (isWildcard(boundHost) ? undefined : boundHost);
    const local = given === undefined ? undefined : interfaceArgument(given, isIpv6);
    const socket = createSocket({ type: isIpv6 ? 'udp6' : 'udp4', reuseAddr: true });
    this.#socket = socket;
    socket.on('message', (bytes) => this.#receive(bytes, context));
    // A broken socket also fails the next announcement, which replaces it.
    socket.on('error', () => {});
    // Bound to the group, a socket gets no other datagrams. Windows does not allow that, and an
    // IPv6 group may need a scope.
    socket.bind(port, isIpv6 || process.platform === 'win32' ? undefined : host);
    await once(socket, 'listening', { signal: context.signal });
    socket.addMembership(host, local);
    if (local !== undefined) socket.setMulticastInterface(local);
    return socket;
  }

  #keys(): Uint8Array[] {
    return this.#deps.keys().map((key) => {
      const derived = this.#derivedKeys.get(key) ?? announcementKey(key, this.#deps.cluster);
      this.#derivedKeys.set(key, derived);
      return derived;
    });
  }

  #announce(socket: Socket): Promise<void> {
    const { gossipAddress: address, runtime } = this.#deps;
    const { host, port } = this.#config.group;
    const [key] = this.#keys();
    if (key === undefined) throw new Error('no cluster key');
    const bytes = encodeAnnouncement({ address, sentMs: runtime.clock.nowMs() }, key);
    return new Promise((resolve, reject) => {
      socket.send(bytes, port, host, (error) => (error ? reject(error) : resolve()));
    });
  }

  #receive(bytes: Buffer, { publish }: TaskContext): void {
    const announcement = decodeAnnouncement(bytes, this.#keys());
    if (announcement === undefined) return;
    const { address, sentMs } = announcement;
    const { clock } = this.#deps.runtime;
    const ageMs = clock.nowMs() - sentMs;
    if (Math.abs(ageMs) > REPLAY_WINDOW_MS) {
      const message = 'ignoring a multicast announcement: it is a replay, or the clocks differ';
      this.#warn({ address, ageMs }, message);
      return;
    }
    const isNew = !this.#heardMs.has(address);
    if (isNew && this.#heardMs.size >= PROVIDER_SEEDS_MAX) return;
    this.#heardMs.set(address, clock.monotonicMs());
    if (isNew) publish([...this.#heardMs.keys()]);
  }
}

export function multicastSource(
  config: MulticastConfig,
  deps: MulticastDeps,
): Required<SeedSource> {
  const announcer = new Announcer(config, deps);
  return providerSource(deps, [announcer], () => announcer.close());
}
