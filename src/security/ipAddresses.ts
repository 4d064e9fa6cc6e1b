/** IP addresses and CIDR ranges (RFC 4632, RFC 4291). An IPv4-mapped address counts as IPv4. */
import { createRequire } from 'node:module';
import type * as Ipaddr from 'ipaddr.js';

export type IpAddress = Ipaddr.IPv4 | Ipaddr.IPv6;
type Range = [IpAddress, number];

let library: typeof Ipaddr | undefined;

function ipaddr(): typeof Ipaddr {
  library ??= createRequire(import.meta.url)('ipaddr.js') as typeof Ipaddr;
  return library;
}

/** Rejects the legacy IPv4 notations, in which `10.1` is 10.0.0.1 and `010` is 8. */
export function parseIp(text: string): IpAddress | undefined {
  const { IPv4, IPv6 } = ipaddr();
  const isValid = text.includes(':') ? IPv6.isValid(text) : IPv4.isValidFourPartDecimal(text);
  return isValid ? ipaddr().process(text) : undefined;
}

/** Parses `10.0.0.0/8` or a single address. */
export function parseRange(text: string): Range | undefined {
  const [, host = '', length] = /^([^/]+)(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const address = parseIp(host);
  if (address === undefined) return undefined;
  const maxBits = address.kind() === 'ipv4' ? 32 : 128;
  const mappedBits = host.includes(':') ? 128 - maxBits : 0;
  const bits = length === undefined ? maxBits : Number(length) - mappedBits;
  return bits >= 0 && bits <= maxBits ? [address, bits] : undefined;
}

export class AddressRanges {
  readonly #ranges: readonly Range[];

  /** `parseRange` must accept every range. */
  constructor(ranges: readonly string[]) {
    this.#ranges = ranges.map((range) => parseRange(range) as Range);
  }

  includes(address: IpAddress): boolean {
    return this.#ranges.some((range) => range[0].kind() === address.kind() && address.match(range));
  }
}

/** The key of limits per address. An IPv6 host can use any address of its /64. */
export function networkOf(address: IpAddress): string {
  return address.toByteArray().slice(0, 8).join('.');
}

/**
 * The client behind a chain of proxies. Each proxy appends the address that it saw, so the list is
 * read from the right, and only as long as its author is trusted. Undefined if a trusted proxy
 * wrote something that is not an address.
 */
export function clientBehind(
  peer: IpAddress,
  forwardedFor: () => string,
  proxies: AddressRanges,
): IpAddress | undefined {
  if (!proxies.includes(peer)) return peer;
  const header = forwardedFor();
  let client: IpAddress | undefined = peer;
  for (const hop of header === '' ? [] : header.split(',').reverse()) {
    // Some load balancers append the port.
    client = parseIp(hop.trim().replace(/^(?:\[(.*)\]|([\d.]+))(?::\d+)?$/, '$1$2'));
    if (client === undefined || !proxies.includes(client)) break;
  }
  return client;
}
