/** Installs the packages of `tools/`, unless those of its current lockfile are installed. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

process.chdir(fileURLToPath(new URL('../tools', import.meta.url)));

const STAMP = 'node_modules/.installed-lock.json';
const lockfile = readFileSync('package-lock.json');

if (!existsSync(STAMP) || !readFileSync(STAMP).equals(lockfile)) {
  // The only peer dependency is TypeScript, which the root package provides.
  const command = 'npm ci --prefix . --omit=peer --ignore-scripts --prefer-offline --no-audit';
  const { status } = spawnSync(command, { stdio: 'inherit', shell: true });
  if (status !== 0) process.exit(status ?? 1);
  writeFileSync(STAMP, lockfile);
}
