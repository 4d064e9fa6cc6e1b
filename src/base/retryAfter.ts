/** The `Retry-After` header of another service's response (RFC 9110, section 10.2.3). */

/** A mistaken header must not keep a node from asking again for hours. */
const MAX_DELAY_MS = 300_000;

/**
 * The time to wait, or 0 without a valid header. A date is compared with the response's own `Date`,
 * so the clocks need not agree.
 */
export function retryAfterMs(retryAfter?: string | null, date?: string | null): number {
  const text = retryAfter?.trim() ?? '';
  const delayMs = /^[\d.]+$/.test(text)
    ? Number(text) * 1000
    : Date.parse(text) - Date.parse(date ?? '');
  return delayMs > 0 ? Math.min(delayMs, MAX_DELAY_MS) : 0;
}
