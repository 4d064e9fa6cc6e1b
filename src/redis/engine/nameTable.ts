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

/** Finds commands by name, except subcommands, which one word cannot name. */
export class NameTable<Command extends { readonly name: string }> {
  readonly #byHash = new Map<number, Command>();

  constructor(commands: readonly Command[]) {
    for (const command of commands.filter(({ name }) => !name.includes('|'))) {
      const hash = hashOf(Buffer.from(command.name), 0, command.name.length);
      if (this.#byHash.has(hash)) throw new Error(`the hash of ${command.name} is not unique`);
      this.#byHash.set(hash, command);
    }
  }

  find(bytes: Uint8Array, at: number, end: number): Command | undefined {
    if (end - at > MAX_NAME_BYTES) return undefined;
    const hash = hashOf(bytes, at, end);
    const command = this.#byHash.get(hash);
    return hash > 0 || isNamed(command?.name ?? '', bytes, at, end) ? command : undefined;
  }
}
