/**
 * Bundles the `orlop` command and the worker threads into `build/bundle/`, because Node takes
 * longer to find and link a small module than to run it. ADR 69 gives the reasoning.
 */
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createRequire } from 'node:module';
import { isAbsolute, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'rolldown';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const OUT = join('build', 'bundle');

const SERVE = ['src/cli/commands/serve.ts'];
const NODE = [...SERVE, 'src/nodeProcess.ts'];
const RESP = ['src/redis/port/respServer.ts'];

/**
 * A thread loads one program only, so no module exists twice in it. `starts` are the common ways to
 * run the program, each with the modules that it imports dynamically.
 */
const PROGRAMS = [
  {
    name: 'command',
    entry: 'src/command.ts',
    starts: {
      get: ['src/cli/commands/get.ts'],
      serve: SERVE,
      node: NODE,
      data: [...NODE, 'src/persistence/dataLog.ts'],
      resp: [...NODE, 'src/node/portListeners.ts', ...RESP],
    },
  },
  { name: 'io', entry: 'workers/io.ts', starts: { resp: ['src/node/threadPorts.ts', ...RESP] } },
  { name: 'log', entry: 'workers/log.ts' },
  { name: 'job', entry: 'workers/job.ts' },
];

/** The pure JavaScript packages that those starts load. They bring their own dependencies. */
const BUNDLED_PACKAGES = ['commander', 'msgpackr', 'pino', 'ws', 'zod'];
/** Only the command uses these, so an install gets their code from here and not from npm. */
const COMMAND_PACKAGES = ['@peculiar/x509', 'cli-progress', 'cli-table3'];
/** `ws` uses these if they are installed. */
const OPTIONAL_PACKAGES = ['bufferutil', 'utf-8-validate'];
/** The only file that Orlop uses of a package that would install 5 MiB. */
const LUA = resolve('node_modules/wasmoon-lua5.1/dist/liblua5.1.wasm');

function isExternal(specifier, importer) {
  if (importer === undefined || isAbsolute(specifier)) return false;
  if (/^(\.|\0|node:)/.test(specifier)) return false;
  if (importer.includes('node_modules')) return OPTIONAL_PACKAGES.includes(specifier);
  return ![...BUNDLED_PACKAGES, ...COMMAND_PACKAGES].includes(specifier);
}

/** The static imports of `roots` and the roots themselves, each after all that it imports. */
function closureOf(roots, graph) {
  const seen = new Set();
  const visit = (id) => {
    if (seen.has(id)) return [];
    seen.add(id);
    return [...(graph.getModuleInfo(id)?.importedIds ?? []).flatMap(visit), id];
  };
  return roots.flatMap(visit);
}

/** Maps each module, after its imports, to the joined names of the starts that load it. */
function startsByModule({ entry, starts }, graph) {
  // Without the entry: it awaits dynamic imports, so one that imported its file would deadlock.
  const base = closureOf(graph.getModuleInfo(resolve(entry)).importedIds, graph);
  const names = new Map(base.map((id) => [id, 'base']));
  for (const [name, paths] of Object.entries(starts)) {
    const roots = paths.map((path) => resolve(path));
    const missing = roots.find((id) => graph.getModuleInfo(id) === null);
    if (missing !== undefined) throw new Error(`${entry} does not import ${missing}`);
    for (const id of closureOf(roots, graph).filter((one) => names.get(one) !== 'base'))
      names.set(id, names.has(id) ? `${names.get(id)}-${name}` : name);
  }
  return names;
}

/** In source bytes. After a larger file, malloc keeps megabytes that V8 needed to parse it. */
const FILE_BYTES = 500_000;

/**
 * Modules that the same starts load share a few files, so a start reads no module that it does not
 * import. A file imports only earlier ones: Rolldown's own `maxSize` would create cycles.
 */
function filesByModule(program, graph) {
  const files = new Map();
  const bytes = new Map();
  for (const [id, starts] of startsByModule(program, graph)) {
    const before = bytes.get(starts) ?? 0;
    files.set(id, `${starts}.${Math.floor(before / FILE_BYTES)}`);
    // A package may have import cycles, so it must stay in one file.
    if (id.endsWith('.ts')) bytes.set(starts, before + graph.getModuleInfo(id).code.length);
  }
  return files;
}

/** Rolldown places the modules that no start loads. */
function splitByStart(program) {
  let files;
  const name = (id, graph) => {
    files ??= filesByModule(program, graph);
    return files.get(id);
  };
  return { groups: [{ debugName: 'starts', name, includeDependenciesRecursively: false }] };
}

const BUILTIN = '\0builtin:';

/**
 * Reads only the used exports of Node's own modules. An `import` reads all, and so loads whatever
 * they would load lazily: since Node 22, `node:http` brings the whole of undici.
 */
const requireBuiltins = {
  name: 'require-builtins',
  resolveId: {
    filter: { id: /^node:/ },
    handler(id, importer, { kind }) {
      const isOurs = kind === 'import-statement' && importer.endsWith('.ts');
      return isOurs ? BUILTIN + id : { id, external: true };
    },
  },
  load: {
    filter: { id: new RegExp(`^${BUILTIN}`) },
    handler(id) {
      const builtin = id.slice(BUILTIN.length);
      const exports = Object.keys(createRequire(import.meta.url)(builtin)).map(
        (name) => `export const ${name} = /* @__PURE__ */ $read('${name}');`,
      );
      return [`const $read = (name) => require('${builtin}')[name];`, ...exports].join('\n');
    },
  },
};

const LAZY = '\0lazy:';

/** `commander` and `ws` require these at once, and most starts never use them. */
const deferBuiltins = {
  name: 'defer-builtins',
  resolveId: {
    filter: { id: /^(node:)?(child_process|https|zlib)$/ },
    handler: (id, importer) => (/node_modules.(commander|ws)\b/.test(importer) ? LAZY + id : null),
  },
  load: {
    filter: { id: new RegExp(`^${LAZY}`) },
    handler(id) {
      const get = `(_, name) => require('${id.slice(LAZY.length)}')[name]`;
      return `module.exports = new Proxy({}, { get: ${get} });`;
    },
  },
};

async function bundle(program) {
  const { output } = await build({
    input: { [program.name]: program.entry },
    platform: 'node',
    external: isExternal,
    // The entry point without the native addon, which takes longer to load than it saves.
    resolve: { alias: { msgpackr: resolve('node_modules/msgpackr/index.js') } },
    plugins: [deferBuiltins, requireBuiltins],
    preserveEntrySignatures: 'allow-extension',
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    output: {
      dir: OUT,
      chunkFileNames: `${program.name}/[name].js`,
      // V8 keeps the source in memory, with two bytes per character if a single one needs them.
      charset: 'ascii',
      comments: false,
      minifyInternalExports: false,
      codeSplitting: program.starts === undefined ? false : splitByStart(program),
    },
  });
  return output;
}

/** `scripts/licenses/` has the notices that a package is published without. */
function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const own = readdirSync(folder).filter((one) => /^licen[sc]e/i.test(one));
  const paths = [
    ...own.map((one) => join(folder, one)),
    join('scripts', 'licenses', `${name}.txt`),
  ];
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
writeLicenses((await Promise.all(PROGRAMS.map(bundle))).flat());
copyFileSync(LUA, join(OUT, 'lua.wasm'));
