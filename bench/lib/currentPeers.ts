/** The releases of other servers that all published results are measured against. */
import { join } from 'node:path';
import { messageOf } from '../../src/base/errors.js';
import { condaTools } from './condaTools.js';

const CURRENT = {
  Redis: { version: '8.8.0', program: 'redis-server', isOnCondaForge: true },
  Valkey: { version: '9.1.0', program: 'valkey-server', isOnCondaForge: true },
  etcd: { version: '3.4.16', program: 'etcd', isOnCondaForge: true },
  // These two are the packages of Debian 12.
  memcached: { version: '1.6.18', program: 'memcached', isOnCondaForge: false },
  twemproxy: { version: '0.5.0', program: 'nutcracker', isOnCondaForge: false },
} as const;

type Product = keyof typeof CURRENT;

/** Describes the result of `peerProgram`, for a flag's help. */
export function defaultOf(product: Product): string {
  const { version, program, isOnCondaForge } = CURRENT[product];
  return isOnCondaForge ? `${version} from conda-forge` : `${program} on PATH`;
}

/** Installs the current release on first use. If that is impossible, names the program on PATH. */
export async function peerProgram(
  product: Product,
  print: (text: string) => void,
): Promise<string> {
  const { version, program, isOnCondaForge } = CURRENT[product];
  if (!isOnCondaForge) return program;
  try {
    return join(await condaTools(product.toLowerCase(), [`${program}=${version}`]), program);
  } catch (error) {
    print(`using ${program} on PATH: ${messageOf(error).trim()}`);
    return program;
  }
}

/** The releases in the names of servers, such as `Redis 7.0.15`, that are not the current ones. */
export function otherReleasesIn(servers: readonly string[]): string[] {
  const text = servers.join(', ');
  const named = Object.entries(CURRENT).flatMap(([product, { version }]) =>
    (text.match(new RegExp(`${product} [^\\s,]+`, 'g')) ?? []).filter(
      (name) => name !== `${product} ${version}`,
    ),
  );
  return [...new Set(named)];
}
