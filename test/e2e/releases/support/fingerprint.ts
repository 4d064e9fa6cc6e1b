import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The names, modification times and contents of everything in a folder. */
export function fingerprint(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
  return ['.', ...names.sort()].map((name) => {
    const stats = statSync(join(folder, name));
    const bytes = stats.isFile() ? readFileSync(join(folder, name)) : '';
    return `${name} ${stats.mtimeMs} ${createHash('sha256').update(bytes).digest('hex')}`;
  });
}
