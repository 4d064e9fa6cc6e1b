import { bySet } from './sets.js';

/** The major version of Node on which short tests optimize their code later than usual. */
const VERSION = bySet({ quick: '20', nightly: '' });

/**
 * Flags for Node. Most code is hot only during one short test, which would spend a quarter of its
 * CPU time on optimizing it. With these, V8 lets a function run over ten times as long before that.
 */
export const OPTIMIZE_LATER = process.versions.node.startsWith(`${VERSION}.`)
  ? ['--interrupt-budget=1000000', '--wasm-tiering-budget=20000000']
  : [];
