import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { packageFile } from '../../src/base/packageRoot.js';
import { tempDir } from '../support/tempDir.js';

let folder = '';
beforeEach(() => {
  folder = tempDir();
});

/** Runs vitest as CI does, until it exits or `shouldKill` accepts the results so far. */
async function run(shouldKill: (results: string) => boolean): Promise<void> {
  const reporter = packageFile('.ci', 'results.mjs');
  const vitest = packageFile('node_modules', 'vitest', 'vitest.mjs');
  const results = join(folder, 'long.jsonl');
  const flags = ['run', '--globals', '--testTimeout=0', '--root', folder, `--reporter=${reporter}`];
  const child = spawn(process.execPath, [vitest, ...flags], {
    stdio: 'ignore',
    env: { ...process.env, RESULTS: results },
  });
  const exited = once(child, 'exit');
  const poller = setInterval(() => {
    try {
      if (shouldKill(readFileSync(results, 'utf8'))) child.kill('SIGKILL');
    } catch {
      // The results file does not exist yet.
    }
  }, 20);
  const [code] = await exited;
  clearInterval(poller);
  writeFileSync(join(folder, 'long.code'), `${code ?? 137} 42\n`);
}

function output(): string {
  const program = packageFile('.ci', 'totals.mjs');
  try {
    return execFileSync(process.execPath, [program, folder, 'long'], { encoding: 'utf8' });
  } catch (error) {
    return (error as { readonly stdout: string }).stdout;
  }
}

/** The output after the two tables of times. */
const totals = (): string => output().split('\n\n').slice(2).join('\n\n');

describe('the CI totals', () => {
  it('begin with the time of each step and of the 20 files with the most CPU time', () => {
    const files = Array.from({ length: 25 }, (_, n) => ({
      ended: `file-${n}`,
      seconds: 99 - n,
      cpuSeconds: n,
    }));
    writeFileSync(join(folder, 'long.jsonl'), files.map((file) => JSON.stringify(file)).join('\n'));
    writeFileSync(join(folder, 'long.code'), '0 42\n');
    const [steps, slowest = ''] = output().split('\n\n');
    expect(steps).toMatch(/ 300 s +42 s +long$/);
    expect(slowest.match(/\d+(?= s +\d+ s +file)/g)?.map(Number)).toEqual(
      files.map((_, n) => 24 - n).slice(0, 20),
    );
  });

  it('list the failures, even if the run was killed', async () => {
    const tests = [
      `it('is fine', () => {});`,
      `it('is broken', () => { expect(1).toBe(2); });`,
      `describe('a group', () => {`,
      `  afterAll(() => { throw new Error('left something behind'); });`,
      `  it('is fine, too', () => {});`,
      '});',
      // Vitest 4.1 may hold results back until the next event. An annotation sends them at once.
      `it('hangs', ({ annotate }) => annotate('sent').then(() => new Promise(() => {})), 600_000);`,
    ];
    writeFileSync(join(folder, 'some.test.js'), tests.join('\n'));
    await run((results) => results.includes('left something'));
    const lines = totals().trim().split('\n');
    expect(lines[0]).toBe('failed: some.test.js > is broken');
    expect(lines[1]).toMatch(/AssertionError: expected 1 to be 2/);
    expect(lines[2]).toContain('- 2 + 1');
    expect(lines).toContain('failed: some.test.js > a group');
    expect(lines.at(-2)).toBe('failed: long: the run took too long; under way: some.test.js');
    expect(lines.at(-1)).toBe('2 passed, 3 failed');
  });

  it('keep the replay line of a long message, and the lines before it', () => {
    const messages = [`${'a step\n'.repeat(100)}the last step\nreplay with: SEED=7\nthe stack`];
    const result = { file: 'some.test.js', passed: false, messages };
    writeFileSync(join(folder, 'long.jsonl'), JSON.stringify(result));
    expect(totals()).toMatch(/the last step\n +replay with: SEED=7\n0 passed/);
  });

  it('count a file that fails to load', async () => {
    writeFileSync(join(folder, 'bad.test.js'), `import './nothing.js';`);
    writeFileSync(join(folder, 'good.test.js'), `it('is fine', () => {});`);
    await run(() => false);
    expect(totals()).toMatch(/^failed: bad.test.js\n.*nothing.js.*\n1 passed, 1 failed\n$/s);
  });

  it('fail if no test ran, and pass if all tests passed', async () => {
    expect(totals()).toMatch(/0 passed, 1 failed\n$/);
    writeFileSync(join(folder, 'good.test.js'), `it('is fine', () => {});`);
    await run(() => false);
    expect(totals()).toBe('1 passed, 0 failed\n');
    expect(output()).toMatch(/ \d+ s +good.test.js/);
  });
});
