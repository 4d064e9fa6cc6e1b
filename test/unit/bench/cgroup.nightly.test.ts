/** The cgroups here are plain folders: they show what is written, and enforce no limit. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { MemoryCgroups } from '../../../bench/lib/cgroup.js';
import { tempDir } from '../../support/tempDir.js';

const V1 = { 'proc/self/cgroup': '4:memory:/own\n0::/\n', 'sys/fs/cgroup/memory/own/tasks': '' };
const v2 = (pids: string) => ({
  'proc/self/cgroup': '0::/own\n',
  'sys/fs/cgroup/own/cgroup.subtree_control': '',
  'sys/fs/cgroup/own/cgroup.procs': pids,
});

function rootWith(files: Record<string, string>): string {
  const root = tempDir();
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
  return root;
}

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8').trim();

/** Returns the pid of the program that ran. */
function runUnder([file = '', ...rest]: readonly string[]): string {
  return execFileSync(file, [...rest, 'sh', '-c', 'echo $$'], { encoding: 'utf8' }).trim();
}

test.each([
  ['v1', V1, 'memory/own', 'memory.limit_in_bytes'],
  ['v2', v2(`${process.pid}\n`), 'own', 'memory.max'],
])('under %s, a program joins the named group, or one of its own', (_, files, own, limitFile) => {
  const root = rootWith(files);
  const cgroups = new MemoryCgroups(4096, root);
  for (const name of ['a', 'a', undefined]) {
    const pid = runUnder(cgroups.wrapper(name));
    const group = join(root, 'sys/fs/cgroup', own, `orlop-${process.pid}-${name ?? pid}`);
    expect([read(group, limitFile), read(group, 'cgroup.procs')]).toEqual(['4096', pid]);
  }
});

test('under v2, a cgroup that has other processes is refused', () => {
  const root = rootWith(v2(`1\n${process.pid}\n`));
  expect(() => new MemoryCgroups(4096, root)).toThrow('needs a cgroup of its own');
});
