/** Validation of node names, which appear in gossip, topologies and read-your-writes tokens. */

/** Valid node names. */
export const ID_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

/** Whether `id` is a valid node name. */
export function isMemberId(id: string): boolean {
  return ID_PATTERN.test(id);
}
