/**
 * Validates JSON (RFC 8259) and counts its parts, without building them. `JSON.parse` takes up to
 * 50 times the size of its input, and cannot be interrupted.
 */
import { isUtf8 } from 'node:buffer';
import { COST, chargeObjects, chargeWork } from '../../base/workBudget.js';

/** Of invalid JSON, the counts cover the part before the error, which a parser would build. */
export interface JsonShape {
  readonly verdict: 'valid' | 'invalid' | 'too deep';
  /** Objects, arrays and strings, without the names of members. */
  readonly objects: number;
  readonly members: number;
  /** Numbers, booleans and nulls. */
  readonly scalars: number;
}

const code = (character: string): number => character.charCodeAt(0);
const QUOTE = code('"');
const BACKSLASH = code('\\');
const COMMA = code(',');
const COLON = code(':');
const OPEN_ARRAY = code('[');
const OPEN_OBJECT = code('{');
const CLOSE_OBJECT = code('}');
const MINUS = code('-');
const PLUS = code('+');
const POINT = code('.');
const ZERO = code('0');
const NINE = code('9');
const SPACE = code(' ');
const LOWER_E = code('e');
const UPPER_E = code('E');
const LOWER_U = code('u');
/** In ASCII, the distance from either opening bracket to its closing one. */
const TO_CLOSE = 2;
const ESCAPES = new Set(Buffer.from('"\\/bfnrt'));
const HEX_DIGITS = new Set(Buffer.from('0123456789abcdefABCDEF'));
const LITERALS = new Map(['true', 'false', 'null'].map((it) => [code(it), Buffer.from(it)]));
const END = -1;

/** The methods that read a token return false if it is invalid. */
class Scanner {
  objects = 0;
  members = 0;
  scalars = 0;
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  scan(maxDepth: number): JsonShape['verdict'] {
    const closers: number[] = [];
    for (;;) {
      if (closers[closers.length - 1] === CLOSE_OBJECT && !this.#name()) return 'invalid';
      const first = this.#skipSpace();
      if (first === OPEN_ARRAY || first === OPEN_OBJECT) {
        this.#at++;
        this.objects++;
        if (closers.push(first + TO_CLOSE) > maxDepth) return 'too deep';
        if (this.#skipSpace() !== first + TO_CLOSE) continue;
      } else if (!this.#primitive(first)) return 'invalid';
      while (closers.length > 0 && this.#skipSpace() === closers[closers.length - 1]) {
        closers.pop();
        this.#at++;
      }
      if (closers.length === 0) return this.#skipSpace() === END ? 'valid' : 'invalid';
      if (!this.#take(COMMA)) return 'invalid';
    }
  }

  #peek(): number {
    return this.#at < this.#bytes.length ? (this.#bytes[this.#at] as number) : END;
  }

  #take(byte: number): boolean {
    if (this.#peek() !== byte) return false;
    this.#at++;
    return true;
  }

  /** Returns the byte after the white space. */
  #skipSpace(): number {
    for (; ; this.#at++) {
      const byte = this.#peek();
      if (byte !== SPACE && byte !== 0x0a && byte !== 0x0d && byte !== 0x09) return byte;
    }
  }

  #name(): boolean {
    this.members++;
    if (this.#skipSpace() !== QUOTE || !this.#string()) return false;
    this.#skipSpace();
    return this.#take(COLON);
  }

  #primitive(first: number): boolean {
    if (first === QUOTE) {
      this.objects++;
      return this.#string();
    }
    this.scalars++;
    if (first <= NINE) return this.#number();
    const literal = LITERALS.get(first);
    if (literal === undefined) return false;
    for (let n = 0; n < literal.length; n++) if (!this.#take(literal[n] as number)) return false;
    return true;
  }

  #string(): boolean {
    const bytes = this.#bytes;
    for (let at = this.#at + 1; at < bytes.length; ) {
      const byte = bytes[at++] as number;
      if (byte === QUOTE) {
        this.#at = at;
        return true;
      }
      if (byte < SPACE) return false;
      if (byte !== BACKSLASH) continue;
      const escaped = bytes[at++] ?? END;
      if (escaped === LOWER_U) {
        for (let n = 0; n < 4; n++) if (!HEX_DIGITS.has(bytes[at++] ?? END)) return false;
      } else if (!ESCAPES.has(escaped)) return false;
    }
    return false;
  }

  #number(): boolean {
    this.#take(MINUS);
    if (!this.#take(ZERO) && !this.#digits()) return false;
    if (this.#take(POINT) && !this.#digits()) return false;
    if (!this.#take(LOWER_E) && !this.#take(UPPER_E)) return true;
    if (!this.#take(PLUS)) this.#take(MINUS);
    return this.#digits();
  }

  #digits(): boolean {
    const start = this.#at;
    while (this.#peek() >= ZERO && this.#peek() <= NINE) this.#at++;
    return this.#at > start;
  }
}

/** The work of `shapeOf`, which its caller charges. */
export function scanCost(bytes: Uint8Array): number {
  return bytes.length * COST.step;
}

export function shapeOf(bytes: Uint8Array, maxDepth: number): JsonShape {
  const scanner = new Scanner(bytes);
  const verdict = isUtf8(bytes) ? scanner.scan(maxDepth) : 'invalid';
  return { verdict, objects: scanner.objects, members: scanner.members, scalars: scanner.scalars };
}

/**
 * Charges the work and the memory of parsing, checking and printing such JSON. A member with a new
 * name also costs V8 a hidden class.
 */
export function chargeTree({ objects, members, scalars }: Omit<JsonShape, 'verdict'>): void {
  chargeObjects(objects + members + scalars / 4);
  chargeWork((objects + 2 * members + scalars) * COST.number);
}
