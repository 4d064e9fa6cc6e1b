/**
 * Per-node clock skew. libfaketime shifts the wall clock of a process by an offset that it rereads
 * from a file every second. Timers and monotonic clocks are unaffected.
 */
import { existsSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const LIBRARIES = '/usr/lib';
const LIBRARY = 'faketime/libfaketimeMT.so.1';

function findLibrary(): string | undefined {
  if (!existsSync(LIBRARIES)) return undefined;
  const paths = ['', ...readdirSync(LIBRARIES)].map((path) => join(LIBRARIES, path, LIBRARY));
  return paths.find((path) => existsSync(path));
}

/** The reason clocks cannot be shifted on this machine, or undefined. */
export function skewProblem(): string | undefined {
  return findLibrary() === undefined ? 'libfaketime is not installed' : undefined;
}

export class Skew {
  readonly #folder = mkdtempSync(join(tmpdir(), 'orlop-skew-'));

  /** The environment variables for node `n`, with an initial clock offset. */
  environment(n: number, offsetMs = 0): Readonly<Record<string, string>> {
    this.set(n, offsetMs);
    return {
      LD_PRELOAD: findLibrary() ?? '',
      FAKETIME_TIMESTAMP_FILE: this.#file(n),
      FAKETIME_CACHE_DURATION: '1',
      FAKETIME_DONT_FAKE_MONOTONIC: '1',
    };
  }

  #file(n: number): string {
    return join(this.#folder, String(n));
  }

  /** Changes the clock offset of node `n`. */
  set(n: number, offsetMs: number): void {
    const file = this.#file(n);
    // Rename atomically: libfaketime may read at any moment and would accept a partial value.
    writeFileSync(`${file}.new`, `${offsetMs < 0 ? '-' : '+'}${Math.abs(offsetMs) / 1000}`);
    renameSync(`${file}.new`, file);
  }

  close(): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
