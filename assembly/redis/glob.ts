/** Redis' glob patterns: `*`, `?`, `[a-c]`, `[^a]` and `\`, as in `src/base/glob.ts`. */
import { charge } from "./context";

/** Bounds the time of a match. */
export const PATTERN_BYTES_MAX: u32 = 1024;

const STAR: u32 = 0x2a;
const DASH: u32 = 0x2d;
const QUESTION_MARK: u32 = 0x3f;
const OPEN_BRACKET: u32 = 0x5b;
const BACKSLASH: u32 = 0x5c;
const CLOSE_BRACKET: u32 = 0x5d;
const CARET: u32 = 0x5e;
const NO_MATCH: u32 = 0;
/** The bytes of a pattern that a unit of work compares. */
const STEPS_PER_UNIT: u32 = 32;

@inline
function byteAt(at: u32): u32 {
  return u32(load<u8>(at));
}

/** Compares bytes, with case. Takes at most as many steps as the product of the two lengths. */
export function matchesGlob(pattern: u32, patternEnd: u32, text: u32, textEnd: u32): bool {
  // In Redis, `**` does not match the empty string.
  if (text == textEnd && patternEnd - pattern > 1) return false;
  const isLong = patternEnd - pattern >= STEPS_PER_UNIT;
  if (isLong) charge((patternEnd - pattern) / STEPS_PER_UNIT);
  let afterStar = NO_MATCH;
  let starText: u32 = 0;
  for (let steps: u32 = 0; text < textEnd;) {
    if (pattern < patternEnd && byteAt(pattern) == STAR) {
      afterStar = ++pattern;
      if (afterStar == patternEnd) return true;
      starText = text;
      continue;
    }
    const token = pattern;
    pattern = pattern < patternEnd ? matchByte(pattern, patternEnd, byteAt(text++)) : NO_MATCH;
    if (pattern != NO_MATCH) continue;
    // Only the latest star needs to take more bytes: it can take whatever an earlier one could.
    if (afterStar == NO_MATCH) return false;
    steps += 1 + token - afterStar + (byteAt(token) == OPEN_BRACKET ? patternEnd - token : 1);
    if (steps >= STEPS_PER_UNIT) {
      charge(steps / STEPS_PER_UNIT);
      steps %= STEPS_PER_UNIT;
    }
    pattern = afterStar;
    text = ++starText;
  }
  while (pattern < patternEnd && byteAt(pattern) == STAR) pattern++;
  return pattern == patternEnd;
}

/** The offset after the token at `at` if it matches `byte`, else NO_MATCH. */
function matchByte(at: u32, end: u32, byte: u32): u32 {
  const token = byteAt(at);
  if (token == QUESTION_MARK) return at + 1;
  if (token == OPEN_BRACKET) return matchClass(at + 1, end, byte);
  if (token == BACKSLASH && at + 1 < end) at++;
  return byteAt(at) == byte ? at + 1 : NO_MATCH;
}

/** A class that is not closed ends with the pattern, and a range may be descending. */
function matchClass(at: u32, end: u32, byte: u32): u32 {
  const isNegated = at < end && byteAt(at) == CARET;
  let isMember = false;
  for (at += u32(isNegated); at < end && byteAt(at) != CLOSE_BRACKET; at++) {
    let first = byteAt(at);
    let last = first;
    if (first == BACKSLASH && at + 1 < end) first = last = byteAt(++at);
    else if (at + 2 < end && byteAt(at + 1) == DASH) last = byteAt(at += 2);
    if (byte >= min<u32>(first, last) && byte <= max<u32>(first, last)) isMember = true;
  }
  return isMember == isNegated ? NO_MATCH : min<u32>(at + 1, end);
}
