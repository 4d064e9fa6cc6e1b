/** Undoes what a benchmark has set up, also when it fails. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Registers a step of cleaning up. The steps run in reverse order. */
export type Defer = (undo: () => unknown) => void;

export async function withCleanup<T>(use: (defer: Defer) => Promise<T>): Promise<T> {
  const steps: (() => unknown)[] = [];
  try {
    return await use((undo) => steps.unshift(undo));
  } finally {
    // A step that fails must neither skip the others nor hide the reason of a failed run.
    for (const undo of steps) await Promise.resolve().then(undo).catch(console.error);
  }
}

/** Creates an empty directory, and defers its removal. */
export function temporaryDirectory(defer: Defer, parent = tmpdir()): string {
  const directory = mkdtempSync(join(parent, 'orlop-bench-'));
  defer(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}
