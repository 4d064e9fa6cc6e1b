/** A file of data keys, as an operator would make one. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

const ANY_KEY = Buffer.alloc(32, 7);

/** Writes `keys` to a file in `folder` that only its owner reads; the flags that name it. */
export function keyFlags(folder: string, keys: readonly Uint8Array[] = [ANY_KEY]): string[] {
  const path = join(folder, '.keys');
  const lines = keys.map((key) => `${Buffer.from(key).toString('base64')}\n`);
  writeFileSync(path, lines.join(''), { mode: 0o600 });
  return ['--data-key-file', path];
}
