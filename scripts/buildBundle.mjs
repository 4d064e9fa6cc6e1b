/**
 * Bundles the `orlop` command and the worker threads into `build/bundle/`, because Node takes
 * longer to find and link a small module than to run it.
 *
 * The bundle is split at the dynamic imports, because with one file a start would parse every
 * feature, and take twice as long. Nothing is minified, so a stack trace needs no source map. It is
 * no CommonJS bundle, in which each use of another file's export is a property access.
 */
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { builtinModules } from 'node:module';
import { basename, isAbsolute, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';
import { esmExternalRequirePlugin } from 'rolldown/plugins';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const OUT = join('build', 'bundle');

/** A thread loads one program only, so no module exists twice in it. */
const PROGRAMS = {
  command: 'src/command.ts',
  io: 'workers/io.ts',
  log: 'workers/log.ts',
  job: 'workers/job.ts',
  bench: 'workers/bench.ts',
  watchdog: 'workers/watchdog.ts',
};

/** The pure JavaScript packages that every node loads. They bring their own dependencies. */
const BUNDLED_PACKAGES = ['commander', 'msgpackr', 'pino', 'ws', 'zod'];
/** Only the command uses these, so an install gets their code from here and not from npm. */
const COMMAND_PACKAGES = ['@peculiar/x509', 'cli-progress', 'cli-table3', 'hdr-histogram-js'];
/** `ws` uses these if they are installed. */
const OPTIONAL_PACKAGES = ['bufferutil', 'utf-8-validate'];
/** `buildLua.mjs` uses this one file of a package that would install 5 MiB. */
const LUA = resolve('node_modules/wasmoon-lua5.1/dist/liblua5.1.wasm');
const AWS_LICENSE = resolve('node_modules/@aws-sdk/client-s3/LICENSE');

/** Rolldown would give most of these small, widely shared modules a file of their own. */
const GROUPS = [
  { name: 'base', test: /src.(base|sockets|topology).\w+\.ts$/ },
  { name: 'protocol', test: /src.protocol.\w+\.ts$/, minShareCount: 4 },
];

const WS = resolve('node_modules/ws/wrapper.mjs');
const ALIASES = {
  // The entry point without the native addon, which takes longer to load than it saves.
  msgpackr: resolve('node_modules/msgpackr/index.js'),
  '#ws': WS,
};

function isExternal(specifier, importer) {
  if (importer === undefined || isAbsolute(specifier)) return false;
  if (specifier === '#s3') return true;
  if (/^(\.|\0|#|node:)/.test(specifier)) return false;
  if (importer.includes('node_modules')) return OPTIONAL_PACKAGES.includes(specifier);
  return ![...BUNDLED_PACKAGES, ...COMMAND_PACKAGES].includes(specifier);
}

async function bundle([name, entry]) {
  const { output } = await build({
    input: { [name]: entry },
    platform: 'node',
    external: isExternal,
    resolve: { alias: ALIASES },
    preserveEntrySignatures: 'allow-extension',
    // hdr-histogram-js tries `eval` to find zlib, and uses its own copy of pako if that fails.
    checks: { bundlerTimings: false, eval: false, ineffectiveDynamicImport: false },
    output: {
      dir: OUT,
      chunkFileNames: `${name}/[name].js`,
      // V8 keeps the source in memory, with two bytes per character if a single one needs them.
      charset: 'ascii',
      comments: false,
      minifyInternalExports: false,
      codeSplitting: { groups: GROUPS },
    },
  });
  return output;
}

/**
 * Converts `ws` to an ES module, for the client. The package loads Node's modules with `require`,
 * which does not exist once esbuild has bundled an application as an ES module.
 */
async function convertWs() {
  await build({
    input: WS,
    platform: 'neutral',
    plugins: [esmExternalRequirePlugin({ external: builtinModules })],
    // These remove the `require` of its optional addons.
    transform: {
      define: {
        'process.env.WS_NO_BUFFER_UTIL': 'true',
        'process.env.WS_NO_UTF_8_VALIDATE': 'true',
      },
    },
    output: { file: join(OUT, 'ws.js'), charset: 'ascii', comments: false },
  });
}

/**
 * Bundles the part of the AWS SDK that backups use, for the command and for `orlop/server`. The
 * packages would install 18 MiB. This one file is minified, because it is still large.
 */
async function bundleS3() {
  const user = readFileSync('src/persistence/backup/s3Storage.ts', 'utf8');
  const names = new Set(user.match(/(?<=(new|instanceof) s3\.)\w+/g));
  const entry = resolve('s3.js');
  const source = `export { ${[...names].join(', ')} } from '@aws-sdk/client-s3';`;
  const { output } = await build({
    input: entry,
    platform: 'node',
    // Only the ES modules of the SDK can be shaken.
    resolve: { mainFields: ['module', 'main'], conditionNames: ['module', 'node', 'import'] },
    plugins: [
      {
        name: 'entry',
        resolveId: (id) => (id === entry ? id : null),
        load: (id) => (id === entry ? source : null),
      },
    ],
    checks: { bundlerTimings: false, ineffectiveDynamicImport: false },
    output: { file: join(OUT, 's3.js'), codeSplitting: false, minify: true, comments: false },
  });
  return output;
}

/**
 * Builds the entry points that `require` gets where it cannot load an ES module: in Jest, and
 * before Node 20.19. They share their common code, and so the error classes.
 */
async function buildCommonJs() {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8'));
  const entries = Object.values(exports)
    .filter((entry) => entry.require !== undefined)
    .map((entry) => [
      basename(entry.require.default, '.cjs'),
      entry.default.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts'),
    ]);
  await build({
    input: Object.fromEntries(entries),
    platform: 'node',
    external: (specifier, importer) =>
      importer !== undefined && !isAbsolute(specifier) && !/^(\.|\0)/.test(specifier),
    checks: { bundlerTimings: false },
    output: {
      dir: join(OUT, 'commonjs'),
      format: 'cjs',
      exports: 'named',
      entryFileNames: '[name].cjs',
      chunkFileNames: 'shared/[name].cjs',
      paths: { '#ws': 'ws' },
      comments: false,
    },
  });
}

/** `scripts/licenses/` has the notices that a package is published without. */
function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const own = readdirSync(folder).filter((one) => /^licen[sc]e/i.test(one));
  const paths = [
    ...own.map((one) => join(folder, one)),
    join('scripts', 'licenses', `${name}.txt`),
  ];
  // A few packages of the AWS SDK lack the license that all of them share.
  if (own.length === 0 && name.startsWith('@aws-sdk/')) paths.push(AWS_LICENSE);
  const texts = paths.filter(existsSync).map((path) => readFileSync(path, 'utf8').trim());
  if (texts.length === 0) throw new Error(`${name} was bundled without its license`);
  return `${name} ${version} (${license})\n\n${texts.join('\n\n')}\n`;
}

function writeLicenses(chunks) {
  const packageFolder = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;
  const modules = [...chunks.flatMap(({ moduleIds }) => moduleIds), LUA];
  const folders = new Set(modules.flatMap((id) => packageFolder.exec(id)?.[0] ?? []));
  const licenses = [...folders].sort().map(licenseOf);
  writeFileSync(join(OUT, 'LICENSES.txt'), licenses.join(`\n${'-'.repeat(80)}\n\n`));
}

rmSync(OUT, { recursive: true, force: true });
writeLicenses((await Promise.all([...Object.entries(PROGRAMS).map(bundle), bundleS3()])).flat());
await Promise.all([convertWs(), buildCommonJs()]);
