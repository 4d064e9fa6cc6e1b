import { toBase64Url } from '../protocol/base64Url.js';

/** The SHA-256 of any text in base64url. JSON keeps the texts apart that are not valid Unicode. */
export async function digestOf(text: string): Promise<string> {
  const bytes = new TextEncoder().encode(JSON.stringify(text));
  return toBase64Url(new Uint8Array(await crypto.subtle.digest('SHA-256', bytes)));
}
