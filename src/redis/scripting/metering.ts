/**
 * Makes a WebAssembly module interruptible: every loop counts its iterations, and calls an import
 * now and then, which may throw. Lua's own count hook does not run inside a C function, so it
 * cannot stop a pattern match that backtracks. The format is that of the WebAssembly Core
 * Specification, chapter 5.
 */

const HEADER_BYTES = 8;
const GLOBAL_SECTION = 6;
const CODE_SECTION = 10;
export const ITERATIONS_PER_CALL = 8000;

const LOOP = 0x03;
const IF = 0x04;
const END = 0x0b;
const BR_TABLE = 0x0e;
const CALL = 0x10;
const CALL_INDIRECT = 0x11;
const DROP = 0x1a;
const GLOBAL_GET = 0x23;
const GLOBAL_SET = 0x24;
const I32_CONST = 0x41;
const F32_CONST = 0x43;
const F64_CONST = 0x44;
const I32_EQZ = 0x45;
const I32_SUB = 0x6b;
const NO_RESULT = 0x40;
const I32 = 0x7f;
const MUTABLE = 1;

/** The ranges of opcodes, first and last, with how many LEB128 numbers follow them. */
const OPERANDS = [
  [0x00, 0x01, 0],
  [0x02, IF, 1],
  [0x05, 0x05, 0],
  [END, END, 0],
  [0x0c, 0x0d, 1],
  [0x0f, 0x0f, 0],
  [CALL, CALL, 1],
  [CALL_INDIRECT, CALL_INDIRECT, 2],
  [DROP, 0x1b, 0],
  [0x20, GLOBAL_SET, 1],
  [0x28, 0x3e, 2],
  [0x3f, 0x42, 1],
  [I32_EQZ, 0xc4, 0],
] as const;

/** LEB128 that is valid both as signed and as unsigned. */
function leb128(value: number): number[] {
  return value < 0x40 ? [value] : [(value & 0x7f) | 0x80, ...leb128(value >>> 7)];
}

const withLength = (parts: readonly Uint8Array[]): Uint8Array => {
  const bytes = Buffer.concat(parts);
  return Buffer.concat([Uint8Array.from(leb128(bytes.length)), bytes]);
};

class Reader {
  at = 0;
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.at >= this.bytes.length;
  }

  byte(): number {
    return this.bytes[this.at++] ?? 0;
  }

  number(): number {
    const byte = this.byte();
    return byte < 0x80 ? byte : (byte & 0x7f) + 0x80 * this.number();
  }

  /** The bytes behind a length. */
  part(): Reader {
    const length = this.number();
    this.at += length;
    return new Reader(this.bytes.subarray(this.at - length, this.at));
  }

  /** Returns its opcode. */
  skipInstruction(): number {
    const opcode = this.byte();
    if (opcode === F32_CONST || opcode === F64_CONST) {
      this.at += opcode === F32_CONST ? 4 : 8;
      return opcode;
    }
    const operands =
      opcode === BR_TABLE
        ? this.number() + 1
        : OPERANDS.find((range) => opcode >= range[0] && opcode <= range[1])?.[2];
    if (operands === undefined) throw new Error(`unexpected WebAssembly opcode ${opcode}`);
    for (let left = operands; left > 0; left--) this.number();
    return opcode;
  }
}

function meterFunction(body: Reader, check: Uint8Array): Uint8Array {
  // Each group of locals has a count and a type.
  for (let left = 2 * body.number(); left > 0; left--) body.number();
  const parts: Uint8Array[] = [];
  let copied = 0;
  while (!body.isAtEnd) {
    if (body.skipInstruction() !== LOOP) continue;
    parts.push(body.bytes.subarray(copied, body.at), check);
    copied = body.at;
  }
  return withLength([...parts, body.bytes.subarray(copied)]);
}

/**
 * `callback` is the index of an imported function without parameters and with one result. The
 * module must define globals and import none, so that the counter can be appended to them.
 * `patch` may first change the body of each function.
 */
export function meterLoops(
  wasm: Uint8Array,
  callback: number,
  patch: (body: Uint8Array) => Uint8Array,
): Uint8Array<ArrayBuffer> {
  const module = new Reader(wasm.subarray(HEADER_BYTES));
  const sections = [wasm.subarray(0, HEADER_BYTES)];
  const full = [I32_CONST, ...leb128(ITERATIONS_PER_CALL)];
  let check = new Uint8Array();
  while (!module.isAtEnd) {
    const id = module.byte();
    const section = module.part();
    let parts = [section.bytes];
    if (id === GLOBAL_SECTION) {
      const count = section.number();
      const counter = Uint8Array.of(I32, MUTABLE, ...full, END);
      parts = [Uint8Array.from(leb128(count + 1)), section.bytes.subarray(section.at), counter];
      const get = [GLOBAL_GET, ...leb128(count)];
      const set = [GLOBAL_SET, ...leb128(count)];
      const decrement = [...get, I32_CONST, 1, I32_SUB, ...set];
      const call = [...full, ...set, CALL, ...leb128(callback), DROP];
      check = Uint8Array.of(...decrement, ...get, I32_EQZ, IF, NO_RESULT, ...call, END);
    } else if (id === CODE_SECTION) {
      parts = [Uint8Array.from(leb128(section.number()))];
      while (!section.isAtEnd)
        parts.push(meterFunction(new Reader(patch(section.part().bytes)), check));
    }
    sections.push(Uint8Array.of(id), withLength(parts));
  }
  return Buffer.concat(sections);
}
