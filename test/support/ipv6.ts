import { networkInterfaces } from 'node:os';

/** False in containers without IPv6, where the tests that listen on `::1` are skipped. */
export const hasIpv6 = Object.values(networkInterfaces())
  .flatMap((list) => list ?? [])
  .some(({ address }) => address === '::1');
