/** Finds out whether a copy of the cache leaves strong keys behind. */
import { messageOf } from '../base/errors.js';
import { ForbiddenError } from '../protocol/errors.js';
import type { ClientShell } from './connectionFlags.js';
import { withClient } from './withClient.js';

/**
 * The omission, which starts with `note`; empty if `filter` selects no strong key. Never rejects: a
 * shard without a majority must not prevent the copy of the other keys.
 */
export async function strongKeysLeft(
  shell: ClientShell,
  filter: { readonly match: string } | { readonly prefix: string },
  note: string,
): Promise<string[]> {
  const omissions: string[] = [];
  await withClient(shell, async ({ strong }) => {
    const { done } = await strong.scanBytes(filter).next();
    if (!done) omissions.push(`${note}, and there are some; "orlop strong scan" lists them`);
  }).catch((error) => {
    if (!(error instanceof ForbiddenError))
      omissions.push(`${note}, and the check for any has failed: ${messageOf(error)}`);
  });
  return omissions;
}
