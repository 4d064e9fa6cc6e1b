/** The commands whose reads of keys are hits and misses, as in Redis' `keyspace_hits`. */
import { KEYSPACE_COMMANDS } from './commandTable.js';

/** The writes that return, compare or copy a value. SET and DELEX do so only with an option. */
const WRITES_THAT_READ = /^(set|getset|getdel|getex|delex|copy|\w+store)$/;

const NAMES = new Set(
  KEYSPACE_COMMANDS.filter(({ name, category }) =>
    category === 'read' ? name !== 'memory|usage' : WRITES_THAT_READ.test(name),
  ).map(({ name }) => name),
);

export function countsLookups(name: string): boolean {
  return NAMES.has(name);
}
