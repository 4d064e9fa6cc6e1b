/** DNS resolution for seed discovery and for this node's own host name. */
import { lookup, Resolver } from 'node:dns';
import { InputError } from '../../base/errors.js';
import { isIp } from '../../base/hosts.js';
import type { Resolve } from './discovery.js';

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
    resolver.resolve4(name, (error, addresses) => {
      if (!error) callback([...addresses].sort());
      else
        resolver.resolve6(name, (error, addresses) => callback(error ? [] : [...addresses].sort()));
    });
  };
}

/** Resolves a host name or IP address to one IP address. Throws `InputError`. */
export function resolveHost(host: string): Promise<string> {
  if (isIp(host)) return Promise.resolve(host);
  return new Promise((resolve, reject) => {
    systemResolve(host, ([address]) => {
      if (address !== undefined) resolve(address);
      else reject(new InputError(`cannot resolve ${host}: set host to an IP address`));
    });
  });
}
