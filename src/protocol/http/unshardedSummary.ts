/** Words the unsharded databases of a status briefly, because there are often sixteen. */
import type { StatusDocument } from './clusterDocuments.js';

/** One text for each list of owners, such as `unsharded databases 0,3 on a, b`. */
export function summarizeUnsharded({ partitioning }: StatusDocument, separator: string): string[] {
  const byOwners = new Map<string, number[]>();
  for (const { database, owners } of partitioning.unsharded_databases ?? []) {
    const list = owners.join(separator);
    byOwners.set(list, [...(byOwners.get(list) ?? []), database]);
  }
  return [...byOwners].map(
    ([list, databases]) =>
      `unsharded ${databases.length > 1 ? 'databases' : 'database'} ${databases.join()} on ${list}`,
  );
}
