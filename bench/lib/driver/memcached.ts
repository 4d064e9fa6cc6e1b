import { VALUE_BYTES } from '../workload.js';
import { textProtocol } from './text.js';

/** The meta commands of memcached 1.6 and later, the more compact of its two text protocols. */
export const memcached = textProtocol({
  get: ['mg ', ' v\r\n'],
  set: ['ms ', ` ${VALUE_BYTES}\r\n`],
  hit: `VA ${VALUE_BYTES}\r\n`,
  stored: 'HD\r\n',
});
