/**
 * Names the method with which an adapter makes its client's `close` wait. The symbol is registered,
 * because a bundler may give the adapter and the client separate copies of this module.
 */
export const DELAY_CLOSE: unique symbol = Symbol.for('orlop.delayClose');
