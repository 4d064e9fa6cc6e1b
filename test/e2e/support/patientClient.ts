import { connect as connectByDefault } from '../../../src/client/index.js';

/** Connects with a timeout far beyond any stall of a busy machine, unless `options` have one. */
export const connect: typeof connectByDefault = (urls, options) =>
  connectByDefault(urls, { timeoutMs: 60_000, ...options });
