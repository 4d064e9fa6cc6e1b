/**
 * Builds what has changed: both builds of the core, Lua, the console and the bundle in `build/`,
 * and `dist/`. A target is skipped when its inputs and its outputs have the same content as after
 * its last build. Types are not checked here; `npm run check` does that.
 *
 * Usage: node scripts/build.mjs [TARGET...]. The default is every target but `declarations`.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

process.chdir(fileURLToPath(new URL('..', import.meta.url)));

const STAMPS = join('build', 'stamps');

const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'));

function filesUnder(folder) {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name);
    // What the tests in test/compat install and generate is no input of the build.
    if (entry.name === 'node_modules' || entry.name === 'build') return [];
    return entry.isDirectory() ? filesUnder(path) : [path];
  });
}

const filesInDist = (suffix) => filesUnder('dist').filter((path) => path.endsWith(suffix));

function sourcesUnder(folders) {
  return folders.flatMap(filesUnder).filter((path) => /(?<!\.test)\.ts$/.test(path));
}

/** A hash of the names and contents of those files that exist, and of `text`. */
function hashOf(paths, text = '') {
  const hash = createHash('sha256').update(text);
  for (const path of [...new Set(paths)].filter(existsSync).sort()) {
    hash.update(`${path}\0`).update(readFileSync(path)).update('\0');
  }
  return hash.digest('hex');
}

async function runNode(args) {
  const [code] = await once(spawn(process.execPath, args, { stdio: 'inherit' }), 'exit');
  if (code !== 0) throw new Error(`failed: node ${args.join(' ')}`);
}

/**
 * `name` is a target of `asconfig.json`. Transforms are flags, because AssemblyScript 0.28.20 takes
 * a relative path in that file for the name of a package.
 */
function coreTarget(name, transforms = []) {
  const args = ['assembly/index.ts', '--config', 'asconfig.json', '--target', name];
  for (const path of transforms) args.push('--transform', `./${path}`);
  const { outFile, textFile } = readJson('asconfig.json').targets[name];
  const compiler = 'node_modules/assemblyscript';
  const tools = ['asconfig.json', `${compiler}/package.json`, ...transforms];
  return {
    name,
    args,
    inputs: [...tools, ...sourcesUnder(['assembly'])],
    outputs: () => [outFile, textFile],
    build: () => runNode([`${compiler}/bin/asc.js`, ...args]),
  };
}

/**
 * Makes `texts`, by their paths in `dist/`, the only files there that end in `suffix`. Each file is
 * replaced atomically, because a node or another build may be reading it.
 */
function updateDist(suffix, texts) {
  const temporary = join('dist', `${process.pid}.tmp`);
  for (const [path, text] of texts) {
    if (existsSync(path) && readFileSync(path, 'utf8') === text) continue;
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(temporary, text);
    renameSync(temporary, path);
  }
  for (const path of filesInDist(suffix)) {
    if (!texts.has(path)) rmSync(path, { force: true });
  }
}

async function stripTypes(sources) {
  const { transformSync } = await import('rolldown/utils');
  const options = {
    target: 'es2022',
    tsconfig: false,
    typescript: { onlyRemoveTypeImports: true },
  };
  const texts = new Map();
  for (const source of sources) {
    const { code, errors } = transformSync(source, readFileSync(source, 'utf8'), options);
    if (errors.length > 0) throw errors[0];
    texts.set(join('dist', source.replace(/\.ts$/, '.js')), code);
  }
  updateDist('.js', texts);
  // npm's links to the command need this.
  chmodSync(readJson('package.json').bin.orlop, 0o755);
}

function javascriptTarget() {
  // The simulator and the fault tests are programs, and import from other parts of test/.
  const sources = sourcesUnder(['src', 'workers', 'bench', 'test']).filter(
    (path) => !path.startsWith(join('src', 'console', sep)),
  );
  return {
    name: 'javascript',
    args: [],
    inputs: ['scripts/build.mjs', 'package.json', ...sources],
    outputs: () => filesInDist('.js'),
    build: () => stripTypes(sources),
  };
}

/**
 * TypeScript lets CommonJS import only CommonJS declarations. Returns such copies of those that the
 * entry points with a `require` form can reach.
 */
function commonJsDeclarations(declarations) {
  const copies = new Map();
  const copy = (path) => {
    const target = path.replace(/\.ts$/, '.cts');
    if (copies.has(target)) return;
    const imports = /((?:from |import\()['"])(\.[^'"]+)\.js/g;
    const text = declarations.get(path);
    copies.set(target, text.replace(imports, '$1$2.cjs'));
    for (const [, , module] of text.matchAll(imports)) copy(join(dirname(path), `${module}.d.ts`));
  };
  for (const { types } of Object.values(readJson('package.json').exports)) {
    if (types?.require !== undefined) copy(join(types.default));
  }
  return copies;
}

async function emitDeclarations(args) {
  const folder = mkdtempSync(join('build', 'declarations-'));
  try {
    await runNode([...args, '--outDir', folder]);
    const entryOf = (path) => [join('dist', relative(folder, path)), readFileSync(path, 'utf8')];
    const declarations = new Map(filesUnder(folder).map(entryOf));
    updateDist('.d.ts', declarations);
    updateDist('.d.cts', commonJsDeclarations(declarations));
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function declarationsTarget() {
  const config = 'scripts/tsconfig.declarations.json';
  const args = ['node_modules/typescript/bin/tsc', '-p', config];
  return {
    name: 'declarations',
    args,
    inputs: [config, 'tsconfig.json', 'package.json', ...sourcesUnder(['src'])],
    outputs: () => ['.d.ts', '.d.cts'].flatMap(filesInDist),
    build: () => emitDeclarations(args),
  };
}

function consoleTarget() {
  const args = ['scripts/buildConsole.mjs'];
  const shared = sourcesUnder(['src/base', 'src/protocol', 'src/prompt']);
  return {
    name: 'console',
    args,
    inputs: [...args, 'package.json', ...filesUnder('src/console'), ...shared],
    outputs: () => filesUnder(join('build', 'console')),
    build: () => runNode(args),
  };
}

function bundleTarget() {
  const args = ['scripts/buildBundle.mjs'];
  const manifests = ['package.json', 'package-lock.json', 'tsconfig.json'];
  const licenses = filesUnder(join('scripts', 'licenses'));
  return {
    name: 'bundle',
    args,
    inputs: [...args, ...manifests, ...licenses, ...sourcesUnder(['src', 'workers'])],
    outputs: () => filesUnder(join('build', 'bundle')),
    build: () => runNode(args),
  };
}

function luaTarget() {
  const files = ['scripts/buildLua.mjs', 'node_modules/wasmoon-lua5.1/dist/liblua5.1.wasm'];
  const output = join('build', 'lua.wasm');
  return {
    name: 'lua',
    args: [],
    inputs: [...files, 'node_modules/assemblyscript/package.json'],
    outputs: () => [output],
    build: () => runNode([...files, output]),
  };
}

async function buildIfChanged(target) {
  const stampPath = join(STAMPS, target.name);
  const stamp = existsSync(stampPath) ? readFileSync(stampPath, 'utf8').split(' ') : [];
  const inputs = hashOf(target.inputs, target.args.join(' '));
  if (stamp[0] === inputs && stamp[1] === hashOf(target.outputs())) return;
  console.error(`building ${target.name}`);
  await target.build();
  writeFileSync(stampPath, `${inputs} ${hashOf(target.outputs())}`);
}

// The slowest start first.
const TARGETS = [
  coreTarget('release', ['scripts/inlineCore.mjs']),
  declarationsTarget(),
  coreTarget('debug'),
  luaTarget(),
  bundleTarget(),
  consoleTarget(),
  javascriptTarget(),
];

function selectTargets(names) {
  if (names.length === 0) return TARGETS.filter(({ name }) => name !== 'declarations');
  const known = TARGETS.map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    console.error(`unknown target ${unknown}: choose from ${known.join(', ')}`);
    process.exit(2);
  }
  return TARGETS.filter(({ name }) => names.includes(name));
}

mkdirSync(STAMPS, { recursive: true });
const targets = selectTargets(process.argv.slice(2));
const results = await Promise.allSettled(targets.map(buildIfChanged));
for (const { reason } of results.filter(({ status }) => status === 'rejected')) {
  console.error(reason.message);
  process.exitCode = 1;
}
