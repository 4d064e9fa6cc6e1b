/** Real memory limits for servers. They need Linux with cgroup v1, and the right to add groups. */
import { mkdtempSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Defer, temporaryDirectory } from './cleanup.js';

/** Joins a new group before Node starts, because V8 sizes its heaps by the limit. */
const LAUNCHER = `#!/bin/sh -e
group="$(cat "$0.parent")/$$"
mkdir "$group"
cat "$0.limit" > "$group/memory.limit_in_bytes"
echo $$ > "$group/cgroup.procs"
exec "$(cat "$0.program")" "$@"
`;

/** Creates a group below that of this process, so that its limits still apply. */
function createGroup(): string | undefined {
  const own = /^\d+:memory:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  if (own === undefined) return undefined;
  try {
    return mkdtempSync(join('/sys/fs/cgroup/memory', own, 'orlop-bench-'));
  } catch {
    return undefined;
  }
}

/**
 * Returns a program that runs `program` in a cgroup of its own with the limit, or undefined if this
 * machine does not allow that. Its processes must have ended before the cleanup.
 */
export function withMemoryLimit(program: string, bytes: number, defer: Defer): string | undefined {
  const parent = createGroup();
  if (parent === undefined) return undefined;
  defer(() => {
    for (const entry of readdirSync(parent, { withFileTypes: true }))
      if (entry.isDirectory()) rmdirSync(join(parent, entry.name));
    rmdirSync(parent);
  });
  const launcher = join(temporaryDirectory(defer), 'launch');
  writeFileSync(launcher, LAUNCHER, { mode: 0o755 });
  for (const [name, text] of Object.entries({ parent, limit: `${bytes}`, program }))
    writeFileSync(`${launcher}.${name}`, text);
  return launcher;
}
