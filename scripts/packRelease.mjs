/**
 * Packs the npm packages and the Helm chart of a release, and publishes nothing:
 *
 *   node scripts/packRelease.mjs --tag v1.2.3 --source URL --image NAME [--out DIRECTORY]
 *
 * `--source` is the repository's URL, which npm compares with the provenance. `--image` becomes the
 * chart's default image. Both are set in copies, so the clone does not change. Needs `helm`
 * and a current build.
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { parse, parseDocument } from 'yaml';

const root = fileURLToPath(new URL('..', import.meta.url));
const CHART = 'deploy/helm/orlop';
const QUIET = ['--ignore-scripts', '--loglevel=error'];
const options = {
  tag: { type: 'string' },
  source: { type: 'string' },
  image: { type: 'string' },
  out: { type: 'string', default: join(root, 'build', 'release') },
};

function fail(message) {
  process.stderr.write(`packRelease: ${message}\n`);
  process.exit(2);
}

function parseFlags() {
  try {
    const { values } = parseArgs({ options });
    const missing = Object.keys(options).find((name) => !values[name]);
    return missing === undefined ? values : fail(`--${missing} is required`);
  } catch (error) {
    return fail(error.message);
  }
}

function run(cwd, command, ...args) {
  execFileSync(command, args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] });
}

/** Returns the version that the tag names, if every file agrees with it. */
function checkVersions(tag) {
  const read = (path) => readFileSync(join(root, path), 'utf8');
  const chart = parse(read(`${CHART}/Chart.yaml`));
  const versions = {
    'package.json': JSON.parse(read('package.json')).version,
    'package-lock.json': JSON.parse(read('package-lock.json')).version,
    'src/base/version.ts': /VERSION = '(.+)'/.exec(read('src/base/version.ts'))?.[1],
    'version in Chart.yaml': chart.version,
    'appVersion in Chart.yaml': chart.appVersion,
    'CHANGELOG.md': /^## (\S+)/m.exec(read('CHANGELOG.md'))?.[1],
  };
  const others = Object.entries(versions).filter(([, version]) => `v${version}` !== tag);
  if (others.length === 0) return tag.slice(1);
  const list = others.map(([file, version]) => `\n  ${file}: ${version}`).join('');
  return fail(`the tag ${tag} must be "v" and the version, but these differ:${list}`);
}

function repackWithSource(tarball, source, out) {
  const folder = `${tarball}.unpacked`;
  mkdirSync(folder);
  run(folder, 'tar', '-xzf', tarball, '--strip-components=1');
  const repository = ['repository.type=git', `repository.url=git+${source}.git`];
  const links = [`homepage=${source}#readme`, `bugs.url=${source}/issues`];
  run(folder, 'npm', 'pkg', 'set', ...repository, ...links);
  run(folder, 'npm', 'pack', ...QUIET, '--pack-destination', out);
}

function packChart(staging, image, out) {
  const chart = join(staging, 'orlop');
  cpSync(join(root, CHART), chart, { recursive: true });
  const values = parseDocument(readFileSync(join(chart, 'values.yaml'), 'utf8'));
  values.setIn(['image', 'repository'], image);
  writeFileSync(join(chart, 'values.yaml'), values.toString({ lineWidth: 0 }));
  run(staging, 'helm', 'package', chart, '--destination', out);
}

const flags = parseFlags();
const version = checkVersions(flags.tag);
const out = resolve(flags.out);
const staging = mkdtempSync(join(tmpdir(), 'orlop-pack-'));
try {
  mkdirSync(join(out, 'npm'), { recursive: true });
  run(root, process.execPath, 'scripts/build.mjs', 'declarations');
  run(root, process.execPath, 'scripts/packClient.mjs', '--out', staging);
  run(root, 'npm', 'pack', ...QUIET, '--pack-destination', staging);
  for (const name of ['orlop', 'orlop-client']) {
    repackWithSource(join(staging, `${name}-${version}.tgz`), flags.source, join(out, 'npm'));
  }
  packChart(staging, flags.image, join(out, 'chart'));
} finally {
  rmSync(staging, { recursive: true, force: true });
}
process.stdout.write(`${out}\n`);
