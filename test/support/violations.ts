/** Collects the violations of `invariant()` in this process, its threads and its children. */
import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { VIOLATIONS_FILE_ENV } from '../../src/base/invariant.js';

/** Exists only after a violation. */
const FILE = join(tmpdir(), `orlop-violations-${randomUUID()}`);

/** Makes violations throw and be recorded. Call it before any thread or node starts. */
export function recordViolations(): void {
  process.env[VIOLATIONS_FILE_ENV] = FILE;
}

/** The distinct violations since the last call, each with its stack. */
export function takeViolations(): string[] {
  if (!existsSync(FILE)) return [];
  const stacks = readFileSync(FILE, 'utf8').trim().split('\n\n');
  // A node has created the file, and is about to write to it.
  if (stacks[0] === '') return [];
  rmSync(FILE);
  return [...new Set(stacks)];
}
