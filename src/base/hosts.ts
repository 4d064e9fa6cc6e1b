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
