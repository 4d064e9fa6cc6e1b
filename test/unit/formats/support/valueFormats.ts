/** Stored keys and values, and the tokens and cursors that clients keep. */

import {
  decodeCursor,
  encodeCursor,
  type KeyCursor,
} from '../../../../src/admin/diagnostics/clusterScanCursor.js';
import { databaseOf, nameOf, storedKey } from '../../../../src/base/databases.js';
import {
  contextOf,
  decodeContext,
  decodeRegister,
  encodeContext,
  encodeRegister,
  newSibling,
} from '../../../../src/pipeline/siblings/register.js';
import { SessionToken, type Watermark } from '../../../../src/protocol/sessionToken.js';
import { ENCODING_DELETED } from '../../../../src/protocol/siblings.js';
import {
  decodeTaggedEntry,
  encodeTaggedEntry,
  type TaggedEntry,
} from '../../../../src/protocol/taggedEntry.js';
import {
  type TypedValue,
  toStoredValue,
  toTypedValue,
} from '../../../../src/protocol/typedValue.js';
import { decodeValue, encodeValue } from '../../../../src/protocol/value.js';
import * as wire from '../../../../src/protocol/wire.js';
import { pack } from '../../../support/collections.js';
import type { Element } from '../../../support/elements.js';
import { decodeElements } from '../../../support/packedElements.js';
import { streamOf } from '../../../support/streamValues.js';
import { START_MS } from '../../persistence/support/files.js';
import { BOOT_A, BOOT_B, bytesOf, KEY } from './fixtures.js';
import { type Format, type Sample, sample, samples } from './golden.js';

function collectionSample(type: number, elements: readonly Partial<Element>[]): Sample {
  return {
    write: () => pack(type, elements as readonly Element[]),
    read: (bytes) => decodeElements(type, bytes),
    meaning: elements,
  };
}

function typedSample(encoding: number, value: TypedValue): Sample {
  return sample(
    (typed: TypedValue) => toStoredValue(typed).value,
    (bytes) => toTypedValue({ value: bytes, encoding }),
    value,
  );
}

function writeToken(watermarks: readonly Watermark[]): Uint8Array {
  const token = new SessionToken();
  for (const watermark of watermarks) token.record(watermark);
  return token.encode();
}

const [a, b] = [bytesOf('a'), bytesOf('b')];
const REGISTER = [
  newSibling({ run: 1n, counter: 5n }, [{ run: 3n, counter: 2n }], wire.ENCODING_UTF8, a),
  newSibling({ run: 2n, counter: 9n }, [], ENCODING_DELETED, bytesOf('')),
];

const taggedSample = (staleMs: number) =>
  sample(
    (entry: TaggedEntry) => encodeTaggedEntry(entry.tags, entry.value, entry.encoding, staleMs),
    decodeTaggedEntry,
    { tags: new Map([['user:1', '0123456789abcdef']]), staleMs, value: a, encoding: 1 },
  );

export const VALUE_FORMATS: readonly Format[] = [
  {
    name: 'stored-types',
    kinds: Object.keys(wire).filter((name) => /^TYPE_(?!MASK|ANY)/.test(name)),
    samples: {
      TYPE_HASH: collectionSample(wire.TYPE_HASH, [{ member: a, value: b }]),
      TYPE_LIST: collectionSample(wire.TYPE_LIST, [
        { member: b },
        { member: Buffer.alloc(128, 'a') },
      ]),
      TYPE_SET: collectionSample(wire.TYPE_SET, [{ member: a }, { member: b }]),
      TYPE_SORTED_SET: collectionSample(wire.TYPE_SORTED_SET, [
        { member: b, score: -1.5 },
        { member: a, score: 2 },
      ]),
      TYPE_STREAM: collectionSample(
        wire.TYPE_STREAM,
        streamOf([Buffer.from('a')]).map(({ member, value = b }) => ({
          member: Uint8Array.from(member),
          value: Uint8Array.from(value),
        })),
      ),
      TYPE_EXPIRING_HASH: collectionSample(wire.TYPE_EXPIRING_HASH, [
        { member: b, score: START_MS, value: a },
        { member: a, score: Number.POSITIVE_INFINITY, value: b },
      ]),
      TYPE_SIBLINGS: {
        write: () => encodeRegister(KEY, REGISTER),
        read: decodeRegister,
        meaning: REGISTER,
      },
      TYPE_TAGGED: taggedSample(0),
    },
  },
  { name: 'stale-period', samples: { TYPE_TAGGED: taggedSample(30_000) } },
  {
    name: 'stored-values',
    samples: {
      protobuf: typedSample(wire.ENCODING_PROTOBUF, {
        encoding: 'protobuf',
        typeName: 'shop.User',
        data: a,
      }),
      custom: typedSample(wire.ENCODING_CUSTOM, { encoding: 'custom', typeName: 'cbor', data: a }),
      // A new version of msgpackr must not change these.
      ...samples<unknown>(
        (value) => Buffer.from(encodeValue(value)),
        (bytes) => decodeValue(bytes, 0, bytes.length, wire.ENCODING_MSGPACK),
        {
          'msgpack: plain': {
            text: 'é',
            numbers: [1, -200, 1.5],
            flag: true,
            none: null,
            bytes: a,
          },
          'msgpack: date': new Date(START_MS + 1),
          'msgpack: undefined': [undefined],
          'msgpack: big integers': [5n, 2n ** 70n],
          'msgpack: set': new Set([1]),
          'msgpack: map': new Map([[1, 2]]),
          'msgpack: typed array': Int16Array.of(1, -2),
          'msgpack: regular expression': /a/g,
          'msgpack: escaped string': ['\ud800'],
          'msgpack: escaped key': { '\ud800': 1 },
        },
      ),
      'a key in database 3': {
        write: () => storedKey(3, KEY),
        read: (bytes) => [databaseOf(bytes), nameOf(bytes)],
        meaning: [3, KEY],
      },
    },
  },
  {
    name: 'client-tokens',
    samples: {
      'session token': sample(writeToken, (bytes) => SessionToken.decode(bytes).watermarks, [
        { id: 'a', run: BOOT_A, round: 7, timeMs: START_MS },
        { id: 'b', run: BOOT_B, round: 2 ** 33, timeMs: START_MS + 1 },
      ]),
      'context of siblings': {
        write: () => encodeContext(KEY, contextOf(REGISTER)),
        read: (bytes) => decodeContext(KEY, bytes),
        meaning: [
          { run: 1n, counter: 5n },
          { run: 2n, counter: 9n },
          { run: 3n, counter: 2n },
        ],
      },
      'cursor of a key search': sample(
        (cursor: KeyCursor) => bytesOf(encodeCursor(cursor)),
        (bytes) => decodeCursor(Buffer.from(bytes).toString()),
        { version: 7, skipped: ['c'], node: 'a', run: BOOT_A, position: '99' },
      ),
    },
  },
];
