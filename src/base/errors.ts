/** Error types and helpers shared by all layers. */

/** Invalid input from a user or a calling program. The message says what was expected. */
export class InputError extends Error {
  override readonly name = 'InputError';
}

/** An OpenSSL error message: thread, code, library, function, reason, and source location. */
const OPENSSL_ERROR = /^(?:write EPROTO )?[0-9A-F]+:error:[0-9A-F]+:SSL routines:\w*:([^:]+):/;
/** The reasons that OpenSSL gives if it reads plain text instead of a TLS record's header. */
const PLAIN_TEXT_REASONS = ['wrong version number', 'packet length too long'];

/** The message of any thrown value. That of a TLS failure is reduced to its reason. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // A call of the in-process cache must run no regular expression: see `characters.ts`.
  const mayBeTls = String(error.message).includes(':SSL routines:');
  const reason = mayBeTls ? OPENSSL_ERROR.exec(error.message)?.[1] : undefined;
  if (reason === undefined) return error.message;
  if (PLAIN_TEXT_REASONS.includes(reason)) return 'the other side does not use TLS';
  return `TLS failed: ${reason}`;
}

/**
 * The message of the innermost cause. `fetch` itself says only "fetch failed", and a failed
 * connection to a name with several addresses has an empty message.
 */
export function rootMessageOf(error: unknown): string {
  const cause = error instanceof AggregateError ? error.errors[0] : (error as Error)?.cause;
  return cause instanceof Error ? rootMessageOf(cause) : messageOf(error);
}

/** The `code` of a Node or Orlop error (such as `ENOENT`), if it has one. */
export function codeOf(error: unknown): string | undefined {
  if (typeof error !== 'object' || error === null || !('code' in error)) return undefined;
  return typeof error.code === 'string' ? error.code : undefined;
}
