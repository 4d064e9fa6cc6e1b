/**
 * A transform of the AssemblyScript compiler that inlines more than its own settings do. V8 in
 * Node 20 inlines no WebAssembly, and keeps no register across a call, so the core's many small
 * functions would spend much of their time on calls.
 *
 * The transform also does all other optimization, so `asconfig.json` turns the compiler's off.
 *
 * Compare `npm run bench -- commands` before and after a change to this file.
 */
import { Transform } from 'assemblyscript/transform';

/** In Binaryen's expressions: the largest function, one without calls, and one with one caller. */
const MAX_SIZE = { any: 100, leaf: 250, singleCaller: 2000 };
/** These seldom run. Inlined, they would make their callers too large to be inlined in turn. */
const COLD = [
  'fail*',
  'refuse*',
  '*Error',
  'interrupt',
  'makeRoom',
  'command',
  'ask',
  'record',
  'parseLongString',
  'readAnyLength',
  'differenceOfWords',
  'hasLongKey',
  'resolveTentative',
  'grow',
  'isMember',
  'isInScope',
  'searchRow',
  'loadRow',
  'hasRestOfName',
  'findCountedKeys',
  'withPrefix',
  'writeLongNumber',
  'fetchValue',
  '*Multi',
  '*Foreign',
  'askTree',
  'buildStored',
  '*Chunks',
  'copyMember',
  'copyToScratch',
  'referenceTo',
  'movePartOfList',
  'takeFreeingStep',
  'retireTree',
  'withHalves',
  'growRoot',
  'linkReplaced',
  'openNodeSegment',
  'markFreeNodes',
  'readRankOfTree',
];

const words = (text) => text.trim().split(/\s+/);

/** Folds the constants and shrinks each function, so that `MAX_SIZE` applies to its real size. */
const BEFORE_INLINING = words(`
  simplify-globals remove-unused-module-elements duplicate-function-elimination memory-packing dce
  remove-unused-names remove-unused-brs precompute-propagate optimize-instructions simplify-locals
  vacuum merge-blocks remove-unused-brs remove-unused-names coalesce-locals vacuum
`);
/** Nearly the passes that Binaryen's -O3 runs on each function. */
const AFTER_INLINING = words(`
  ssa-nomerge dce remove-unused-names remove-unused-brs remove-unused-names precompute-propagate
  optimize-instructions pick-load-signs code-pushing simplify-locals-nostructure vacuum
  reorder-locals remove-unused-brs coalesce-locals local-cse simplify-locals vacuum reorder-locals
  coalesce-locals reorder-locals vacuum code-folding merge-blocks remove-unused-brs
  remove-unused-names merge-blocks precompute optimize-instructions rse vacuum
`);
/**
 * Binaryen's -O3 uses `inlining-optimizing`, which optimizes a function again after each level of
 * inlining. Two rounds of plain `inlining` take less time, and the code is as fast.
 */
const PASSES = [
  ...BEFORE_INLINING,
  'dae',
  'generate-global-effects',
  'inlining',
  ...AFTER_INLINING,
  'dae',
  'inlining',
  ...AFTER_INLINING,
  'remove-unused-module-elements',
  // Putting the most used first makes commands about 1 % faster.
  'reorder-globals',
  'reorder-functions',
];

/** Throws if a pattern matches nothing, because a renamed function would be inlined unnoticed. */
function markColdFunctions(binaryen, module) {
  const nameAt = (_, index) => binaryen.Function.getName(module.getFunctionByIndex(index));
  const names = Array.from({ length: module.getNumFunctions() }, nameAt);
  const patterns = COLD.map((name) => `assembly/*/${name}`);
  const unmatched = patterns.filter((pattern) => {
    const expression = new RegExp(`^${pattern.replaceAll('*', '.*')}$`);
    return !names.some((name) => expression.test(name));
  });
  if (unmatched.length > 0)
    throw new Error(`no function matches ${unmatched.join(', ')}: update COLD in inlineCore.mjs`);
  for (const pattern of patterns) {
    binaryen.setPassArgument('no-inline', pattern);
    module.runPasses(['no-inline']);
  }
}

export default class extends Transform {
  afterCompile(module) {
    const { binaryen } = this;
    markColdFunctions(binaryen, module);
    binaryen.setOptimizeLevel(3);
    binaryen.setShrinkLevel(0);
    binaryen.setAlwaysInlineMaxSize(MAX_SIZE.any);
    binaryen.setFlexibleInlineMaxSize(MAX_SIZE.leaf);
    binaryen.setOneCallerInlineMaxSize(MAX_SIZE.singleCaller);
    binaryen.setAllowInliningFunctionsWithLoops(true);
    module.runPasses(PASSES);
  }
}
