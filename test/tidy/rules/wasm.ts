/**
 * Rules for the compiled core. AssemblyScript emits active data segments, so each new instance
 * writes the static data to shared memory again. That is harmless only for constants. A start
 * function would run on every attach.
 */
import type { Finding } from '../support/sources.js';

const PREAMBLE_BYTES = 8;
const START_SECTION = 8;
const DATA_SECTION = 11;
/** The region that `assembly/base/layout.ts` leaves for static data. */
export const STATIC_AT = 8 << 10;
const STATIC_END = 128 << 10;
/** The functions of `CoreHost` and `TagHost`, and those for keyspace events. */
const IMPORTS = `memory unwind spill fetch judge isLocal mayReadCopy hasScript digest evaluate
  judgeRequest takeTurn addEvent commitEvents`.split(/\s+/);

/** The header of an AssemblyScript object ends with its class and its size. */
const OBJECT = { CLASS_AT: 12, SIZE_AT: 16, HEADER_BYTES: 20 };
const STRING_CLASS = 2;
/** The classes before it are built in: objects, buffers, strings and views. */
const FIRST_OWN_CLASS = 4;
/** A reference to a function is its index in the table, and a null environment. */
const FUNCTION_BYTES = 8;

/** Reads an unsigned LEB128 integer. Returns its value and end offset. */
function leb128(bytes: Uint8Array, start: number): { value: number; end: number } {
  let value = 0;
  let at = start;
  for (let shift = 0; ; shift += 7) {
    const byte = bytes[at] ?? 0;
    at += 1;
    value += (byte & 0x7f) * 2 ** shift;
    if (byte < 0x80) return { value, end: at };
  }
}

interface Section {
  readonly id: number;
  readonly body: Uint8Array;
}

export function sectionsOf(bytes: Uint8Array): Section[] {
  const sections: Section[] = [];
  for (let at = PREAMBLE_BYTES; at < bytes.length; ) {
    const size = leb128(bytes, at + 1);
    sections.push({ id: bytes[at] ?? 0, body: bytes.subarray(size.end, size.end + size.value) });
    at = size.end + size.value;
  }
  return sections;
}

/** Strings and references to functions are the only objects that code cannot change. */
function isConstant(data: Buffer): boolean {
  if (data.length < OBJECT.HEADER_BYTES) return false;
  const [id, size] = [data.readUInt32LE(OBJECT.CLASS_AT), data.readUInt32LE(OBJECT.SIZE_AT)];
  if (id === STRING_CLASS) return true;
  if (id < FIRST_OWN_CLASS || size !== FUNCTION_BYTES) return false;
  const fields = data.subarray(OBJECT.HEADER_BYTES);
  return fields.some((byte) => byte !== 0) && fields.subarray(4).every((byte) => byte === 0);
}

/** The compiler emits a segment for each object: 0 | i32.const offset end | length | bytes. */
function dataProblems(body: Uint8Array): string[] {
  const problems: string[] = [];
  for (let at = leb128(body, 0).end; at < body.length; ) {
    const offset = leb128(body, at + 2);
    const length = leb128(body, offset.end + 1);
    at = length.end + length.value;
    // The optimizer trims the zeros at the end.
    const data = Buffer.concat([body.subarray(length.end, at), Buffer.alloc(FUNCTION_BYTES)]);
    if (offset.value < STATIC_AT || offset.value + length.value > STATIC_END)
      problems.push(`static data at ${offset.value}, outside its region`);
    else if (!isConstant(data))
      problems.push(
        `mutable static data at ${offset.value}: no arrays or memory.data in assembly/`,
      );
  }
  return problems;
}

export function wasmProblems(name: string, bytes: Uint8Array<ArrayBuffer>): Finding[] {
  const module = new WebAssembly.Module(bytes);
  const imports = WebAssembly.Module.imports(module)
    .filter((entry) => entry.module !== 'env' || !IMPORTS.includes(entry.name))
    .map((entry) => `${name}: imports ${entry.module}.${entry.name}: the core has no clock or I/O`);
  const sections = sectionsOf(bytes)
    .flatMap(({ id, body }) => {
      // The allocator of the stub runtime needs one too.
      if (id === START_SECTION) return ['a start function: nothing may run when a thread attaches'];
      return id === DATA_SECTION ? dataProblems(body) : [];
    })
    .map((problem) => `${name}: contains ${problem}`);
  const exports = WebAssembly.Module.exports(module)
    .filter((entry) => /^__(new|alloc|pin|collect)/.test(entry.name))
    .map((entry) => `${name}: exports ${entry.name}: no heap in the core, only offsets`);
  return [...imports, ...sections, ...exports];
}
