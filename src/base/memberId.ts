/** Validation of node names, which appear in topologies and in read-your-writes tokens. */

const ID = /^[A-Za-z0-9._-]{1,64}$/;

/** Whether `id` is a valid node name. */
export function isMemberId(id: string): boolean {
  return ID.test(id);
}
