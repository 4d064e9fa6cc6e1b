/**
 * Power loss on a real file system. The data directory is on its own ext4 loop device, and the
 * shutdown ioctl discards everything that has not been written to it. The node is then killed, the
 * file system remounted and the node restarted.
 */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { seededRandom } from '../../../../src/base/random.js';
import type { FsyncPolicy } from '../../../../src/config/config.js';
import type { TestServer } from '../../../e2e/support/server.js';
import { pause, startNode, withFolder } from '../node.js';
import { emptyResults, type Results } from '../oracle.js';
import { startWriters, Writer } from '../writers.js';
import { checkKeys } from './kill.js';

const IMAGE_BYTES = 256 * 1024 * 1024;
/** `FS_IOC_SHUTDOWN` with `NOLOGFLUSH`: not even the journal is written. */
const SHUTDOWN = `
import fcntl, os, struct, sys
fd = os.open(sys.argv[1], os.O_RDONLY)
fcntl.ioctl(fd, 0x8004587d, struct.pack('I', 2))
`;
/** The `everysec` sync interval, plus the delay until the log notices that it has passed. */
const PERIOD_MS = 1100;
const STATS_MS = 100;
/** Rotation always syncs, so large files leave more data unsynced. */
const LARGE_FILES = ['--data-file-size', '32mb'];

export interface PowerOptions {
  readonly fsync: FsyncPolicy;
  readonly cycles: number;
  readonly seed: number;
  /** The maximum time until the power loss. */
  readonly maxMs: number;
}

const run = (command: string, ...args: string[]): void => {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
};

/** The reason this machine cannot run the scenario, or undefined. */
export function powerProblem(): string | undefined {
  if (process.getuid?.() !== 0) return 'mounting needs root';
  try {
    run('losetup', '-f');
    run('which', 'mkfs.ext4');
    run('python3', '-c', 'import fcntl');
    return undefined;
  } catch (error) {
    return `no loop devices, mkfs.ext4 or python3: ${String(error)}`;
  }
}

export function losePower(options: PowerOptions): Promise<Results> {
  return withFolder(async (folder) => {
    const image = join(folder, 'image');
    const mount = join(folder, 'mount');
    mkdirSync(mount);
    // A mount namespace created meanwhile copies every mount, which would keep the shut-down file
    // system alive. Under a shared mount, unmounting propagates to the copies.
    run('mount', '--bind', folder, folder);
    try {
      run('mount', '--make-shared', folder);
      run('truncate', '-s', String(IMAGE_BYTES), image);
      run('mkfs.ext4', '-q', image);
      run('mount', '-o', 'loop', image, mount);
      return await runCycles(options, image, mount);
    } finally {
      // A lazy unmount also removes submounts, even if a failed run left the node running.
      run('umount', '-l', folder);
    }
  });
}

async function runCycles(
  { fsync, cycles, seed, maxMs }: PowerOptions,
  image: string,
  mount: string,
): Promise<Results> {
  const results = emptyResults();
  const random = seededRandom(seed);
  const writerOptions = { seed, depth: 8, valueBytes: 2000, diskFails: true, results };
  const writers = Array.from({ length: 4 }, (_, n) => new Writer(n, writerOptions));
  const keys = writers.flatMap((writer) => writer.keys);
  const flags = fsync === 'never' ? LARGE_FILES : [];
  let [crashMs, allowedMs] = [0, 0];
  for (let cycle = 0; cycle <= cycles; cycle++) {
    const server = await startNode({ folder: join(mount, 'log'), fsync, flags });
    await checkKeys(server, keys, results, { crashMs, allowedMs });
    if (cycle === cycles) {
      await server.stop('SIGKILL');
      break;
    }
    const monitor = new SyncMonitor(server);
    const { ended } = await startWriters(writers, server.url, results);
    await pause(random.below(maxMs));
    crashMs = performance.now();
    run('python3', '-c', SHUTDOWN, mount);
    results.faultsFired++;
    await server.stop('SIGKILL');
    await ended;
    // Data written during one sync is durable only after the next, which may not have finished.
    const syncMs = monitor.stop();
    allowedMs = allowedLossMs(fsync, syncMs);
    run('umount', mount);
    run('mount', '-o', 'loop', image, mount);
  }
  return results;
}

/**
 * The permitted loss window in milliseconds. With `never`, any unsynced write may be lost, but the
 * key must still hold one of its earlier values.
 */
function allowedLossMs(fsync: FsyncPolicy, syncMs: number): number {
  if (fsync === 'never') return Number.POSITIVE_INFINITY;
  return fsync === 'always' ? 0 : PERIOD_MS + 2 * syncMs;
}

/** Polls a node for the duration of its longest sync. */
class SyncMonitor {
  readonly #timer: NodeJS.Timeout;
  #lastMs = performance.now();
  #syncs = 0;
  #longestMs = 0;

  constructor(server: TestServer) {
    this.#timer = setInterval(() => void this.#poll(server).catch(() => undefined), STATS_MS);
  }

  async #poll(server: TestServer): Promise<void> {
    const stats = await (await fetch(`${server.httpUrl}/v1/stats`)).json();
    const { syncs, sync_ms_max: syncMsMax } = (
      stats as { log: { syncs: number; sync_ms_max: number } }
    ).log;
    if (syncs !== this.#syncs) this.#lastMs = performance.now();
    this.#syncs = syncs;
    this.#longestMs = Math.max(this.#longestMs, syncMsMax);
  }

  /** Returns the longest sync in milliseconds, including one still in progress. */
  stop(): number {
    clearInterval(this.#timer);
    return Math.max(this.#longestMs, performance.now() - this.#lastMs - PERIOD_MS);
  }
}
