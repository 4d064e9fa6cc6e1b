/** Creates data encryption key files. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

const DEFAULT_KEY = Buffer.alloc(32, 7);

/** Writes `keys` to a mode 0600 file in `folder` and returns the flags that select it. */
export function keyFlags(folder: string, keys: readonly Uint8Array[] = [DEFAULT_KEY]): string[] {
  const path = join(folder, '.keys');
  const lines = keys.map((key) => `${Buffer.from(key).toString('base64')}\n`);
  writeFileSync(path, lines.join(''), { mode: 0o600 });
  return ['--data-key-file', path];
}
