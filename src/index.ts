/** The main entry point: the client and the embedded cache. The server is in `orlop/server`. */
export { InputError } from './base/errors.js';
export { VERSION } from './base/version.js';
export * from './client/index.js';
export * from './embedded/index.js';
