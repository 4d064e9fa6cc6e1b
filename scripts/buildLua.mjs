/**
 * Makes `build/lua.wasm` from the interpreter of the package wasmoon-lua5.1: fixes two known
 * faults, meters every loop, and inlines small functions, which V8 in Node 20 does not do itself.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import binaryen from 'assemblyscript/binaryen';

const [source, target] = process.argv.slice(2);

/** In Binaryen's expressions: the largest function that is inlined, and one without calls. */
const MAX_SIZE = { any: 60, leaf: 200 };
const ITERATIONS_PER_CHARGE = 8000;

function replaceOnce(text, pattern, replacement) {
  if (text.match(new RegExp(pattern, 'g'))?.length !== 1)
    throw new Error(`${source} is not the expected build of Lua: it needs one match of ${pattern}`);
  return text.replace(pattern, replacement);
}

/**
 * Lua 5.1 can reserve too little stack for a call (CVE-2014-5461), so that one script could
 * overwrite the scripts of other users. Like Lua 5.2.3, this makes `luaD_precall` add the
 * function's `numparams` to its `maxstacksize`.
 */
function reserveParameters(text) {
  const maxStackSize = /\n( +)\(i32\.load8_u offset=75\s+\(local\.tee \$11\n[\s\S]*?\n\1\)/;
  const sum = (load) => `(i32.add ${load} (i32.load8_u offset=73 (local.get $11)))`;
  return replaceOnce(text, maxStackSize, sum);
}

/**
 * Lua 5.1 interns every string, and hashes only a sample of the bytes of one with 32 or more. So
 * similar strings share a chain, and making n of them takes n² comparisons. This seeds that hash
 * with all the bytes, 16 at a time, so that a long string still costs little more than its copy.
 */
function hashWholeStrings(text) {
  const mix = (offset) => `(local.set $hash (i64.rotl (i64.mul (i64.const 0x9e3779b97f4a7c15)
    (i64.xor (local.get $hash) (i64.load offset=${offset} align=1 (local.get $at))))
    (i64.const 31)))`;
  const seedOf = `(func $seedOf (param $at i32) (param $length i32) (result i32)
    (local $hash i64) (local $last i32)
    (local.set $last (i32.sub (i32.add (local.get $at) (local.get $length)) (i32.const 16)))
    (loop $blocks
      ${mix(0)} ${mix(8)}
      (br_if $blocks
        (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 16))) (local.get $last))))
    (local.set $at (local.get $last))
    ${mix(0)} ${mix(8)}
    (i32.wrap_i64 (i64.xor (local.get $hash) (i64.shr_u (local.get $hash) (i64.const 32)))))`;
  // In `luaS_newlstr`, the seed is the length, and the step of the samples follows.
  const byLength = /\(local\.set \$4\s+\(local\.get \$2\)\s+\)/.source;
  const step = /i32\.shr_u\s+\(local\.get \$2\)\s+\(i32\.const 5\)/.source;
  const seed = new RegExp(`${byLength}(?=[^;]{0,120}${step})`);
  const whole = `(if (i32.ge_u (local.get $2) (i32.const 32))
    (then (local.set $4 (call $seedOf (local.get $1) (local.get $2)))))`;
  const seeded = replaceOnce(text, seed, (short) => short + whole);
  return replaceOnce(seeded, /\)\s*$/, (end) => seedOf + end);
}

/** Each user has an instance, and the size of its memory bounds what it may have used. */
function halveMemory(text) {
  return replaceOnce(text, /\(memory \$0 256 /, () => '(memory $0 128 ');
}

/**
 * Every loop counts its iterations, and reports them now and then to the host, which may throw.
 * Lua's own count hook does not run inside a C function, so it cannot stop a pattern match.
 */
function meterLoops(text) {
  const full = `(i32.const ${ITERATIONS_PER_CHARGE})`;
  const declarations = `(import "env" "chargeIterations" (func $charge (param i32)))
    (global $left (mut i32) ${full})`;
  const check = `(global.set $left (i32.sub (global.get $left) (i32.const 1)))
    (if (i32.eqz (global.get $left)) (then (global.set $left ${full}) (call $charge ${full})))`;
  const metered = text.replace(/^ +\(loop\b.*/gm, (loop) => `${loop} ${check}`);
  return replaceOnce(metered, /\(global \$global\$0 /, (first) => declarations + first);
}

const text = binaryen.readBinary(readFileSync(source)).emitText();
const lua = binaryen.parseText(meterLoops(halveMemory(hashWholeStrings(reserveParameters(text)))));
lua.setFeatures(binaryen.Features.MutableGlobals | binaryen.Features.SignExt);
binaryen.setOptimizeLevel(3);
binaryen.setShrinkLevel(0);
binaryen.setAlwaysInlineMaxSize(MAX_SIZE.any);
binaryen.setFlexibleInlineMaxSize(MAX_SIZE.leaf);
binaryen.setAllowInliningFunctionsWithLoops(true);
lua.runPasses(['inlining', 'remove-unused-brs', 'coalesce-locals', 'vacuum']);
if (!lua.validate()) throw new Error(`the changes to ${source} are invalid`);
writeFileSync(target, lua.emitBinary());
