/** Bundles `src/console/` into `build/console/`, with a gzip copy of each file for the server. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { build } from 'vite';

// Vite would bundle React's development build under any other inherited value.
process.env.NODE_ENV = 'production';

const outDir = fileURLToPath(new URL('../build/console', import.meta.url));
await build({
  configFile: false,
  root: fileURLToPath(new URL('../src/console', import.meta.url)),
  base: '/console/',
  logLevel: 'warn',
  build: {
    outDir,
    emptyOutDir: true,
    assetsDir: '',
    // The Content-Security-Policy forbids data: URLs.
    assetsInlineLimit: 0,
    modulePreload: false,
    license: { fileName: 'licenses.txt' },
    // This warning only says that the machine is busy.
    rolldownOptions: { checks: { bundlerTimings: false } },
  },
});
for (const name of readdirSync(outDir)) {
  const path = join(outDir, name);
  writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
}
