/** Error types and helpers shared by all layers. */

/** Invalid input from a user or a calling program. The message says what was expected. */
export class InputError extends Error {
  override readonly name = 'InputError';
}

/** The message of any thrown value. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** The `code` of a Node or Orlop error (such as `ENOENT`), if it has one. */
export function codeOf(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null || !('code' in error)) return undefined;
  return typeof error.code === 'string' ? error.code : undefined;
}
