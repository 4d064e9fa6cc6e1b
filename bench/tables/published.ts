/**
 * Published results are checked in as `docs/results/NAME.json`, one file per benchmark. Benchmarks
 * write to the untracked `bench/results`; publishing copies from there.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { packageFile } from '../../src/base/packageRoot.js';
import { otherReleasesIn } from '../lib/currentPeers.js';
import { resultsDirectory } from '../lib/report.js';
import type { RunMetadata } from '../lib/runMetadata.js';

/** The rows and run metadata of one benchmark. The row type depends on the benchmark. */
export interface Published<R = unknown> {
  readonly about: RunMetadata;
  readonly rows: readonly R[];
}

/** The fields that determine whether a row is published. */
interface RowTags {
  readonly system?: string;
  readonly server?: string;
  readonly bench?: string;
}

/** The files in `bench/results` that have a table, without the extension. */
const FILES = [
  'peers',
  'commands',
  'memory',
  'trace-peers',
  'log',
  'tier',
  'cluster',
  'cluster-large',
  'cluster-quorum',
  'jobs',
  'threads',
  'plain-client',
  'everyday',
  'application',
  'client',
  'near-cache',
  'embedded',
  'container',
];

function publishedFile(name: string): string {
  return packageFile('docs', 'results', `${name}.json`);
}

/** Reads the published results of a benchmark. Throws if there are none. */
export function readPublished<R>(name: string): Published<R> {
  const file = publishedFile(name);
  if (!existsSync(file)) throw new Error(`docs/results/${name}.json is missing; publish it first`);
  return JSON.parse(readFileSync(file, 'utf8')) as Published<R>;
}

function publish(name: string, { about, rows }: Published): void {
  const lines = rows.map((row) => `    ${JSON.stringify(row)}`).join(',\n');
  const text = `{\n  "about": ${JSON.stringify(about)},\n  "rows": [\n${lines}\n  ]\n}\n`;
  mkdirSync(packageFile('docs', 'results'), { recursive: true });
  writeFileSync(publishedFile(name), text);
}

function readLocal(file: string): Published<RowTags> | undefined {
  const path = join(resultsDirectory(), `${file}.json`);
  if (!existsSync(path)) return undefined;
  const about = readFileSync(join(resultsDirectory(), `${file}.about.json`), 'utf8');
  return {
    about: JSON.parse(about) as RunMetadata,
    rows: JSON.parse(readFileSync(path, 'utf8')) as RowTags[],
  };
}

/** Of the parts of `memory`, only `overhead` has a table. */
function isPublished(file: string, { system, bench }: RowTags): boolean {
  return system !== 'baseline' && (file !== 'memory' || bench === 'overhead');
}

function otherReleasesOf({ rows }: Published<RowTags>): string {
  return otherReleasesIn(rows.map(({ server = '' }) => server)).join(', ');
}

/**
 * Publishes the latest local results, except those of baseline builds. Returns their names. Throws,
 * and publishes nothing, if a peer was not its current release: tables must be comparable.
 */
export function publishMeasured(): string[] {
  const measured = FILES.flatMap((file) => {
    const results = readLocal(file);
    if (results === undefined) return [];
    const others = otherReleasesOf(results);
    if (others !== '') {
      throw new Error(
        `bench/results/${file}.json was measured against ${others}; ` +
          'measure it against the releases in bench/lib/currentPeers.ts, or delete it',
      );
    }
    const rows = results.rows.filter((row) => isPublished(file, row));
    return rows.length === 0 ? [] : [{ name: file, about: results.about, rows }];
  });
  for (const { name, ...results } of measured) publish(name, results);
  return measured.map(({ name }) => name);
}

/** The published results whose peers are no longer current, each with those releases. */
export function outdatedResults(): string[] {
  const files = readdirSync(packageFile('docs', 'results')).filter((it) => it.endsWith('.json'));
  return files.flatMap((file) => {
    const others = otherReleasesOf(readPublished(basename(file, '.json')));
    return others === '' ? [] : [`${file} (${others})`];
  });
}
