/** Finds a command by the bytes of its name, in any case, without making a string of them. */

const UPPER_A = 0x41;
const LETTERS = 26;
const CASE_BIT = 0x20;
/** Longer than the name of any command. */
const MAX_NAME_BYTES = 32;
/** So many digits in base 27 are below `HASH_MASK`. */
const EXACT_LETTERS = 6;
const HASH_MASK = 2 ** 30 - 1;

const lowerCase = (byte: number): number =>
  (byte - UPPER_A) >>> 0 < LETTERS ? byte | CASE_BIT : byte;

/**
 * Equal for names that differ only in case. A short name of letters has a positive hash that no
 * other name has, so the common commands need no comparison.
 */
function hashOf(bytes: Uint8Array, at: number, end: number): number {
  let hash = 0;
  let isExact = end - at <= EXACT_LETTERS;
  for (let n = at; n < end; n++) {
    const letter = ((bytes[n] as number) | CASE_BIT) - (UPPER_A | CASE_BIT);
    if (letter >>> 0 >= LETTERS) isExact = false;
    hash = (Math.imul(hash, LETTERS + 1) + letter + 1) & HASH_MASK;
  }
  return isExact ? hash : ~hash;
}

function isNamed(name: string, bytes: Uint8Array, at: number, end: number): boolean {
  if (name.length !== end - at) return false;
  for (let n = 0; n < name.length; n++)
    if (name.charCodeAt(n) !== lowerCase(bytes[at + n] as number)) return false;
  return true;
}

/** A hash table with linear probing. It leaves out subcommands, which one word cannot name. */
export class NameTable<Command extends { readonly name: string }> {
  /** Its length is a power of two. */
  readonly #slots: (Command | undefined)[];
  readonly #hashes: Int32Array;

  constructor(commands: readonly Command[]) {
    const length = 2 ** Math.ceil(Math.log2(4 * commands.length));
    this.#slots = new Array<Command | undefined>(length).fill(undefined);
    this.#hashes = new Int32Array(length);
    for (const command of commands) {
      const name = Buffer.from(command.name);
      if (name.includes('|')) continue;
      const slot = this.#slotOf(name, 0, name.length);
      this.#slots[slot] = command;
      this.#hashes[slot] = hashOf(name, 0, name.length);
    }
  }

  find(bytes: Uint8Array, at: number, end: number): Command | undefined {
    return end - at > MAX_NAME_BYTES ? undefined : this.#slots[this.#slotOf(bytes, at, end)];
  }

  /** The slot that has the name, or else the free one for it. */
  #slotOf(bytes: Uint8Array, at: number, end: number): number {
    const slots = this.#slots;
    const hash = hashOf(bytes, at, end);
    for (let probe = hash; ; probe++) {
      const slot = probe & (slots.length - 1);
      const command = slots[slot];
      if (command === undefined) return slot;
      if (this.#hashes[slot] === hash && (hash > 0 || isNamed(command.name, bytes, at, end)))
        return slot;
    }
  }
}
