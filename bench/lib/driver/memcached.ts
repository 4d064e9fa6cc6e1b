import { VALUE_BYTES } from '../workload.js';
import type { Protocol } from './protocol.js';
import { textProtocol } from './text.js';

/** The meta commands of memcached 1.6 and later, the more compact of its two text protocols. */
export function memcachedFor(valueBytes: number): Protocol {
  return textProtocol({
    valueBytes,
    get: ['mg ', ' v\r\n'],
    set: ['ms ', ` ${valueBytes}\r\n`],
    hit: `VA ${valueBytes}\r\n`,
    stored: 'HD\r\n',
  });
}

/** The protocol for values of the default size. */
export const memcached = memcachedFor(VALUE_BYTES);
