/** The strong keyspace has no clear and ignores the wall clock, so a test node goes key by key. */
import type { StrongClient } from '../client/index.js';

/** Deleting a lock passes it to its next waiter, so this repeats until there is none. */
export async function deleteStrongKeys(strong: StrongClient): Promise<void> {
  const deletes: Promise<boolean>[] = [];
  for await (const key of strong.scanBytes()) deletes.push(strong.del(key));
  for await (const { name } of strong.locks()) deletes.push(strong.del(name));
  if ((await Promise.all(deletes)).includes(true)) await deleteStrongKeys(strong);
}

/** Shortens the TTLs. Locks are left alone, because their holders would have renewed them. */
export async function ageStrongKeys(strong: StrongClient, byMs: number): Promise<void> {
  for await (const key of strong.scanBytes()) {
    const entry = await strong.getWithMeta(key);
    if (entry?.ttlMs === undefined) continue;
    const ifVersion = entry.version;
    if (entry.ttlMs > byMs) await strong.touch(key, entry.ttlMs - byMs, { ifVersion });
    else await strong.del(key, { ifVersion });
  }
}
