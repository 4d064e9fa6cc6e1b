/** DNS resolution for seed discovery and for this node's own host name. */
import { lookup } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import { InputError } from '../../base/errors.js';
import { canonicalHost, isIp } from '../../base/hosts.js';
import type { Resolve } from './discovery.js';
import { type ProviderDeps, throttledWarning } from './provider.js';

/** Resolves names with the system resolver, including the hosts file. */
export const systemResolve: Resolve = (name, callback) => {
  lookup(name, { all: true }, (error, addresses) => {
    callback(error ? [] : addresses.map(({ address }) => address).sort());
  });
};

/** Resolves names with a specific DNS server, given as `IP` or `IP:PORT`. */
export function resolveAt(server: string): Resolve {
  const resolver = new Resolver({ timeout: 2_000, tries: 2 });
  resolver.setServers([server]);
  return (name, callback) => {
    // A node may listen on only one of the families that its name has.
    const sorted = (found: Promise<string[]>) =>
      found.then((hosts) => hosts.sort()).catch(() => []);
    const lookups = [resolver.resolve4(name), resolver.resolve6(name)].map(sorted);
    void Promise.all(lookups).then((hosts) => callback(hosts.flat()));
  };
}

/** Logs a name that does not resolve, at most one per minute, and the recovery of that name. */
export function withFailureLog(resolve: Resolve, deps: ProviderDeps): Resolve {
  const warn = throttledWarning(deps);
  let logged: string | undefined;
  return (host, callback) => {
    resolve(host, (addresses) => {
      if (addresses.length === 0) {
        if (warn({ host }, 'cannot resolve a seed; retrying, with its last known addresses'))
          logged = host;
      } else if (host === logged) {
        logged = undefined;
        deps.log.info({ host }, 'the seed resolves again');
      }
      callback(addresses);
    });
  };
}

/** Resolves a host name or IP address to one IP address. Throws `InputError`. */
export async function resolveHost(host: string): Promise<string> {
  if (isIp(host)) return canonicalHost(host);
  const addresses = await new Promise<readonly string[]>((done) => systemResolve(host, done));
  const address = addresses.find((one) => !one.includes(':')) ?? addresses[0];
  if (address !== undefined) return address;
  throw new InputError(`cannot resolve ${host}: set host to an IP address`);
}
