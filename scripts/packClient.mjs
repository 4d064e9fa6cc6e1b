/**
 * Packs the built client as `@orlop/client`, without the server:
 *
 *   npm run pack:client -- [--out DIRECTORY]
 *
 * Prints the path of the tarball. The Node.js client is one CommonJS file that the ES module entry
 * re-exports, so a program that loads both has one set of error classes. Bundlers get ES modules
 * for both, through the export condition `module`, because an ES module bundle has no `require`.
 * `msgpackr` is bundled: installed, it has over 2 MB and brings a native addon.
 */
import { execFileSync } from 'node:child_process';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { build } from 'rolldown';

const root = fileURLToPath(new URL('..', import.meta.url));
const built = join(root, 'dist/src');
const msgpackr = join(root, 'node_modules/msgpackr');
const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const { version, keywords, author, license, engines, dependencies } = manifest;
// Only the server uses uws-pack.
const { 'uws-pack': _range, ...peerDependencies } = manifest.peerDependencies;
const { 'uws-pack': _meta, ...peerDependenciesMeta } = manifest.peerDependenciesMeta;

/** The subpath of each adapter, and its module in `dist/src/adapters`. */
const ADAPTERS = {
  keyv: 'keyv',
  'express-session': 'expressSession',
  'express-rate-limit': 'expressRateLimit',
  unstorage: 'unstorage',
  next: 'next',
  opentelemetry: 'openTelemetry',
};

const subpathExport = (name) => [
  `./${name}`,
  {
    types: { import: `./${name}.d.mts`, default: `./${name}.d.ts` },
    ...(name === 'next' && { 'edge-light': './next.edge.mjs' }),
    module: `./module/${name}.mjs`,
    import: `./${name}.mjs`,
    default: `./${name}.js`,
  },
];

const MANIFEST = {
  name: '@orlop/client',
  version,
  description: 'The client of the Orlop distributed cache, for Node.js and browsers',
  keywords,
  author,
  license,
  type: 'commonjs',
  engines,
  main: './index.js',
  types: './index.d.ts',
  imports: { '#ws': { ...manifest.imports['#ws'], default: './module/ws.mjs' } },
  exports: {
    '.': {
      types: { import: './index.d.mts', default: './index.d.ts' },
      'edge-light': './edge.mjs',
      browser: './browser.mjs',
      module: './module/index.mjs',
      import: './index.mjs',
      default: './index.js',
    },
    ...Object.fromEntries(['protobuf', ...Object.keys(ADAPTERS)].map(subpathExport)),
    './package.json': './package.json',
  },
  dependencies: { ws: dependencies.ws },
  peerDependencies,
  peerDependenciesMeta,
};

const README = `# @orlop/client

${MANIFEST.description}.

\`\`\`js
import { connect } from '@orlop/client';    // or require('@orlop/client')

const cache = connect('ws://127.0.0.1:7700');
await cache.set('user:7', { name: 'Ada' }, { ttl: '10m' });
console.log(await cache.get('user:7'));
await cache.close();
\`\`\`

The reference is \`docs/guides/client.md\` in the Orlop repository. This package contains copies of
msgpackr and ws, under the terms in \`LICENSE.msgpackr\` and \`LICENSE.ws\`.
`;

function fail(message) {
  process.stderr.write(`pack:client: ${message}\n`);
  process.exit(2);
}

function parseFlags() {
  try {
    return parseArgs({ options: { out: { type: 'string', default: join(root, 'build') } } }).values;
  } catch (error) {
    return fail(error.message);
  }
}

async function bundleWith(options, outputOptions) {
  const { output } = await build({
    external: [/^node:/, '#ws', ...Object.keys(peerDependencies)],
    // The entry point without the native addon.
    resolve: { alias: { msgpackr: join(msgpackr, 'index.js') } },
    cwd: root,
    ...options,
    output: { esModule: false, exports: 'named', ...outputOptions },
  });
  const modules = output.flatMap(({ moduleIds }) => moduleIds);
  const unlicensed = modules.find((id) => /node_modules.(?!msgpackr\b)/.test(id));
  if (unlicensed !== undefined) throw new Error(`${unlicensed} was bundled without its license`);
}

function bundle(entry, platform, format, file, plugins = []) {
  const options = { input: join(built, entry), platform, plugins };
  return bundleWith(options, { file, format, paths: { '#ws': 'ws' } });
}

/** The ES modules for bundlers. They share their common code, and so the error classes. */
async function addModules(dir) {
  const adapters = Object.entries(ADAPTERS).map(([name, module]) => [name, `adapters/${module}`]);
  const entries = [['index', 'client/index'], ['protobuf', 'protocol/protobuf'], ...adapters];
  const input = Object.fromEntries(
    entries.map(([name, path]) => [name, join(built, `${path}.js`)]),
  );
  const names = { entryFileNames: '[name].mjs', chunkFileNames: 'shared/[name].mjs' };
  await bundleWith({ input, platform: 'node' }, { dir, format: 'esm', ...names });
  cpSync(join(root, manifest.imports['#ws'].default), join(dir, 'ws.mjs'));
}

/** Copies the declarations of `module`, a path in `dist/src`, and all those that they import. */
function copyTypes(module, folder) {
  const path = module.replace(/\.js$/, '.d.ts');
  if (existsSync(join(folder, path))) return;
  cpSync(join(built, path), join(folder, path));
  const text = readFileSync(join(built, path), 'utf8');
  for (const [, imported] of text.matchAll(/(?:from |import\()['"](\.[^'"]+)/g)) {
    copyTypes(join(dirname(path), imported), folder);
  }
}

/** An adapter takes `connect` and the errors from the client's bundle, so `instanceof` holds. */
async function addAdapter(name, module, folder) {
  const shared = ['client/index.js', 'protocol/errors.js'].map((path) => join(built, path));
  const resolveId = (id, importer) =>
    importer !== undefined && shared.includes(resolve(dirname(importer), id))
      ? { id: './index.js', external: true }
      : null;
  const plugins = [{ name: 'shared-client', resolveId }];
  const entry = `adapters/${module}.js`;
  await bundle(entry, 'node', 'cjs', join(folder, `${name}.js`), plugins);
  copyTypes(entry, join(folder, 'types'));
  // The default import of a CommonJS module is all of its exports, so the default has a name too.
  const reexport = (path) =>
    `export * from '${path}';\n` +
    (name === 'unstorage' ? `export { mountOrlop as default } from '${path}';\n` : '');
  writeFileSync(join(folder, `${name}.d.ts`), reexport(`./types/${entry}`));
  for (const extension of ['mjs', 'd.mts']) {
    writeFileSync(join(folder, `${name}.${extension}`), reexport(`./${name}.js`));
  }
}

async function assemble(folder) {
  await bundle('client/index.js', 'node', 'cjs', join(folder, 'index.js'));
  await bundle('client/browser.js', 'browser', 'esm', join(folder, 'browser.mjs'));
  await bundle('client/edge.js', 'neutral', 'esm', join(folder, 'edge.mjs'));
  await bundle('adapters/next.js', 'neutral', 'esm', join(folder, 'next.edge.mjs'));
  copyTypes('client/index.js', join(folder, 'types'));
  // Each form uses the build of `@bufbuild/protobuf` that the application's own code loads.
  await bundle('protocol/protobuf.js', 'neutral', 'cjs', join(folder, 'protobuf.js'));
  await bundle('protocol/protobuf.js', 'neutral', 'esm', join(folder, 'protobuf.mjs'));
  const protobufTypes = readFileSync(join(built, 'protocol/protobuf.d.ts'), 'utf8').replace(
    './serializer.js',
    './types/protocol/serializer.js',
  );
  for (const [name, module] of Object.entries(ADAPTERS)) await addAdapter(name, module, folder);
  await addModules(join(folder, 'module'));
  cpSync(join(root, 'LICENSE'), join(folder, 'LICENSE'));
  cpSync(join(root, 'node_modules/ws/LICENSE'), join(folder, 'LICENSE.ws'));
  cpSync(join(msgpackr, 'LICENSE'), join(folder, 'LICENSE.msgpackr'));
  const files = {
    'package.json': `${JSON.stringify(MANIFEST, undefined, 2)}\n`,
    'README.md': README,
    'index.d.ts': "export * from './types/client/index.js';\n",
    'protobuf.d.ts': protobufTypes,
    'protobuf.d.mts': protobufTypes,
    'index.mjs': "export * from './index.js';\n",
    'index.d.mts': "export * from './index.js';\n",
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
}

const out = resolve(parseFlags().out);
if (!existsSync(join(built, 'client/index.js'))) fail('nothing is built: run npm run build');
execFileSync(process.execPath, [join(root, 'scripts/build.mjs'), 'declarations'], {
  stdio: 'inherit',
});

const staging = mkdtempSync(join(tmpdir(), 'orlop-pack-'));
try {
  await assemble(staging);
  mkdirSync(out, { recursive: true });
  const args = ['pack', '--loglevel=error', '--pack-destination', out];
  execFileSync('npm', args, { cwd: staging, stdio: ['ignore', 'ignore', 'inherit'] });
} finally {
  rmSync(staging, { recursive: true, force: true });
}
process.stdout.write(`${join(out, `orlop-client-${version}.tgz`)}\n`);
