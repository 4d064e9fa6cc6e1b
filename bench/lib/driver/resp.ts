import { KEY_BYTES, VALUE_BYTES } from '../workload.js';
import type { Protocol } from './protocol.js';
import { textProtocol } from './text.js';

/** RESP2, the protocol of Redis and Valkey. */
export function respFor(valueBytes: number): Protocol {
  return textProtocol({
    valueBytes,
    get: [`*2\r\n$3\r\nGET\r\n$${KEY_BYTES}\r\n`, '\r\n'],
    set: [`*3\r\n$3\r\nSET\r\n$${KEY_BYTES}\r\n`, `\r\n$${valueBytes}\r\n`],
    hit: `$${valueBytes}\r\n`,
    stored: '+OK\r\n',
  });
}

/** The protocol for values of the default size. */
export const resp = respFor(VALUE_BYTES);
