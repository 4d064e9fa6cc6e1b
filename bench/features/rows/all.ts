import type { Feature } from '../feature.js';
import { ADAPTER_ROWS } from './adapters.js';
import { CACHING_ROWS } from './caching.js';
import { COLLECTION_ROWS } from './collections.js';
import { EMBEDDED_ROWS } from './embedded.js';
import { KEY_ROWS } from './keys.js';
import { MESSAGE_ROWS } from './messages.js';
import { STRONG_ROWS } from './strong.js';

/** The rows, in the order in which they run. */
export const FEATURES: readonly Feature[] = [
  ...KEY_ROWS,
  ...CACHING_ROWS,
  ...COLLECTION_ROWS,
  ...MESSAGE_ROWS,
  ...STRONG_ROWS,
  ...EMBEDDED_ROWS,
  ...ADAPTER_ROWS,
];
