/** Helpers that start nodes and manage their data directories. */
import { cpSync, existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { FsyncPolicy } from '../../../src/config/config.js';
import { startServer, type TestServer } from '../../e2e/support/server.js';

/** Small log files, so that a short run rotates many times. */
const FLAGS = ['--memory', '64mb', '--max-value', '1mb', '--data-file-size', '1mb'];

export interface NodeOptions {
  readonly folder: string;
  readonly fsync: FsyncPolicy;
  /** A command prefix that runs the node, such as strace. */
  readonly wrapper?: readonly string[];
  readonly flags?: readonly string[];
  /** A `/readyz` error that is accepted at startup. */
  readonly toleratedError?: string;
}

export function startNode(options: NodeOptions): Promise<TestServer> {
  const { folder, fsync, wrapper, flags = [], toleratedError } = options;
  const dataFlags = ['--data-dir', folder, '--fsync', fsync, '--log-level', 'warn'];
  return startServer({
    flags: [...FLAGS, ...dataFlags, ...flags],
    wrapper: wrapper ?? [],
    toleratedError,
  });
}

/** A tmpfs if available, for scenarios that sync thousands of times and never lose power. */
export const IN_MEMORY = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

/** Runs `work` with a temporary directory. */
export async function withFolder<T>(
  work: (folder: string) => Promise<T>,
  parent = tmpdir(),
): Promise<T> {
  const folder = mkdtempSync(join(parent, 'orlop-crash-'));
  try {
    return await work(folder);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Replaces `to` with a copy of `from`. */
export function copyFolder(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  cpSync(from, to, { recursive: true });
}

export const pause = (ms: number): Promise<void> => new Promise((done) => setTimeout(done, ms));
