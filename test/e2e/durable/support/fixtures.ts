/** Per-test temporary directories and short-lived clients for persistence tests. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach } from 'vitest';
import { type Client, connect } from '../../../../src/client/index.js';
import type { TestServer } from '../../support/server.js';

export interface TempDir {
  /** An existing directory, initially empty. */
  readonly root: string;
  /** A path inside `root` for `--data-dir`. It does not exist initially. */
  readonly dataDir: string;
}

/** Registers hooks that create a temporary directory before each test and remove it afterwards. */
export function useTempDir(): TempDir {
  let folder = '';
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'orlop-durable-'));
  });
  afterEach(() => rmSync(folder, { recursive: true, force: true }));
  return {
    get root() {
      return folder;
    },
    get dataDir() {
      return join(folder, 'log');
    },
  };
}

/** Runs `work` with a new client and closes the client afterwards. */
export async function withClient<T>(
  server: TestServer,
  work: (client: Client) => Promise<T>,
): Promise<T> {
  const client = connect(server.url, { timeoutMs: 20_000 });
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}
