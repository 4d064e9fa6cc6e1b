/** The setting `quota`, such as `1=256mb,2=512mb:noeviction`. */
import { DATABASE_RULE, isDatabase, QUOTA_MODES, type Quota } from '../base/databases.js';
import { InputError } from '../base/errors.js';
import { mapAll } from '../base/problems.js';
import { formatSize, KIB, parseSize } from '../base/sizes.js';

/** Above this share of memory, the cleaner spends its time moving protected items. */
const MAX_PERCENT = 60;
const ENTRY = /^(\d+)=([^:]+)(?::(.*))?$/;

function parseQuota(text: string): Quota {
  const [, number, size, given = 'evict'] = ENTRY.exec(text.trim()) ?? [];
  const fail = (reason: string): never => {
    throw new InputError(`quota "${text}": ${reason}`);
  };
  if (size === undefined) return fail('expected DATABASE=SIZE[:MODE], such as 1=256mb:noeviction');
  const database = Number(number);
  if (!isDatabase(database)) fail(`the database must be ${DATABASE_RULE}`);
  const mode = QUOTA_MODES.find((name) => name === given.toLowerCase());
  if (mode === undefined) return fail(`the mode must be one of ${QUOTA_MODES.join(', ')}`);
  const bytes = parseSize(size);
  if (bytes < KIB) fail('the size must be at least 1kb');
  return { database, bytes, mode };
}

/** Throws `InputError` if a quota is malformed or repeated, or if they do not fit the memory. */
export function parseQuotas(text: string | undefined, memoryBytes: number): Quota[] | undefined {
  if (text === undefined) return undefined;
  const quotas = mapAll(text.split(','), parseQuota);
  const numbers = quotas.map(({ database }) => database);
  const repeated = numbers.find((database, at) => numbers.indexOf(database) !== at);
  if (repeated !== undefined) throw new InputError(`quota lists database ${repeated} twice`);
  const total = quotas.reduce((sum, { bytes }) => sum + bytes, 0);
  if (100 * total <= MAX_PERCENT * memoryBytes) return quotas;
  throw new InputError(
    `the quotas add up to ${formatSize(total)}, more than ${MAX_PERCENT} % of memory ` +
      `${formatSize(memoryBytes)}. Lower them, or raise memory.`,
  );
}
