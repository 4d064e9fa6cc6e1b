/**
 * Bundles the `orlop` command and the worker threads into `build/bundle/`, because Node takes
 * longer to find and link a small module than to run it. See docs/adr/0069-a-bundle-for-a-fast-start.md.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const OUT = join('build', 'bundle');

const ENTRIES = {
  command: 'src/command.ts',
  io: 'workers/io.ts',
  log: 'workers/log.ts',
  job: 'workers/job.ts',
};

/**
 * The modules that common starts load. Those that the same starts need share a file, so each start
 * reads a few files and no module that it does not import.
 */
const STARTS = {
  ...ENTRIES,
  get: 'src/cli/commands/get.ts',
  serve: 'src/cli/commands/serve.ts',
  node: 'src/node/node.ts',
  resp: 'src/server/resp/respServer.ts',
};

/** The pure JavaScript packages that those starts load. They bring their own dependencies. */
const BUNDLED_PACKAGES = ['commander', 'msgpackr', 'pino', 'ws', 'zod'];
/** Only the command uses these, so an install gets their code from here and not from npm. */
const COMMAND_PACKAGES = ['@peculiar/x509', '@redis/client', 'cli-progress', 'cli-table3'];
/** Optional dependencies of the packages in both lists. */
const OPTIONAL_PACKAGES = [
  '@node-rs/xxhash',
  '@opentelemetry/api',
  'bufferutil',
  'msgpackr-extract',
  'utf-8-validate',
];
/** For packages that are published without the text of their license. */
const LICENSE_FILES = { '@redis/client': 'scripts/licenses/redis-client.txt' };

function isExternal(specifier, importer = '', isResolved = false) {
  if (isResolved || /^[.\0]/.test(specifier)) return false;
  if (importer.includes('node_modules')) return OPTIONAL_PACKAGES.includes(specifier);
  return importer !== '' && ![...BUNDLED_PACKAGES, ...COMMAND_PACKAGES].includes(specifier);
}

/** Maps each module to the names of the starts that import it statically. */
function startsByModule(graph) {
  const starts = new Map();
  for (const [name, root] of Object.entries(STARTS)) {
    if (graph.getModuleInfo(resolve(root)) === null) throw new Error(`${root} is not bundled`);
    const reached = new Set([resolve(root)]);
    for (const id of reached) {
      starts.set(id, [...(starts.get(id) ?? []), name]);
      for (const imported of graph.getModuleInfo(id)?.importedIds ?? []) reached.add(imported);
    }
  }
  return starts;
}

let starts;

/** Rolldown places the modules for which this returns nothing. */
function chunkOf(id, graph) {
  starts ??= startsByModule(graph);
  return starts.get(id)?.join('-');
}

function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const file = readdirSync(folder).find((one) => /^licen[sc]e/i.test(one));
  const path = file === undefined ? LICENSE_FILES[name] : join(folder, file);
  if (path === undefined) throw new Error(`${name} was bundled without its license`);
  return `${name} ${version} (${license})\n\n${readFileSync(path, 'utf8').trim()}\n`;
}

function writeLicenses(chunks) {
  const packageFolder = /^.*node_modules[\\/](@[^\\/]+[\\/])?[^\\/]+/;
  const modules = chunks.flatMap(({ moduleIds }) => moduleIds);
  const folders = new Set(modules.flatMap((id) => packageFolder.exec(id)?.[0] ?? []));
  const licenses = [...folders].sort().map(licenseOf);
  writeFileSync(join(OUT, 'LICENSES.txt'), licenses.join(`\n${'-'.repeat(80)}\n\n`));
}

rmSync(OUT, { recursive: true, force: true });
const { output } = await build({
  input: ENTRIES,
  platform: 'node',
  external: isExternal,
  preserveEntrySignatures: 'allow-extension',
  output: {
    dir: OUT,
    chunkFileNames: 'chunks/[name].js',
    comments: false,
    minifyInternalExports: false,
    codeSplitting: {
      groups: [{ debugName: 'starts', name: chunkOf, includeDependenciesRecursively: false }],
    },
  },
});
writeLicenses(output);
