/**
 * The layering of `src/` and `assembly/`. A file imports only from its own folder or from a lower
 * layer, types included. A lower layer that needs something from a higher one declares an
 * interface, and `src/node/` injects the implementation.
 */
import { importsOf, resolve } from '../support/imports.js';
import type { Finding, Source } from '../support/sources.js';
import { at } from '../support/syntax.js';

/**
 * Lowest first. Folders in one layer are independent of each other. A subfolder that is not listed
 * belongs to its parent.
 */
const LAYERS: readonly (readonly string[])[] = [
  ['assembly/base'],
  ['assembly/memory'],
  ['assembly/table'],
  ['assembly/policy'],
  ['assembly/eviction'],
  ['assembly/commands'],
  ['assembly/exec'],
  ['assembly'],
  ['src/base'],
  ['src/config'],
  ['src/protocol'],
  ['src/security'],
  ['src/store'],
  ['src/embedded', 'src/persistence/disk', 'src/topology'],
  ['src/client', 'src/persistence/format'],
  ['src/adapters', 'src/persistence/tier'],
  ['src/persistence/wal'],
  ['src/persistence/recovery'],
  ['src/persistence/compaction', 'src/persistence/backup'],
  ['src/persistence'],
  ['src/redis/datatypes'],
  ['src/redis/scripting'],
  ['src/pipeline'],
  ['src/cluster/transport'],
  ['src/cluster/discovery'],
  ['src/cluster/membership'],
  ['src/cluster/consensus'],
  ['src/cluster/metadata'],
  ['src/cluster/strong', 'src/cluster/replication'],
  ['src/cluster/repair'],
  ['src/cluster/rebalance'],
  ['src/cluster/coordinator', 'src/cluster/remote'],
  ['src/services/pubsub', 'src/services/watch'],
  ['src/cluster'],
  ['src/metrics'],
  ['src/admin'],
  ['src/server/operations', 'src/server/backup'],
  ['src/server/http', 'src/server/websocket'],
  ['src/server'],
  ['src/server/listeners'],
  ['src/server/ports'],
  ['src/server/grpc', 'src/server/thrift', 'src/server/resp'],
  ['src/node', 'src/cli', 'src/console'],
  ['src'],
  ['workers'],
];

/** Applications load these without the server, so they may use only the listed folders. */
const LIBRARY_IMPORTS: Readonly<Record<string, RegExp>> = {
  'src/adapters': /^src\/(base|protocol|client)$/,
  'src/client': /^src\/(base|config|protocol|topology)$/,
  'src/console': /^src\/(base|protocol)$/,
  'src/embedded': /^src\/(base|config|protocol|store)$/,
};

const RANKS = new Map(LAYERS.flatMap((layer, rank) => layer.map((folder) => [folder, rank])));

/** The listed folder that a file belongs to. A new folder directly under a root has none. */
function folderOf(path: string): string | undefined {
  const names = path.split('/').slice(0, -1);
  for (let length = names.length; length >= Math.min(2, names.length); length--) {
    const folder = names.slice(0, length).join('/');
    if (RANKS.has(folder)) return folder;
  }
  return undefined;
}

const isCore = (path: string): boolean => path.startsWith('assembly/');
const isLayered = (path: string): boolean => /^(assembly|src|workers)\//.test(path);

function importProblem(from: string, to: string | undefined): string | undefined {
  if (isCore(from) && (to === undefined || !isCore(to))) return 'assembly/ imports only itself';
  if (to === undefined) return undefined;
  if (isCore(to) && !from.includes('assembly/')) return 'use the compiled core through src/store';
  const [importer, imported] = [folderOf(from), folderOf(to)];
  if (importer === undefined || importer === imported) return undefined;
  const isLower = (RANKS.get(imported ?? '') ?? Infinity) < (RANKS.get(importer) ?? 0);
  if (isLower && LIBRARY_IMPORTS[importer]?.test(imported ?? '') !== false) return undefined;
  return `${importer} must not import ${to}: move it down, or declare an interface and inject it`;
}

export function layering(source: Source): Finding[] {
  const { path } = source;
  if (isLayered(path) && folderOf(path) === undefined) {
    return [`${path}:1 its folder has no layer: add it to test/tidy/rules/layers.ts`];
  }
  return importsOf(source).flatMap(({ specifier, node }) => {
    const problem = importProblem(path, resolve(path, specifier));
    return problem === undefined ? [] : [at(source, node, problem)];
  });
}

/** Finds import cycles, including those through types: one for each back edge of a search. */
export function importCycles(sources: readonly Source[]): Finding[] {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const finished = new Set<string>();
  const stack: string[] = [];
  const cycles: Finding[] = [];
  const visit = (path: string): void => {
    const source = byPath.get(path);
    if (source === undefined || finished.has(path)) return;
    if (stack.includes(path)) {
      const cycle = [...stack.slice(stack.indexOf(path)), path];
      cycles.push(`${path}:1 import cycle: ${cycle.join(' → ')}`);
      return;
    }
    stack.push(path);
    for (const { specifier } of importsOf(source)) visit(resolve(path, specifier) ?? '');
    stack.pop();
    finished.add(path);
  };
  for (const path of byPath.keys()) visit(path);
  return cycles;
}
