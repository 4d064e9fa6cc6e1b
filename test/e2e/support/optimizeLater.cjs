// Preloaded into the nodes of plain CI on Node 20. They live for seconds, and would spend a
// fifth of their CPU time on optimizing code that they then hardly run. With this, V8 optimizes a
// function only after it has run 15 times as long as usual.
//
// The flag is set together with the node's own: see `src/cli/v8Flags.ts` for why not earlier.
const v8 = require('node:v8');

const { setFlagsFromString } = v8;
v8.setFlagsFromString = (flags) => {
  setFlagsFromString(flags);
  setFlagsFromString('--interrupt-budget=1000000');
};
