/** The commands that the microbenchmark measures, and their expected outcomes. */

import type { Request } from '../../../src/protocol/request.js';
import {
  FLAG_DELTA,
  FLAG_LIMIT,
  FLAG_TTL,
  FLAG_VERSION,
  FLAG_WITH_META,
  OP_DELETE,
  OP_GET,
  OP_INCR,
  OP_MERGE,
  OP_PING,
  OP_SCAN,
  OP_SET,
  OP_TOUCH,
} from '../../../src/protocol/wire.js';
import type { Command } from '../../../src/store/stats.js';
import { keyText, VALUE_BYTES, writeValue } from '../../lib/workload.js';

const TTL_MS = 3_600_000;
/** Keys per SCAN page. */
const PAGE_KEYS = 64;

/** One measured command. */
export interface Case {
  readonly name: string;
  /** The counter that each request must increment; the list repeats across the frame. */
  readonly counted: readonly (readonly [Command, 'ok' | 'miss'])[];
  /** Builds the nth request of a frame. */
  request(key: number, n: number): Omit<Request, 'id'>;
}

const expectOutcome = (command: Command, outcome: 'ok' | 'miss' = 'ok'): Case['counted'] => [
  [command, outcome],
];

/** All cases for a store with `keys` keys. */
export function casesOf(keys: number): Case[] {
  const value = new Uint8Array(VALUE_BYTES);
  const storedValue = (key: number): Uint8Array => {
    writeValue(value, 0, key);
    return value;
  };
  const set = (key: number): Omit<Request, 'id'> => ({
    opcode: OP_SET,
    flags: FLAG_TTL,
    ttlMs: TTL_MS,
    key: keyText(key),
    value: storedValue(key),
  });
  const get = { opcode: OP_GET };
  const incr = { opcode: OP_INCR, flags: FLAG_DELTA, delta: 3n };
  return [
    { name: 'PING', counted: expectOutcome('ping'), request: () => ({ opcode: OP_PING }) },
    {
      name: 'GET hit',
      counted: expectOutcome('get'),
      request: (key) => ({ ...get, key: keyText(key) }),
    },
    {
      name: 'GET hit with meta',
      counted: expectOutcome('get'),
      request: (key) => ({ ...get, flags: FLAG_WITH_META, key: keyText(key) }),
    },
    {
      name: 'GET miss',
      counted: expectOutcome('get', 'miss'),
      request: (key) => ({ ...get, key: keyText(keys + key) }),
    },
    { name: 'SET overwriting', counted: expectOutcome('set'), request: set },
    {
      name: 'TOUCH',
      counted: expectOutcome('touch'),
      request: (key) => ({ opcode: OP_TOUCH, flags: FLAG_TTL, ttlMs: TTL_MS, key: keyText(key) }),
    },
    {
      name: 'DELETE and SET again',
      counted: [
        ['delete', 'ok'],
        ['set', 'ok'],
      ],
      request: (key, n) => (n % 2 === 0 ? { opcode: OP_DELETE, key: keyText(key) } : set(key)),
    },
    {
      name: 'INCR',
      counted: expectOutcome('incr'),
      request: (key) => ({ ...incr, key: `n${keyText(key)}` }),
    },
    {
      name: 'MERGE, not newer',
      counted: expectOutcome('merge', 'miss'),
      request: (key) => ({
        opcode: OP_MERGE,
        flags: FLAG_VERSION,
        version: 1n,
        key: keyText(key),
        value: storedValue(key),
      }),
    },
    {
      name: `SCAN, pages of ${PAGE_KEYS}`,
      counted: expectOutcome('scan'),
      request: () => ({ opcode: OP_SCAN, flags: FLAG_LIMIT, limit: PAGE_KEYS }),
    },
  ];
}
