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
  ['assembly/collection'],
  ['assembly/eviction'],
  ['assembly/commands'],
  ['assembly/redis'],
  ['assembly/exec'],
  ['assembly'],
  ['src/base'],
  ['src/config'],
  ['src/protocol'],
  ['src/loading', 'src/sockets'],
  ['src/security', 'src/prompt'],
  ['src/store'],
  ['src/embedded', 'src/persistence/disk', 'src/topology'],
  ['src/client', 'src/persistence/format'],
  ['src/adapters', 'src/persistence/tier'],
  ['src/persistence/wal'],
  ['src/persistence/recovery'],
  ['src/persistence/compaction', 'src/persistence/backup'],
  ['src/persistence'],
  ['src/pipeline'],
  ['src/cluster/transport', 'src/cluster/shared'],
  ['src/cluster/discovery'],
  ['src/cluster/membership'],
  ['src/cluster/paxos'],
  ['src/cluster/metadata'],
  ['src/cluster/replication'],
  ['src/cluster/repair'],
  ['src/cluster/durable'],
  ['src/cluster/masters'],
  ['src/cluster/rebalance'],
  ['src/cluster/requests', 'src/cluster/remote'],
  ['src/services/blocking', 'src/services/pubsub', 'src/services/watch'],
  ['src/cluster'],
  ['src/strong/raft'],
  ['src/strong'],
  ['src/metrics', 'src/upgrade'],
  ['src/admin'],
  ['src/server/operations', 'src/server/backup'],
  ['src/server/http', 'src/server/websocket'],
  ['src/server'],
  ['src/server/listeners'],
  ['src/server/ports'],
  ['src/server/grpc', 'src/server/thrift', 'src/redis/engine'],
  ['src/redis/scripting'],
  ['src/redis/calls'],
  ['src/redis/port'],
  ['src/node', 'src/cli', 'src/console'],
  ['src/testing'],
  ['src'],
  ['workers'],
];

/** Applications load these without the server, so they may use only the listed folders. */
const LIBRARY_IMPORTS: Readonly<Record<string, RegExp>> = {
  'src/adapters': /^src\/(base|protocol|loading|client)$/,
  'src/client': /^src\/(base|config|protocol|loading|sockets|topology)$/,
  'src/console': /^src\/(base|protocol|prompt)$/,
  'src/embedded': /^src\/(base|config|protocol|loading|store)$/,
  'src/loading': /^src\/(base|protocol)$/,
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

/** Finds the cycles of a graph: one for each back edge of a depth-first search. */
function cyclesOf(graph: ReadonlyMap<string, readonly string[]>): string[][] {
  const finished = new Set<string>();
  const stack: string[] = [];
  const cycles: string[][] = [];
  const visit = (node: string): void => {
    if (finished.has(node)) return;
    if (stack.includes(node)) {
      cycles.push([...stack.slice(stack.indexOf(node)), node]);
      return;
    }
    stack.push(node);
    for (const next of graph.get(node) ?? []) visit(next);
    stack.pop();
    finished.add(node);
  };
  for (const node of graph.keys()) visit(node);
  return cycles;
}

function importedPaths(source: Source): string[] {
  return importsOf(source).flatMap(({ specifier }) => resolve(source.path, specifier) ?? []);
}

/** Finds import cycles, including those through types. */
export function importCycles(sources: readonly Source[]): Finding[] {
  const graph = new Map(sources.map((source) => [source.path, importedPaths(source)]));
  return cyclesOf(graph).map((cycle) => `${cycle[0]}:1 import cycle: ${cycle.join(' → ')}`);
}

const topFolderOf = (path: string): string => path.split('/', 2).join('/');

/**
 * Finds cycles between the top folders of `src/`, including those through types. The layers alone
 * allow them, because the subfolders of two folders may alternate in the list.
 */
export function folderCycles(sources: readonly Source[]): Finding[] {
  // For each folder, the folders that it imports, each with one file that does so.
  const importers = new Map<string, Map<string, string>>();
  for (const source of sources) {
    const from = topFolderOf(source.path);
    const imported = importers.get(from) ?? new Map<string, string>();
    importers.set(from, imported);
    for (const to of importedPaths(source).map(topFolderOf)) {
      if (to !== from) imported.set(to, source.path);
    }
  }
  const graph = new Map([...importers].map(([from, imported]) => [from, [...imported.keys()]]));
  return cyclesOf(graph).map((cycle) => {
    const files = cycle.slice(1).map((to, index) => importers.get(cycle[index] ?? '')?.get(to));
    return (
      `${files[0]}:1 folder cycle: ${cycle.join(' → ')} (${files.join(', ')}): ` +
      'move what they share down, or declare an interface and inject it'
    );
  });
}
