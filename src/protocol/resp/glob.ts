/** Redis' glob patterns, as in KEYS, SCAN and PSUBSCRIBE: `*`, `?`, `[a-c]`, `[^a]` and `\`. */
import { COST, chargeWork } from '../../base/workBudget.js';
import { toLatin1 } from '../text.js';
import { ReplyError } from './reply.js';

export const MAX_PATTERN_BYTES = 1024;

const STAR = 0x2a;
const DASH = 0x2d;
const QUESTION_MARK = 0x3f;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const CARET = 0x5e;
const NO_MATCH = -1;

/** Bounds the time of a match. Throws `ReplyError`. */
function checkPattern(pattern: Uint8Array | undefined): void {
  if (pattern !== undefined && pattern.length > MAX_PATTERN_BYTES)
    throw new ReplyError(`ERR the pattern is longer than ${MAX_PATTERN_BYTES} bytes`);
}

/** The start of a pattern that matches only itself, as far as it is printable ASCII. */
export function literalPrefixOf(pattern: Uint8Array | undefined): string {
  checkPattern(pattern);
  return (pattern === undefined ? '' : toLatin1(pattern)).split(/[*?[\\]|[^ -~]/, 1)[0] ?? '';
}

/**
 * Compares bytes, with case. Takes at most `pattern.length * text.length` steps, and charges them
 * to the running budget of work.
 */
export function matchesGlob(pattern: Uint8Array, text: Uint8Array): boolean {
  // In Redis, `**` does not match the empty string.
  if (text.length === 0 && pattern.length > 1) return false;
  let patternAt = 0;
  let textAt = 0;
  let afterStar = NO_MATCH;
  let starTextAt = 0;
  while (textAt < text.length) {
    chargeWork(COST.step);
    if (pattern[patternAt] === STAR) {
      afterStar = ++patternAt;
      if (afterStar === pattern.length) return true;
      starTextAt = textAt;
      continue;
    }
    patternAt = matchByte(pattern, patternAt, text[textAt++] as number);
    if (patternAt !== NO_MATCH) continue;
    // Only the latest star needs to take more bytes: it can take whatever an earlier one could.
    if (afterStar === NO_MATCH) return false;
    patternAt = afterStar;
    textAt = ++starTextAt;
  }
  const restAt = patternAt;
  while (pattern[patternAt] === STAR) patternAt++;
  chargeWork((1 + patternAt - restAt) * COST.step);
  return patternAt === pattern.length;
}

/** The offset after the token at `at` if it matches `byte`, else `NO_MATCH`. */
function matchByte(pattern: Uint8Array, at: number, byte: number): number {
  const token = pattern[at];
  if (token === QUESTION_MARK) return at + 1;
  if (token === OPEN_BRACKET) return matchClass(pattern, at + 1, byte);
  const literalAt = token === BACKSLASH && at + 1 < pattern.length ? at + 1 : at;
  return pattern[literalAt] === byte ? literalAt + 1 : NO_MATCH;
}

/** A class that is not closed ends with the pattern, and a range may be descending. */
function matchClass(pattern: Uint8Array, start: number, byte: number): number {
  const isNegated = pattern[start] === CARET;
  let at = isNegated ? start + 1 : start;
  let isMember = false;
  while (at < pattern.length && pattern[at] !== CLOSE_BRACKET) {
    const first = pattern[at] as number;
    if (first === BACKSLASH && at + 1 < pattern.length) {
      isMember ||= pattern[at + 1] === byte;
      at += 2;
    } else if (pattern[at + 1] === DASH && at + 2 < pattern.length) {
      const last = pattern[at + 2] as number;
      isMember ||= byte >= Math.min(first, last) && byte <= Math.max(first, last);
      at += 3;
    } else {
      isMember ||= first === byte;
      at++;
    }
  }
  chargeWork((at - start) * COST.step);
  return isMember === isNegated ? NO_MATCH : Math.min(at + 1, pattern.length);
}
