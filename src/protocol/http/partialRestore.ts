/** The error message of a restore that ended after it began to write, for every kind of client. */

const MARKER = /; the restore (?:is|may be) partial.*$/;

/** `restored` counts only confirmed items: those that were in flight may be restored as well. */
export function partialRestoreMessage(reason: string, restored: number, remedy: string): string {
  const items = restored === 1 ? '1 item' : `${restored} items`;
  const state = restored === 0 ? 'may be partial' : `is partial, with at least ${items} restored`;
  return `${reason.replace(MARKER, '')}; the restore ${state}. To finish it, ${remedy}`;
}

export function isPartialRestoreMessage(message: string): boolean {
  return MARKER.test(message);
}
