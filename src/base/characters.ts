/**
 * Tests of text for the calls of the in-process cache, which must not run a regular expression. V8
 * compiles one when it first runs it, and again later, and aborts the process if the stack ends
 * meanwhile. Any other stack overflow is an exception.
 */

export const DIGITS = '0123456789';
export const WORD_CHARACTERS = `${DIGITS}_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ`;

/** The index of the first character of `text` from `at` on that is not in `allowed`. */
export function skipCharacters(text: string, allowed: string, at = 0): number {
  let end = at;
  while (end < text.length && allowed.includes(text.charAt(end))) end++;
  return end;
}

/** Whether `text` has at least one character, and only those of `allowed`. */
export function consistsOf(text: string, allowed: string): boolean {
  return text !== '' && skipCharacters(text, allowed) === text.length;
}

const { isWellFormed: native } = String.prototype as { isWellFormed?(this: string): boolean };
const LONE_SURROGATE = /\p{Surrogate}/u;

/** Whether `text` has no lone surrogate. Only old browsers need the regular expression. */
export function isWellFormed(text: string): boolean {
  return native === undefined ? !LONE_SURROGATE.test(text) : native.call(text);
}
