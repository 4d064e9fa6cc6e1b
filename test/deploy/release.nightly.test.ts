/** The packing step of the release workflow. Nothing is published. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { condaTools } from '../../bench/lib/condaTools.js';
import { packageFile } from '../../src/base/packageRoot.js';
import { VERSION } from '../../src/base/version.js';
import { execute } from '../support/programs.js';
import { tempDir } from '../support/tempDir.js';

const SOURCE = 'https://example.com/owner/orlop';
const IMAGE = 'registry.example.com/owner/orlop';
const out = tempDir();

async function packRelease(tag: string): Promise<string> {
  const path = `PATH=${await condaTools('helm', ['kubernetes-helm=4.2.0'])}:${process.env.PATH}`;
  const flags = ['--tag', tag, '--source', SOURCE, '--image', IMAGE, '--out', out];
  return execute('env', path, 'node', packageFile('scripts', 'packRelease.mjs'), ...flags);
}

const extract = (tarball: string, path: string) => execute('tar', '-xzOf', tarball, path);

it('refuses a tag that is not the version', async () => {
  await expect(packRelease('v999.0.0')).rejects.toThrow(/differ:.*package\.json.*Chart\.yaml/s);
});

it('packs the npm packages with their source, and the chart with its image', async () => {
  const manifest = readFileSync(packageFile('package.json'), 'utf8');
  await packRelease(`v${VERSION}`);
  expect(readFileSync(packageFile('package.json'), 'utf8')).toBe(manifest);

  const packages = [
    { name: 'orlop', file: 'orlop', entry: 'build/core.release.wasm' },
    { name: '@orlop/client', file: 'orlop-client', entry: 'index.js' },
  ];
  for (const { name, file, entry } of packages) {
    const tarball = join(out, 'npm', `${file}-${VERSION}.tgz`);
    expect(JSON.parse(await extract(tarball, 'package/package.json'))).toMatchObject({
      repository: { url: `git+${SOURCE}.git` },
      homepage: `${SOURCE}#readme`,
      bugs: { url: `${SOURCE}/issues` },
    });
    expect(await extract(tarball, `package/${entry}`)).not.toBe('');
    // Offline, because npm would refuse a version that has been released meanwhile.
    const flags = ['--dry-run', '--offline', '--access=public', '--tag=next'];
    expect(await execute('npm', 'publish', tarball, ...flags)).toBe(`+ ${name}@${VERSION}`);
  }

  const values = await extract(join(out, 'chart', `orlop-${VERSION}.tgz`), 'orlop/values.yaml');
  expect(parse(values).image.repository).toBe(IMAGE);
});
