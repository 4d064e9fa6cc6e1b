/** Finds a command or an option by an argument's letters, ignoring case, without allocating. */
import { type ArgumentRanges, endOf, startOf } from './argumentRanges.js';

const LETTERS = 26;
const LOWER_CASE_BIT = 0x20;
const LOWER_A = 0x61;
/** State 0 has no transitions, so a word that leaves the trie stays there. */
const ROOT = 1;

/** A trie over the letters A to Z. */
export class WordTable<T> {
  /** By state and letter. */
  readonly #transitions: Uint16Array;
  /** By state. */
  readonly #values: (T | undefined)[] = [undefined, undefined];

  /** The words are in lower case. */
  constructor(entries: readonly (readonly [string, T])[]) {
    const states = entries.reduce((sum, [word]) => sum + word.length, ROOT + 1);
    const transitions = new Uint16Array(states * LETTERS);
    for (const [word, value] of entries) {
      let state = ROOT;
      for (let n = 0; n < word.length; n++) {
        const at = state * LETTERS + word.charCodeAt(n) - LOWER_A;
        transitions[at] ||= this.#values.push(undefined) - 1;
        state = transitions[at] as number;
      }
      this.#values[state] = value;
    }
    this.#transitions = transitions;
  }

  find(args: ArgumentRanges, n: number): T | undefined {
    const { bytes } = args;
    const end = endOf(args, n);
    let state = ROOT;
    for (let at = startOf(args, n); at < end && state !== 0; at++) {
      const letter = ((bytes[at] as number) | LOWER_CASE_BIT) - LOWER_A;
      if (letter < 0 || letter >= LETTERS) return undefined;
      state = this.#transitions[state * LETTERS + letter] as number;
    }
    return this.#values[state];
  }
}
