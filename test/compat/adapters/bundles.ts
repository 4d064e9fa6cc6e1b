/** Applications that esbuild has bundled, as serverless tools do, and that run without packages. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { packageRoot } from '../../../src/base/packageRoot.js';
import { tempDir } from '../../support/tempDir.js';
import { type Deployment, runProgram } from './deployment.js';

const FILES = { esm: 'handler.mjs', cjs: 'handler.cjs' } as const;
const FORMATS = ['esm', 'cjs'] as const;
/** The server needs the files of its package, and the manifest is no module. */
const NOT_BUNDLED = ['./server', './package.json'];

/** Resolves the imports of `contents` from `folder`, and returns the program's output. */
async function runBundled(contents: string, folder: string, format: keyof typeof FILES) {
  const target = tempDir();
  await build({
    stdin: { contents, resolveDir: folder },
    bundle: true,
    platform: 'node',
    format,
    outfile: join(target, FILES[format]),
    logLevel: 'error',
  });
  return runProgram(target, [FILES[format]], {});
}

/** Bundles every entry point of the package in `folder`. */
export function describeBundles(deployment: Deployment, folder: string): void {
  it.each(FORMATS)('loads every entry point, and reaches the cluster (%s)', async (format) => {
    const { name, exports } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
    const entries = Object.keys(exports)
      .filter((path) => !NOT_BUNDLED.includes(path))
      .map((path) => name + path.slice(1));
    const program = `
      ${entries.map((entry, n) => `import * as entry${n} from '${entry}';`).join('\n')}
      import { connect, OrlopError } from '${name}';
      import { KeyvOrlop } from '${name}/keyv';
      const loaded = [${entries.map((_, n) => `entry${n}`)}];
      console.log(loaded.filter((entry) => Object.keys(entry).length > 0).length);
      try { new KeyvOrlop(); } catch (error) { console.log(error instanceof OrlopError); }
      const cache = connect('${deployment.urls[0]}', { level: 'quorum', timeoutMs: 30000 });
      const users = cache.namespace('users', { ttl: '1h' });
      users.lists.shift(7, { wait: Infinity })
        .then((user) => cache.set('user', user))
        .finally(() => cache.close());
      users.multi(({ lists }) => [lists.push(7, { name: 'Ada' })]);`;
    expect(await runBundled(program, folder, format)).toBe(`${entries.length}\ntrue\n`);
    expect(await deployment.first.get('user')).toEqual({ name: 'Ada' });
  });
}

export function describeBundledCache(): void {
  it.each(FORMATS)('says that the package must be external (%s)', async (format) => {
    const program = `import { createCache } from 'orlop/embedded'; createCache();`;
    await expect(runBundled(program, packageRoot(), format)).rejects.toThrow(
      /Error: .* mark orlop as external/,
    );
  });
}
