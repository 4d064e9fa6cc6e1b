/** Temporary directories that remove themselves. */
import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, onTestFinished, type RunnerTestCase, TestRunner } from 'vitest';

const fileRemovals: (() => void)[] = [];

/** For `removeTempDirs.ts`. */
export function removeDirsOfFile(): void {
  for (const remove of fileRemovals.splice(0)) remove();
}

/**
 * Creates an empty directory. Called in a test or in `beforeEach`, it lasts for that test, and
 * otherwise for the whole file.
 */
export function tempDir(parent = tmpdir()): string {
  const path = mkdtempSync(join(parent, 'orlop-test-'));
  const remove = (): void => rmSync(path, { recursive: true, force: true });
  const test: (RunnerTestCase & { onFinished?: unknown[] }) | undefined =
    TestRunner.getCurrentTest();
  if (test === undefined) fileRemovals.push(remove);
  else onTestFinished(remove);
  // Hooks run in reverse, and an earlier one may stop the nodes that still write to the directory.
  test?.onFinished?.unshift(test.onFinished.pop());
  return path;
}

export interface TempDir {
  /** An existing directory, initially empty. */
  readonly root: string;
  /** A path inside `root` for `--data-dir`. It does not exist initially. */
  readonly dataDir: string;
}

/** Gives each test of a file a new directory. */
export function useTempDir(): TempDir {
  const temp = { root: '', dataDir: '' };
  beforeEach(() => {
    temp.root = tempDir();
    temp.dataDir = join(temp.root, 'log');
  });
  return temp;
}

/** The total size of a directory's files. A file may disappear between the listing and the stat. */
export function bytesIn(directory: string): number {
  const sizeOf = (name: string) => statSync(join(directory, name), { throwIfNoEntry: false })?.size;
  return readdirSync(directory).reduce((sum, name) => sum + (sizeOf(name) ?? 0), 0);
}
