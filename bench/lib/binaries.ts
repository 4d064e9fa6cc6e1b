/**
 * The server programs that a benchmark can start. By default a peer is its current release, and
 * each binary is asked for its version, so that every result says what it was measured against.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import type { Command } from 'commander';
import { defaultOf, peerProgram } from './currentPeers.js';
import type { System } from './driver/messages.js';
import type { TlsFiles } from './servers.js';

/** A server program. */
export interface Binary {
  /** The `system` of its result rows. */
  readonly id: System | PeerId | 'baseline' | 'thin';
  /** The `server` of its result rows, and its name in tables: `Redis 8.8.0`. */
  readonly name: string;
  /** Determines its protocol and command line. Valkey shares both with Redis. */
  readonly system: System;
  /** The executable, or the entry script of another Orlop build. Undefined for this checkout. */
  readonly path?: string;
  /** Runs it with TLS. */
  readonly tls?: TlsFiles;
  /** Orlop only. It must have a user with `API_KEY`. */
  readonly usersFile?: string;
  /** Orlop only. The load goes to its Redis port. */
  readonly usesResp?: boolean;
}

/** The Orlop build of this checkout. */
export const ORLOP: Binary = { id: 'orlop', name: 'Orlop', system: 'orlop' };

const PEERS = {
  redis: { product: 'Redis', system: 'redis' },
  valkey: { product: 'Valkey', system: 'redis' },
  memcached: { product: 'memcached', system: 'memcached' },
} as const;

/** A server that Orlop is compared with. */
export type PeerId = keyof typeof PEERS;
/** All peers, in the order of table columns. */
export const PEER_IDS = Object.keys(PEERS) as readonly PeerId[];
/** The values of `--redis`, `--valkey` and `--memcached`. */
export type PeerFlags = Readonly<Partial<Record<PeerId, string>>>;

/** Adds a `--<peer> <path>` option for each of `ids`. */
export function withPeerOptions(command: Command, ids = PEER_IDS): Command {
  for (const id of ids) {
    const { product } = PEERS[id];
    command.option(`--${id} <path>`, `${product} binary (default: ${defaultOf(product)})`);
  }
  return command;
}

/** Returns `Redis 8.8.0` or similar for the output of `--version`; undefined if unrecognized. */
export function parseVersion(output: string): string | undefined {
  const match = /^(Redis|Valkey|memcached)(?: server v=| )(\d\S*)/.exec(output);
  return match === null ? undefined : `${match[1]} ${match[2]}`;
}

/** Locates the peers `ids` and reads their versions. Unusable ones are reported and skipped. */
export async function findPeers(
  flags: PeerFlags,
  print: (text: string) => void,
  ids = PEER_IDS,
): Promise<Binary[]> {
  const found: Binary[] = [];
  for (const id of ids) {
    const { product, system } = PEERS[id];
    const path = flags[id] ?? (await peerProgram(product, print));
    const { stdout, error } = spawnSync(path, ['--version'], { encoding: 'utf8' });
    const name = error === undefined ? parseVersion(stdout) : undefined;
    if (name?.startsWith(product)) {
      found.push({ id, name, system, path });
      continue;
    }
    // Valkey packages install a `redis-server` link, which must not be measured as Redis.
    const problem = error ? 'was not found' : `is ${name ?? 'an unknown program'}`;
    print(`skipping ${product}: ${path} ${problem}; pass its binary with --${id} <path>`);
  }
  return found;
}

/** Another built Orlop checkout. Throws if `directory` has no build. */
export function baselineAt(directory: string): Binary {
  const path = resolve(directory, 'dist', 'src', 'main.js');
  if (!existsSync(path)) throw new Error(`${path} does not exist; build that checkout first`);
  return {
    id: 'baseline',
    name: `Orlop baseline ${basename(resolve(directory))}`,
    system: 'orlop',
    path,
  };
}
