/**
 * Whether an IP address or host name survives URL parsing unchanged. `127.0.0.300` does not parse,
 * and `127.1` is normalized to a different string.
 */
export function isValidHost(host: string): boolean {
  const isIpv6 = host.includes(':');
  const url = `ws://${isIpv6 ? `[${host}]` : host}`;
  return URL.canParse(url) && (isIpv6 || new URL(url).hostname === host.toLowerCase());
}

const IP = /^(\d{1,3}(\.\d{1,3}){3}|[0-9A-Fa-f]*:[0-9A-Fa-f:.]*)$/;

/** Whether a host has the form of an IP address. */
export function isIp(host: string): boolean {
  return IP.test(host);
}

/** Formats an endpoint: `10.0.0.1:7701` or `[fd00::1]:7701`. */
export function endpointOf(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

const IPV4_MAPPED = /^::ffff:([\da-f]{1,4}):([\da-f]{1,4})$/;

/**
 * The one spelling of a host, so that addresses can be compared as text: lower case, IPv6 as in
 * RFC 5952, and an IPv4-mapped address as IPv4. `localhost` is 127.0.0.1.
 */
export function canonicalHost(host: string): string {
  const lower = host.toLowerCase();
  if (lower === 'localhost') return '127.0.0.1';
  if (!lower.includes(':') || !isValidHost(lower)) return lower;
  const ipv6 = new URL(`ws://[${lower}]`).hostname.slice(1, -1);
  const groups = IPV4_MAPPED.exec(ipv6)?.slice(1);
  const words = groups?.map((group) => Number.parseInt(group, 16));
  return words?.flatMap((word) => [word >> 8, word & 0xff]).join('.') ?? ipv6;
}

/** A host with an optional port. */
export interface HostPort {
  /** In canonical form, without brackets. */
  readonly host: string;
  readonly port?: number;
}

const HOST_PORT = /^(?:\[([\da-f.]*:[\da-f:.]+)\]|(\w[\w.-]*))(?::(\d{1,5}))?$/i;
/** Leaves room for a port within the 255 characters of an encoded text. */
const MAX_HOST_CHARS = 249;

/**
 * Parses an address that others can connect to: `name`, `10.0.0.1:7700`, `fd00::1` or
 * `[fd00::1]:7700`. Returns undefined for anything else, including the wildcard addresses.
 */
export function parseHostPort(text: string): HostPort | undefined {
  // An IPv6 address has at least two colons; `db:7700` is a name with a port.
  const match = HOST_PORT.exec(/^[^[]*:.*:/.test(text) ? `[${text}]` : text);
  const given = match?.[1] ?? match?.[2];
  if (given === undefined || given.length > MAX_HOST_CHARS || !isValidHost(given)) return undefined;
  const host = canonicalHost(given);
  if (isWildcard(host)) return undefined;
  if (match?.[3] === undefined) return { host };
  const port = Number(match[3]);
  return port >= 1 && port <= 65_535 ? { host, port } : undefined;
}

/** Whether a canonical host stands for all addresses of the machine. */
export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}
