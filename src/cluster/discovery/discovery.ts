/**
 * Seed discovery. Sources list addresses as `HOST:GOSSIP_PORT`. They are polled and their names
 * resolved every few seconds, so changes to a file or to DNS take effect without a restart.
 * A source can be down or wrong, so an address that disappears from it removes no member.
 */
import { canonicalHost, endpointOf, isIp } from '../../base/hosts.js';
import type { Timer, Timers } from '../../base/timers.js';

/** Provides the current seed addresses. */
export interface SeedSource {
  addresses(): readonly string[];
  /** Starts background work. `onChange` has the addresses read before the next poll. */
  start?(onChange: () => void): void;
  /** Ends background work. Takes at most about a second, and never rejects. */
  stop?(): Promise<void>;
}

/** Resolves a host name. `callback` runs once, with no addresses on failure. */
export type Resolve = (name: string, callback: (hosts: readonly string[]) => void) => void;

/** A seed address and the endpoints it resolves to. */
export interface ResolvedSeed {
  /** As configured: `HOST:GOSSIP_PORT`. */
  readonly address: string;
  /** Empty until the name resolves. */
  readonly endpoints: readonly string[];
}

/** How often sources are polled and names resolved. */
export const REFRESH_INTERVAL_MS = 5_000;
/** Addresses beyond this limit are ignored. */
const ADDRESSES_MAX = 64;
/** IP addresses per name beyond this limit are ignored. */
const HOSTS_MAX = 64;

const ADDRESS = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:[\]/]{1,255})):(\d{1,5})$/;

/** Parses an address such as `node-1:7701` or `[::1]:7701`; undefined if it is invalid. */
export function splitAddress(address: string): { host: string; port: number } | undefined {
  const match = ADDRESS.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || port < 1 || port > 65_535) return undefined;
  return { host: canonicalHost(host), port };
}

/** The canonical form of an address, which is the same on every node. */
export function normalizeAddress(address: string): string {
  const parts = splitAddress(address);
  return parts === undefined ? address : endpointOf(parts.host, parts.port);
}

/** A static list of addresses. */
export function staticSource(addresses: readonly string[]): SeedSource {
  return { addresses: () => addresses };
}

/** Polls seed sources and resolves their addresses. */
export class Discovery {
  readonly #sources: readonly SeedSource[];
  readonly #resolve: Resolve;
  readonly #timers: Timers;
  /** Keyed by address. The last result is kept if resolution fails. */
  #seeds = new Map<string, ResolvedSeed>();
  readonly #added = new Set<string>();
  /** Addresses with a lookup in progress. Further ones would queue up while DNS is down. */
  readonly #resolving = new Set<string>();
  #timer: Timer | undefined;
  #stopped: Promise<unknown> | undefined;

  constructor(sources: readonly SeedSource[], resolve: Resolve, timers: Timers) {
    this.#sources = sources;
    this.#resolve = resolve;
    this.#timers = timers;
  }

  /** All seeds. One that is not resolved yet has no endpoints. */
  seeds(): ResolvedSeed[] {
    return [...this.#seeds.values()];
  }

  /** The first resolved endpoint of an address, or else the address itself. */
  endpointAt(address: string): string | undefined {
    const found = this.#seeds.get(address)?.endpoints[0];
    const parts = splitAddress(address);
    return found ?? (parts && endpointOf(parts.host, parts.port));
  }

  /** Adds addresses at run time. They are not persisted. */
  add(addresses: readonly string[]): void {
    for (const address of addresses) this.#added.add(address);
    this.#refresh();
  }

  /** Refreshes now and then periodically. */
  start(): void {
    for (const source of this.#sources) source.start?.(() => this.#refresh());
    this.#refresh();
    this.#timer = this.#timers.every(REFRESH_INTERVAL_MS, () => this.#refresh());
  }

  /** Stops refreshing, and starts to stop the sources. */
  stop(): void {
    this.#timer?.cancel();
    this.#stopped ??= Promise.all(this.#sources.map((source) => source.stop?.()));
  }

  /** Like `stop`, but resolves when the sources have stopped. */
  async close(): Promise<void> {
    this.stop();
    await this.#stopped;
  }

  #refresh(): void {
    const listed = this.#sources.flatMap((source) => source.addresses());
    const all = new Set([...listed, ...this.#added]);
    const before = this.#seeds;
    this.#seeds = new Map();
    for (const address of [...all].slice(0, ADDRESSES_MAX)) {
      this.#seeds.set(address, before.get(address) ?? { address, endpoints: [] });
      this.#resolveAddress(address);
    }
  }

  #resolveAddress(address: string): void {
    const parts = splitAddress(address);
    if (parts === undefined || this.#resolving.has(address)) return;
    this.#resolving.add(address);
    const { host, port } = parts;
    const onResolved = (hosts: readonly string[]): void => {
      this.#resolving.delete(address);
      if (hosts.length === 0 || !this.#seeds.has(address)) return;
      const endpoints = hosts.slice(0, HOSTS_MAX).map((host) => endpointOf(host, port));
      this.#seeds.set(address, { address, endpoints });
    };
    if (isIp(host)) onResolved([host]);
    else this.#resolve(host, onResolved);
  }
}
