/** Startup errors for unusable data directories. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { useTempDir } from '../../support/tempDir.js';
import { orlop } from '../support/cli.js';
import { startServer } from '../support/server.js';

const temp = useTempDir();

/** Starts a node, expects it to exit with 2, and returns the error with its output. */
async function startupError(fault: readonly string[] = [], folder = temp.dataDir): Promise<string> {
  const wrapper = fault.length === 0 ? [] : ['strace', '-f', '-qq', '-o', '/dev/null', ...fault];
  const started = startServer({ flags: ['--data-dir', folder], wrapper });
  const error = await started.then(
    async (server) => {
      await server.stop('SIGKILL');
      return new Error('it started');
    },
    (reason: Error) => reason,
  );
  expect(error.message).toMatch(/^the node exited with 2/);
  return error.message;
}

it('the data directory must be writable', async () => {
  mkdirSync(temp.dataDir);
  const lock = join(temp.dataDir, 'LOCK');
  const readOnly = ['-P', lock, '-e', 'trace=openat', '-e', 'inject=openat:error=EROFS'];
  expect(await startupError(readOnly)).toMatch(
    `cannot use ${temp.dataDir} as the data directory: EROFS`,
  );
});

it('the data directory must have free space, even with an existing log @nightly', async () => {
  const full = ['-e', 'trace=pwrite64', '-e', 'inject=pwrite64:error=ENOSPC'];
  const message = `cannot use ${temp.dataDir} as the data directory: ENOSPC`;
  expect(await startupError(full)).toMatch(message);
  await (await startServer({ flags: ['--data-dir', temp.dataDir] })).stop();
  expect(await startupError(full)).toMatch(message);
  await (await startServer({ flags: ['--data-dir', temp.dataDir] })).stop();
});

it('the data directory must be a directory or creatable', async () => {
  writeFileSync(temp.dataDir, 'a file');
  expect(await startupError()).toMatch(`cannot create the data directory ${temp.dataDir}: EEXIST`);
  const below = join(temp.dataDir, 'below');
  expect(await startupError([], below)).toMatch(
    `cannot create the data directory ${below}: ENOTDIR`,
  );
});

it('the data directory must be empty or contain a log', async () => {
  mkdirSync(join(temp.dataDir, 'lost+found'), { recursive: true });
  writeFileSync(join(temp.dataDir, 'dump.rdb'), 'REDIS0011');
  expect(await startupError()).toMatch(/holds other files \(dump\.rdb\) and no log/);
  rmSync(join(temp.dataDir, 'dump.rdb'));
  await (await startServer({ flags: ['--data-dir', temp.dataDir] })).stop();
});

it('a read error in the data directory is reported as damage', async () => {
  const server = await startServer({ flags: ['--data-dir', temp.dataDir, '--fsync', 'always'] });
  for (let n = 0; n < 20; n++) {
    await fetch(`${server.httpUrl}/v1/keys/key${n}`, { method: 'PUT', body: 'x'.repeat(100) });
  }
  // A file this short is read more than once by a thread only after a crash.
  await server.stop('SIGKILL');
  const file = join(temp.dataDir, '0000000001.orlop');
  const broken = ['-P', file, '-e', 'trace=pread64', '-e', 'inject=pread64:error=EIO:when=2+'];
  expect(await startupError(broken)).toMatch(/0000000001\.orlop, .*read failed: EIO/);
  expect((await orlop(['log', 'verify', temp.dataDir])).code).toBe(0);
});
