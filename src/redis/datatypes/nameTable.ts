/** Finds a command by the bytes of its name, in any case, without making a string of them. */

const UPPER_A = 0x41;
const LETTERS = 26;
const CASE_BIT = 0x20;
/** Longer than the name of any command. */
const MAX_NAME_BYTES = 32;

const lowerCase = (byte: number): number =>
  (byte - UPPER_A) >>> 0 < LETTERS ? byte | CASE_BIT : byte;

function hashOf(bytes: Uint8Array, at: number, end: number): number {
  let hash = 0;
  for (let n = at; n < end; n++) hash = (hash * 33 + ((bytes[n] as number) | CASE_BIT)) & 0xf_ffff;
  return hash;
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

  constructor(commands: readonly Command[]) {
    const length = 2 ** Math.ceil(Math.log2(4 * commands.length));
    this.#slots = new Array<Command | undefined>(length).fill(undefined);
    for (const command of commands) {
      const name = Buffer.from(command.name);
      if (!name.includes('|')) this.#slots[this.#slotOf(name, 0, name.length)] = command;
    }
  }

  find(bytes: Uint8Array, at: number, end: number): Command | undefined {
    return end - at > MAX_NAME_BYTES ? undefined : this.#slots[this.#slotOf(bytes, at, end)];
  }

  /** The slot that has the name, or else the free one for it. */
  #slotOf(bytes: Uint8Array, at: number, end: number): number {
    const slots = this.#slots;
    for (let hash = hashOf(bytes, at, end); ; hash++) {
      const slot = hash & (slots.length - 1);
      const command = slots[slot];
      if (command === undefined || isNamed(command.name, bytes, at, end)) return slot;
    }
  }
}
