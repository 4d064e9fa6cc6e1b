import { KEY_BYTES, VALUE_BYTES } from '../workload.js';
import { textProtocol } from './text.js';

/** RESP2, the protocol of Redis and Valkey. */
export const resp = textProtocol({
  get: [`*2\r\n$3\r\nGET\r\n$${KEY_BYTES}\r\n`, '\r\n'],
  set: [`*3\r\n$3\r\nSET\r\n$${KEY_BYTES}\r\n`, `\r\n$${VALUE_BYTES}\r\n`],
  hit: `$${VALUE_BYTES}\r\n`,
  stored: '+OK\r\n',
});
