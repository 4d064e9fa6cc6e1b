/**
 * The common shape of the Redis and memcached protocols, as far as the load uses them: requests are
 * fixed strings around a key and value, a hit is a header and the value, and responses are in
 * order.
 */
import { KEY_BYTES, writeKey, writeValue } from '../workload.js';
import type { Connection } from './connection.js';
import type { Encoder } from './pool.js';
import { expectHead, type Protocol, throwUnexpected } from './protocol.js';

/** The fixed strings of a protocol. Responses are distinguished by their first byte. */
export interface Syntax {
  readonly valueBytes: number;
  /** Before and after the key of a GET. */
  readonly get: readonly [head: string, tail: string];
  /** Before the key of a SET, and between key and value. */
  readonly set: readonly [head: string, middle: string];
  /** Before the value of a hit. */
  readonly hit: string;
  /** The complete response to a SET. */
  readonly stored: string;
}

const END = Buffer.from('\r\n');

function encoderOf({ get, set, valueBytes }: Syntax): Encoder {
  const [getHead, getTail] = get.map((word) => Buffer.from(word)) as [Buffer, Buffer];
  const [setHead, setMiddle] = set.map((word) => Buffer.from(word)) as [Buffer, Buffer];
  const keyEnd = setHead.length + KEY_BYTES;
  const valueAt = keyEnd + setMiddle.length;
  return {
    getBytes: getHead.length + KEY_BYTES + getTail.length,
    setBytes: valueAt + valueBytes + END.length,
    writeGet(bytes, at, key) {
      bytes.set(getHead, at);
      writeKey(bytes, at + getHead.length, key);
      bytes.set(getTail, at + getHead.length + KEY_BYTES);
    },
    writeSet(bytes, at, key) {
      bytes.set(setHead, at);
      writeKey(bytes, at + setHead.length, key);
      bytes.set(setMiddle, at + keyEnd);
      writeValue(bytes, at + valueAt, key, valueBytes);
      bytes.set(END, at + valueAt + valueBytes);
    },
  };
}

function parserOf(syntax: Syntax): Protocol['parse'] {
  const hit = Buffer.from(syntax.hit);
  const stored = Buffer.from(syntax.stored);
  const hitBytes = hit.length + syntax.valueBytes + END.length;
  const [hitLetter] = hit;
  const [storedLetter] = stored;
  return (connection: Connection, bytes: Uint8Array, from: number, to: number): number => {
    let at = from;
    while (at < to) {
      if (bytes[at] === hitLetter) {
        expectHead(bytes, at, to, hit);
        if (to - at < hitBytes) break;
        // The nth response belongs to the nth key of the batch.
        connection.countHit(bytes, at + hit.length, connection.nextKey(), syntax.valueBytes);
        at += hitBytes;
      } else if (bytes[at] === storedLetter) {
        expectHead(bytes, at, to, stored);
        if (to - at < stored.length) break;
        connection.countStored();
        at += stored.length;
      } else throwUnexpected(bytes, at, to);
    }
    return at;
  };
}

/** Builds a protocol from its fixed strings. */
export function textProtocol(syntax: Syntax): Protocol {
  return { encoder: encoderOf(syntax), open: () => Promise.resolve(), parse: parserOf(syntax) };
}
