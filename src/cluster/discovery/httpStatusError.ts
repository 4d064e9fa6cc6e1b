/** Apart from `httpApi.ts`, so that a node without such a provider never loads `node:http`. */

/** A response with a status other than 200. */
export class HttpStatusError extends Error {
  readonly status: number;
  /** How long the server wants no further request; 0 if it has not said. */
  readonly retryAfterMs: number;

  constructor(status: number, accessHint: string, retryAfterMs = 0) {
    super(`HTTP status ${status}${status === 401 || status === 403 ? `: ${accessHint}` : ''}`);
    this.status = status;
    this.retryAfterMs = retryAfterMs;
  }
}

/** The pause after a failed request: `usualMs`, unless the server has asked for a longer one. */
export function pauseAfter(error: unknown, usualMs: number): number {
  return Math.max(usualMs, error instanceof HttpStatusError ? error.retryAfterMs : 0);
}
