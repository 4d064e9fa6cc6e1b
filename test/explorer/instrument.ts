/**
 * Instruments the compiled core so that every memory access is a scheduling point.
 *
 * Wasm cannot be preempted, so the module's WAT is rewritten: each load, store, atomic operation,
 * copy and fill becomes a call of a helper that first calls the imported `point(address, bytes,
 * writes)` and then performs the access. Binaryen's Asyncify pass lets that import unwind the
 * stack, so one JavaScript thread can run several instances on one memory and switch between them
 * at any access. All other instructions are the unmodified output of `asc`.
 *
 * Copies are not atomic on real hardware, so they are split: into 8-byte words up to
 * COPY_WORDS_BYTES, and into chunks of COPY_PIECE_BYTES above that.
 *
 * All mutable globals are exported, so that an instance can be restored from a snapshot.
 */
import { setFlagsFromString } from 'node:v8';
import binaryen from 'assemblyscript/binaryen';

/** Access kinds. A read-modify-write counts as a write. */
const READS = 0;
const WRITES = 1;

const COPY_WORDS_BYTES = 128;
const COPY_PIECE_BYTES = 64;

/** The features enabled in `asconfig.json`, plus those that every engine supports. */
const FEATURES =
  binaryen.Features.Atomics |
  binaryen.Features.BulkMemory |
  binaryen.Features.BulkMemoryOpt |
  binaryen.Features.MutableGlobals |
  binaryen.Features.NontrappingFPToInt |
  binaryen.Features.SignExt |
  binaryen.Features.SIMD128;

const TYPE_BYTES: Readonly<Record<string, number>> = { i32: 4, i64: 8, f32: 4, f64: 8, v128: 16 };

/** Matches a memory instruction in WAT, such as ` i64.atomic.store offset=8`. */
const ACCESS = /^\s*((i32|i64|f32|f64|v128)\.((?:atomic\.)?(load|store|rmw)\S*))((?: \w+=\d+)*)$/;
const COPY = /^\s*memory\.(copy|fill)$/;
const WAIT = /^\s*memory\.atomic\.wait32$/;
/** Matches any other memory access, so that none goes uninstrumented. A notify is not one. */
const UNKNOWN = /^\s*(memory\.(?!atomic\.notify)|data\.|\w+\.(\w+\.)*(load|store|rmw|wait))/;
/** JavaScript cannot read a vector. The core has such globals only within a stream command. */
const GLOBAL = /^\s*\(global \$(\S+) \(mut (?!v128)/;
const MEMORY = /^\s*\(import "env" "memory"/;

/** The access width: the bit count in the instruction's name, or else the size of its type. */
function accessBytes(type: string, operation: string): number {
  const narrow = /(?:load|store|rmw)(\d+)/.exec(operation)?.[1];
  return narrow === undefined ? (TYPE_BYTES[type] ?? 0) : Number(narrow) / 8;
}

/** WAT of the helper that performs one kind of access after a scheduling point. */
function helperFor(name: string, type: string, operation: string, accessKind: string): string {
  const swaps = operation.includes('cmpxchg');
  const values = accessKind === 'load' ? 0 : swaps ? 2 : 1;
  const params = ['$a', '$b'].slice(0, values).map((value) => `(param ${value} ${type})`);
  const kind = accessKind === 'load' ? READS : WRITES;
  const result = accessKind === 'store' ? '' : `(result ${type})`;
  const operands = ['(local.get $a)', '(local.get $b)'].slice(0, values).join(' ');
  return `(func $explorer.${name} (param $p i32) ${params.join(' ')} (param $o i32) ${result}
    (local.set $p (i32.add (local.get $p) (local.get $o)))
    (call $explorer.point (local.get $p)
      (i32.const ${accessBytes(type, operation)}) (i32.const ${kind}))
    (${name} (local.get $p) ${operands}))`;
}

/** Replaces `memory.copy`. An overlapping copy that must run backwards is not split. */
const COPY_HELPER = `(func $explorer.copy (param $to i32) (param $from i32) (param $n i32)
  (local $piece i32) (local $word i64)
  (if (i32.lt_u (i32.sub (local.get $to) (local.get $from)) (local.get $n)) (then
    (call $explorer.point (local.get $from) (local.get $n) (i32.const ${READS}))
    (call $explorer.point (local.get $to) (local.get $n) (i32.const ${WRITES}))
    (memory.copy (local.get $to) (local.get $from) (local.get $n))
    (return)))
  (local.set $piece (select (i32.const 8) (i32.const ${COPY_PIECE_BYTES})
    (i32.le_u (local.get $n) (i32.const ${COPY_WORDS_BYTES}))))
  (loop $next
    (if (i32.eqz (local.get $n)) (then (return)))
    (if (i32.lt_u (local.get $n) (local.get $piece)) (then
      (local.set $piece (local.get $n))))
    (call $explorer.point (local.get $from) (local.get $piece) (i32.const ${READS}))
    (if (i32.eq (local.get $piece) (i32.const 8))
      (then
        (local.set $word (i64.load align=1 (local.get $from)))
        (call $explorer.point (local.get $to) (local.get $piece) (i32.const ${WRITES}))
        (i64.store align=1 (local.get $to) (local.get $word)))
      (else
        (call $explorer.point (local.get $to) (local.get $piece) (i32.const ${WRITES}))
        (memory.copy (local.get $to) (local.get $from) (local.get $piece))))
    (local.set $to (i32.add (local.get $to) (local.get $piece)))
    (local.set $from (i32.add (local.get $from) (local.get $piece)))
    (local.set $n (i32.sub (local.get $n) (local.get $piece)))
    (br $next)))`;

const FILL_HELPER = `(func $explorer.fill (param $to i32) (param $byte i32) (param $n i32)
  (call $explorer.point (local.get $to) (local.get $n) (i32.const ${WRITES}))
  (memory.fill (local.get $to) (local.get $byte) (local.get $n)))`;

/** All waits of the core have a timeout, so a wait is a read: 1 is "not equal", 2 "timed out". */
const WAIT_HELPER = `(func $explorer.wait (param $p i32) (param $value i32) (param i64) (result i32)
  (call $explorer.point (local.get $p) (i32.const 4) (i32.const ${READS}))
  (select (i32.const 2) (i32.const 1)
    (i32.eq (i32.atomic.load (local.get $p)) (local.get $value))))`;

const IMPORT = '(import "env" "point" (func $explorer.point (param i32 i32 i32)))';

/** Rewrites one line of WAT and adds the helper it needs to `helpers`. */
function rewriteLine(line: string, helpers: Map<string, string>): string[] {
  const access = ACCESS.exec(line);
  if (access !== null) {
    const [, name = '', type = '', operation = '', accessKind = '', rest = ''] = access;
    helpers.set(name, helperFor(name, type, operation, accessKind));
    return [`i32.const ${/offset=(\d+)/.exec(rest)?.[1] ?? 0}`, `call $explorer.${name}`];
  }
  const block = COPY.exec(line)?.[1];
  if (block !== undefined) {
    helpers.set(block, block === 'copy' ? COPY_HELPER : FILL_HELPER);
    return [`call $explorer.${block}`];
  }
  if (WAIT.test(line)) {
    helpers.set('wait', WAIT_HELPER);
    return ['call $explorer.wait'];
  }
  if (UNKNOWN.test(line)) {
    throw new Error(`cannot instrument the instruction "${line.trim()}"`);
  }
  return [line];
}

/** Adds scheduling points to a module's WAT. */
function rewrite(text: string): string {
  const helpers = new Map<string, string>();
  const lines = text.trimEnd().split('\n');
  if (lines.at(-1) !== ')')
    throw new Error("the core's WAT does not end with a closing parenthesis");
  const body = lines.slice(0, -1).flatMap((line) => rewriteLine(line, helpers));
  const globals = body.flatMap((line) => GLOBAL.exec(line)?.[1] ?? []);
  const exported = globals.map((name) => `(export "${name}" (global $${name}))`);
  const memory = body.findIndex((line) => MEMORY.test(line));
  body.splice(memory + 1, 0, IMPORT);
  return [...body, ...exported, ...helpers.values(), ')'].join('\n');
}

/** Compiles the core's WAT into an instrumented module. Optimizing pays only for many schedules. */
export function instrument(text: string, optimizeLevel: number): WebAssembly.Module {
  // V8 would spend longer on optimizing the huge functions than they run. This applies to all
  // modules that the process compiles from now on.
  if (optimizeLevel === 0) setFlagsFromString('--no-wasm-dynamic-tiering --no-wasm-tier-up');
  const module = binaryen.parseText(rewrite(text));
  try {
    module.setFeatures(FEATURES);
    binaryen.setPassArgument('asyncify-imports', 'env.point');
    binaryen.setOptimizeLevel(optimizeLevel);
    module.runPasses(['asyncify']);
    if (optimizeLevel > 0) module.optimize();
    if (module.validate() !== 1) throw new Error('the instrumented core is not a valid module');
    return new WebAssembly.Module(Uint8Array.from(module.emitBinary()));
  } finally {
    module.dispose();
  }
}
