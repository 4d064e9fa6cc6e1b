/** The comparison of Redis and Orlop with which `import --follow` and `export` end. */
import { nameOf } from '../../base/databases.js';
import { literalPrefixOf, matchesGlob } from '../../protocol/resp/glob.js';
import type { ConnectionOptions } from '../connectionFlags.js';
import { escapeControls } from '../formatValue.js';
import { storedKeyPages } from '../itemReader.js';
import { DIFFERENT, type KeyCopier } from './keyCopier.js';
import type { SourceScan } from './sourceScan.js';

/** Of each database, on either side. */
export const SAMPLE_KEYS = 500;

export interface Comparison {
  compared: number;
  different: number;
}

/** Yields the names in a database of Orlop that match a glob. No page is empty. */
export async function* matchingNames(orlop: ConnectionOptions, database: number, pattern: Buffer) {
  const prefix = literalPrefixOf(pattern);
  for await (const keys of storedKeyPages(orlop, prefix, [database], SAMPLE_KEYS)) {
    const names = keys.map((key) => Buffer.from(nameOf(key)));
    const matches = names.filter((name) => matchesGlob(pattern, name));
    if (matches.length > 0) yield matches;
  }
}

export async function firstNames(...args: Parameters<typeof matchingNames>): Promise<Buffer[]> {
  for await (const names of matchingNames(...args)) return names;
  return [];
}

/** As in a `Page`, `database` is that of Redis, and `target` that of Orlop. */
export class SampleComparison {
  readonly result: Comparison = { compared: 0, different: 0 };
  readonly #scan: SourceScan;
  readonly #copier: KeyCopier;
  readonly #warn: (message: string) => void;

  constructor(scan: SourceScan, copier: KeyCopier, warn: (message: string) => void) {
    this.#scan = scan;
    this.#copier = copier;
    this.#warn = warn;
  }

  /** Compares some keys of either side. */
  async sample(orlop: ConnectionOptions, pattern: Buffer, database: number, target: number) {
    const random = await this.#scan.randomKeys(database, SAMPLE_KEYS);
    const names = random.filter((name) => matchesGlob(pattern, name));
    names.push(...(await firstNames(orlop, target, pattern)));
    await this.compare(names, database, target, 'differs');
  }

  async compare(names: Buffer[], database: number, target: number, note: string): Promise<void> {
    const distinct = new Map(names.map((name) => [name.toString('latin1'), name])).values();
    for await (const page of this.#scan.pagesOfNames([...distinct], database, target)) {
      const reasons = await this.#copier.compare(page);
      const keys = page.keys.filter((key) => reasons.get(key) === DIFFERENT);
      this.result.compared += page.keys.length - reasons.size + keys.length;
      this.result.different += keys.length;
      const first = `${escapeControls(String(keys[0]))} in database ${database}`;
      if (keys.length > 0) this.#warn(`not safe to switch: ${first} ${note}`);
    }
  }
}
