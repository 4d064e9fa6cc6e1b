import { cpSync, existsSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { tempDir } from '../../support/tempDir.js';
import { goldenPath } from '../../unit/formats/support/golden.js';
import { GOLDEN_ITEMS, GOLDEN_KEY } from '../../unit/persistence/support/goldenLogs.js';
import { orlopInProcess as orlop } from '../support/inProcessCli.js';
import { keyFlags } from '../support/keyFile.js';

let folder = '';
beforeEach(() => {
  folder = tempDir();
});

describe('orlop log', () => {
  beforeEach(() => cpSync(goldenPath('format-1'), folder, { recursive: true }));

  it('lists the files of a log without printing keys or values', async () => {
    const { code, stdout } = await orlop(['log', 'inspect', folder]);
    expect(code).toBe(0);
    expect(stdout).toMatch(/^0000000001\.orlop +feed +1048 +3 +4 +0 +0 +0 +0 .* intact$/m);
    expect(stdout).toMatch(
      /^0000000002\.orlop +feed +20576 +3 +4 +1 +0 +1 +1 .* intact, no footer$/m,
    );
    expect(stdout).not.toMatch(/key|value/);
  });

  it('reports the same as JSON', async () => {
    const { stdout } = await orlop(['log', 'inspect', folder, '--json']);
    const { files, node, orphans } = JSON.parse(stdout);
    expect(node).toBe('000102030405060708090a0b0c0d0e0f');
    expect(orphans).toEqual([]);
    expect(files).toMatchObject([
      { name: '0000000001.orlop', condition: 'intact', puts: 4, records: 4 },
      { name: '0000000002.orlop', condition: 'torn', problem: '', edits: 1, removes: 1, clears: 1 },
    ]);
  });

  it('accepts a torn tail but reports damage in an earlier file', async () => {
    truncateSync(join(folder, '0000000002.orlop'), 20_500);
    const torn = await orlop(['log', 'verify', folder]);
    expect(torn.code).toBe(0);
    expect(torn.stdout).toMatch(/torn: the last 92 bytes are ignored/);
    truncateSync(join(folder, '0000000001.orlop'), 800);
    const damaged = await orlop(['log', 'verify', folder]);
    expect(damaged.code).toBe(1);
    expect(damaged.stdout).toMatch(/damaged at 512: truncated block/);
  });

  it('salvages a log with a missing file', async () => {
    rmSync(join(folder, '0000000001.orlop'));
    const damaged = await orlop(['log', 'verify', folder]);
    expect(damaged.code).toBe(1);
    expect(damaged.stdout).toMatch(/^0000000001\.orlop .* damaged at 0: the file is missing$/m);
    const salvaged = await orlop(['log', 'salvage', folder]);
    expect(salvaged.stdout).toMatch(/^0000000001.*: the file is missing; no records salvaged$/m);
    expect((await orlop(['log', 'verify', folder])).code).toBe(0);
  });

  it('reads the files even if the manifest is damaged', async () => {
    truncateSync(join(folder, 'MANIFEST'), 20);
    const { code, stdout } = await orlop(['log', 'verify', folder]);
    expect([code, stdout]).toEqual([1, expect.stringMatching(/MANIFEST is damaged.*01\.orlop/s)]);
  });

  it('requires data-dir for fsync always', async () => {
    const stderr = expect.stringContaining('Set data-dir');
    expect(await orlop(['config', '--fsync', 'always'])).toMatchObject({ code: 2, stderr });
  });

  it('reports a directory without a log', async () => {
    const { code, stderr } = await orlop(['log', 'inspect', join(folder, 'nowhere')]);
    expect(code).toBe(2);
    expect(stderr).toMatch(/there is no log in/);
  });
});

describe.each([
  ['format-1', false, 2],
  ['format-1-encrypted', true, 2],
  ['format-1-compacted', false, 3],
  ['format-1-compacted-encrypted', true, 3],
])('orlop log on %s', (golden, encrypted, files) => {
  let keyArgs: string[] = [];
  beforeEach(() => {
    cpSync(goldenPath(golden), folder, { recursive: true, force: true });
    keyArgs = encrypted ? keyFlags(folder, [GOLDEN_KEY]) : [];
  });
  const run = (command: string) => orlop(['log', command, folder, ...keyArgs, '--json']);

  it('inspects, verifies, and finds nothing to salvage', async () => {
    const { code, stdout } = await run('inspect');
    expect([code, JSON.parse(stdout).files.length]).toEqual([0, files]);
    expect((await run('verify')).code).toBe(0);
    const salvaged = await run('salvage');
    expect([salvaged.code, JSON.parse(salvaged.stdout).files]).toEqual([0, []]);
    expect(existsSync(join(folder, 'cluster.gap'))).toBe(false);
  });

  it('reports a damaged block and salvages the rest', async () => {
    const [{ name }] = JSON.parse((await run('inspect')).stdout).files;
    const bytes = readFileSync(join(folder, name));
    bytes[128 + 40] = (bytes[128 + 40] ?? 0) ^ 1;
    writeFileSync(join(folder, name), bytes);
    expect((await run('verify')).code).toBe(1);
    const salvaged = await run('salvage');
    expect(JSON.parse(salvaged.stdout).files).toMatchObject([{ name, kept_records: 1 }]);
    // The unclean-shutdown marker makes a cluster member start as recovering.
    expect(existsSync(join(folder, 'cluster.gap'))).toBe(true);
    expect((await run('verify')).code).toBe(0);
    const { stdout } = await run('inspect');
    expect(stdout).not.toContain(`"condition":"damaged"`);
  });
});

it.each([
  ['format-1-backup.orlop', false],
  ['format-1-backup-encrypted.orlop', true],
])('orlop restore --check on %s', async (golden, encrypted) => {
  const keyArgs = encrypted ? keyFlags(folder, [GOLDEN_KEY]) : [];
  const run = await orlop(['restore', goldenPath(golden), '--check', ...keyArgs, '--json']);
  expect([run.code, JSON.parse(run.stdout).items]).toEqual([0, GOLDEN_ITEMS.length]);
});
