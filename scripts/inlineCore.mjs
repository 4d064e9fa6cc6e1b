/**
 * A transform of the AssemblyScript compiler that inlines more than its own settings do. V8 in
 * Node 20 inlines no WebAssembly, and keeps no register across a call, so the core's many small
 * functions would spend much of their time on calls.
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
];

export default class extends Transform {
  afterCompile(module) {
    const { binaryen } = this;
    for (const name of COLD) {
      binaryen.setPassArgument('no-inline', `assembly/*/${name}`);
      module.runPasses(['no-inline']);
    }
    binaryen.setOptimizeLevel(3);
    binaryen.setShrinkLevel(0);
    binaryen.setAlwaysInlineMaxSize(MAX_SIZE.any);
    binaryen.setFlexibleInlineMaxSize(MAX_SIZE.leaf);
    binaryen.setOneCallerInlineMaxSize(MAX_SIZE.singleCaller);
    binaryen.setAllowInliningFunctionsWithLoops(true);
    module.optimize();
  }
}
