/**
 * The keys at `jwt-jwks-url`. `jose` caches them, but pauses only after a successful fetch. Without
 * a pause after a failure, every login would fetch again, and keep a provider's rate limit used up.
 */
import type * as Jose from 'jose';
import type { Clock } from '../base/clock.js';
import { rootMessageOf } from '../base/errors.js';
import { retryAfterMs } from '../base/retryAfter.js';

/** The JWKS URL could not be read, so the token may well be valid. */
export class JwksUnavailableError extends Error {}

const PAUSE_MS = 5000;
const OPTIONS = { cacheMaxAge: 600_000, cooldownDuration: PAUSE_MS, timeoutDuration: 3000 };

/** The response is never quoted, because the message goes to the log. */
async function readKeySet(response: Response, jose: typeof Jose): Promise<Response> {
  if (response.status !== 200) {
    await response.body?.cancel();
    throw new Error(`HTTP status ${response.status}`);
  }
  const text = await response.text();
  try {
    jose.createLocalJWKSet(JSON.parse(text));
  } catch {
    throw new Error("the response is not a JWK Set; use the jwks_uri of the provider's metadata");
  }
  return new Response(text);
}

/** The result rejects with `JwksUnavailableError`, whose message has the cause. */
export function remoteKeySet(jose: typeof Jose, url: string, clock: Clock): Jose.JWTVerifyGetKey {
  let failure: { readonly error: Error; readonly untilMs: number } | undefined;
  const fetchKeys: Jose.FetchImplementation = async (href, options) => {
    if (failure !== undefined && clock.monotonicMs() < failure.untilMs) throw failure.error;
    let askedMs = 0;
    try {
      const response = await fetch(href, options);
      askedMs = retryAfterMs(response.headers.get('retry-after'), response.headers.get('date'));
      return await readKeySet(response, jose);
    } catch (cause) {
      const error = new JwksUnavailableError(`cannot read jwt-jwks-url: ${rootMessageOf(cause)}`);
      failure = { error, untilMs: clock.monotonicMs() + Math.max(PAUSE_MS, askedMs) };
      throw error;
    }
  };
  return jose.createRemoteJWKSet(new URL(url), { ...OPTIONS, [jose.customFetch]: fetchKeys });
}
