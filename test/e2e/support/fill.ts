import { waitFor } from '../../support/waitFor.js';

type Entries = readonly (readonly [key: string, value: unknown])[];

const BATCH = 200;

/**
 * Stores the keys that a test starts from. On a busy machine, the last writes of one large batch at
 * `all` would pass the node's deadline, so the batches are small, and one that fails is sent again.
 */
export async function fill(
  keys: { setMany(entries: Entries): Promise<unknown> },
  entries: Entries,
): Promise<void> {
  for (let at = 0; at < entries.length; at += BATCH)
    await waitFor(() => keys.setMany(entries.slice(at, at + BATCH)));
}
