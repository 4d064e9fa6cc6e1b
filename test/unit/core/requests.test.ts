import { expect, test } from 'vitest';
import { describeBuilds } from '../../support/builds.js';
import type { Rig } from '../../support/rig.js';
import {
  CLOSE_MALFORMED,
  concat,
  decodeResponses,
  encodeRequest,
  FLAG,
  OP,
  type Request,
  STATUS,
  textOf,
} from '../../support/wire.js';

const KNOWN: [number, number][] = [
  [OP.PING, 0],
  [OP.GET, FLAG.WITH_META | FLAG.WITH_EXPIRY | FLAG.NO_VALUE | FLAG.INSPECT],
  [
    OP.SET,
    FLAG.TTL |
      FLAG.VERSION |
      FLAG.EXPIRY |
      FLAG.IF_ABSENT |
      FLAG.IF_PRESENT |
      FLAG.KEEP_TTL |
      FLAG.RETURN_OLD |
      FLAG.WITH_META,
  ],
  [OP.DELETE, FLAG.VERSION | FLAG.IF_PRESENT | FLAG.RETURN_OLD | FLAG.WITH_META],
  [OP.TOUCH, FLAG.TTL | FLAG.EXPIRY | FLAG.VERSION | FLAG.RETURN_OLD | FLAG.WITH_META],
  [OP.INCR, FLAG.TTL | FLAG.DELTA | FLAG.INITIAL | FLAG.EXPIRY | FLAG.IF_PRESENT | FLAG.WITH_META],
  [OP.MERGE, FLAG.VERSION | FLAG.EXPIRY | FLAG.TOMBSTONE | FLAG.INITIAL],
  [OP.SCAN, FLAG.CURSOR | FLAG.LIMIT],
  [OP.CLEAR, 0],
];

/** Zero padding after the header, enough for any flagged field and a one-byte key. */
const PADDING = new Uint8Array(100);

/** Sends raw bytes and returns the responses and the close code. */
function sendRaw(rig: Rig, bytes: Uint8Array) {
  const messages = rig.send(bytes);
  const responses = messages.flatMap((message) => decodeResponses(message.bytes));
  const closeCode = messages.reduce((code, message) => code || message.closeCode, 0);
  return { responses, closeCode, statuses: responses.map((response) => response.status) };
}

function status(rig: Rig, request: Request): number {
  return rig.call(request).status;
}

describeBuilds('a request', (open) => {
  test('with a flag that its opcode does not support is rejected', () => {
    const rig = open();
    for (const [op, known] of KNOWN) {
      for (let bit = 0; bit < 16; bit++) {
        if ((known & (1 << bit)) !== 0) continue;
        const response = rig.call({ op, flags: 1 << bit, key: 'k', value: PADDING });
        expect([op, bit, response.status]).toEqual([op, bit, STATUS.BAD_REQUEST]);
      }
    }
  });

  test('with a rank is rejected from a peer, and a scan of ranks from a client', () => {
    const rig = open();
    const merge = { op: OP.MERGE, key: 'k', version: 5n, initial: 255n };
    rig.permissions = rig.store.constant('PERMISSIONS_PEER');
    expect(status(rig, merge)).toBe(STATUS.BAD_REQUEST);
    rig.permissions = rig.store.constant('PERMISSIONS_ALL');
    expect(status(rig, merge)).toBe(STATUS.OK);
    rig.permissions = rig.store.constant('PERMISSIONS_CLIENT');
    const flags = FLAG.PEEK | FLAG.WITH_META | FLAG.NO_VALUE;
    expect(status(rig, { op: OP.SCAN, flags })).toBe(STATUS.BAD_REQUEST);
  });

  test.each([
    ['a read notice', { op: OP.GET, key: 'k', limit: 1 }, STATUS.OK],
    ['an offer', { op: OP.GET, key: 'k', delta: 1n, initial: 0n }, STATUS.EXISTS],
    ['a walk', { op: OP.SCAN, cursor: 0n, limit: 1, value: new Uint8Array(28) }, STATUS.OK],
  ])('that is %s needs PEEK, and so is forbidden to clients', (_, request, expected) => {
    const rig = open();
    rig.set('k', 'v');
    const flags = FLAG.PEEK;
    expect(status(rig, { ...request, flags })).toBe(expected);
    expect(status(rig, request)).toBe(STATUS.BAD_REQUEST);
    expect(status(rig, { ...request, flags: flags | FLAG.WITH_META })).toBe(STATUS.BAD_REQUEST);
    rig.permissions = rig.store.constant('PERMISSIONS_CLIENT');
    expect(status(rig, { ...request, flags })).toBe(STATUS.FORBIDDEN);
  });

  test('with a consistency level or a namespace is rejected', () => {
    const rig = open();
    expect(status(rig, { op: OP.GET, key: 'k', level: 4 })).toBe(STATUS.UNSUPPORTED);
    expect(status(rig, { op: OP.SET, key: 'k', level: 255 })).toBe(STATUS.UNSUPPORTED);
    expect(status(rig, { op: OP.GET, key: 'k', namespace: 1 })).toBe(STATUS.BAD_NAMESPACE);
    expect(status(rig, { op: OP.SET, key: 'k', namespace: 65_535 })).toBe(STATUS.BAD_NAMESPACE);
    expect(rig.get('k')).toBeUndefined();
  });

  test('with a reserved byte, type or encoding is rejected', () => {
    const rig = open();
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', reserved: 1 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 0x11 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 0x90 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 0x61 })).toBe(16);
    expect(status(rig, { op: OP.INCR, key: 'k', encoding: 0x60 })).toBe(16);
    expect(status(rig, { op: OP.INCR, key: 'k', encoding: 0x10 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 0xf1 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 6 })).toBe(16);
    expect(status(rig, { op: OP.SET, key: 'k', value: 'v', encoding: 15 })).toBe(16);
    expect(rig.get('k')).toBeUndefined();
  });

  test('with a reserved or unknown opcode is unsupported', () => {
    const rig = open();
    const known = new Set<number>(Object.values(OP));
    for (let op = 0; op < 256; op++) {
      if (known.has(op)) continue;
      const response = rig.call({ op, key: 'k' });
      expect([op, response.status, response.op]).toEqual([op, STATUS.UNSUPPORTED, op]);
    }
  });

  test('with HELLO is rejected, since the server handles handshakes', () => {
    expect(status(open(), { op: OP.HELLO, key: 'me', value: 'xx' })).toBe(STATUS.BAD_REQUEST);
  });

  test('without a required key is rejected', () => {
    const rig = open();
    for (const op of [OP.GET, OP.SET, OP.DELETE, OP.TOUCH, OP.INCR]) {
      expect([op, status(rig, { op })]).toEqual([op, STATUS.BAD_REQUEST]);
    }
    expect(status(rig, { op: OP.MERGE, version: 5n })).toBe(STATUS.BAD_REQUEST);
  });

  test('with an unexpected key or value is rejected', () => {
    const rig = open();
    for (const op of [OP.GET, OP.DELETE, OP.TOUCH, OP.INCR, OP.SCAN]) {
      expect([op, status(rig, { op, key: 'k', value: 'v' })]).toEqual([op, STATUS.BAD_REQUEST]);
    }
    expect(status(rig, { op: OP.CLEAR, key: 'k' })).toBe(STATUS.BAD_REQUEST);
    expect(status(rig, { op: OP.CLEAR, value: 'v' })).toBe(STATUS.BAD_REQUEST);
    expect(status(rig, { op: OP.PING, key: 'k' })).toBe(STATUS.BAD_REQUEST);
  });

  test('with PING echoes its value', () => {
    const rig = open();
    for (const value of ['', 'x', 'hello', 'y'.repeat(100_000)]) {
      const response = rig.call({ op: OP.PING, value, encoding: 1 });
      expect(response).toMatchObject({ status: STATUS.OK, op: OP.PING });
      expect(textOf(response.value)).toBe(value);
    }
  });

  test('with PING and a value above the size limit is too large', () => {
    const rig = open({ maxValueBytes: 64 * 1024 });
    const value = 'x'.repeat(1_000_000);
    const pings = [1, 2, 3].map((id) => ({ op: OP.PING, id, value }));
    for (const ping of pings) expect(rig.call(ping).status).toBe(STATUS.TOO_LARGE);
    expect(rig.call({ op: OP.PING, value: 'x'.repeat(64 * 1024) }).status).toBe(STATUS.OK);
  });

  test('past its deadline returns TIMEOUT and has no effect', () => {
    const rig = open();
    const frame = (deadlineMs: number) =>
      encodeRequest({ op: OP.SET, id: 7, key: 'k', value: 'v', deadlineMs });
    rig.lane.push(1, rig.permissions, rig.nowMs - 101, frame(100));
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { id: 7, status: STATUS.TIMEOUT, op: OP.SET },
    ]);
    expect(rig.get('k')).toBeUndefined();
    rig.lane.push(1, rig.permissions, rig.nowMs - 99, frame(100));
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { status: STATUS.OK },
    ]);
    rig.lane.push(1, rig.permissions, rig.nowMs - 1_000_000, frame(0));
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { status: STATUS.OK },
    ]);
  });

  test('has its deadline checked correctly when the 32-bit clock wraps', () => {
    const rig = open();
    rig.nowMs = Math.ceil(rig.nowMs / 2 ** 32) * 2 ** 32 + 20;
    const frame = encodeRequest({ op: OP.SET, key: 'k', value: 'v', deadlineMs: 100 });
    rig.lane.push(1, rig.permissions, rig.nowMs - 50, frame);
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { status: STATUS.OK },
    ]);
    rig.lane.push(1, rig.permissions, rig.nowMs - 200, frame);
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { status: STATUS.TIMEOUT },
    ]);
  });

  test('does not time out when the clock steps back after its arrival', () => {
    const rig = open();
    const frame = encodeRequest({ op: OP.SET, key: 'k', value: 'v', deadlineMs: 100 });
    rig.lane.push(1, rig.permissions, rig.nowMs + 5_000, frame);
    expect(decodeResponses(rig.drain()[0]?.bytes ?? PADDING)).toMatchObject([
      { status: STATUS.OK },
    ]);
  });

  test('truncated at any byte closes the connection after earlier responses', () => {
    const rig = open();
    const complete = encodeRequest({ op: OP.SET, id: 1, key: 'first', value: 'v' });
    const next = encodeRequest({ op: OP.SET, id: 2, key: 'second', value: 'v', ttlMs: 5 });
    for (let cut = 1; cut < next.length; cut++) {
      const { responses, closeCode } = sendRaw(rig, concat([complete, next.subarray(0, cut)]));
      expect(closeCode).toBe(CLOSE_MALFORMED);
      expect(responses[0]).toMatchObject({ id: 1, status: STATUS.OK });
      expect(responses.length).toBe(cut >= 8 ? 2 : 1);
      if (cut >= 8) expect(responses[1]).toMatchObject({ id: 2, status: STATUS.BAD_REQUEST });
    }
    expect(rig.get('first')).toBe('v');
    expect(rig.get('second')).toBeUndefined();
  });

  test('with a wrong size field closes the connection', () => {
    const rig = open();
    const sizes = [0, 1, 19, 24, 1000, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1];
    for (const size of sizes) {
      const { closeCode, statuses } = sendRaw(rig, encodeRequest({ op: OP.GET, key: 'abc', size }));
      expect([size, closeCode, statuses]).toEqual([size, CLOSE_MALFORMED, [STATUS.BAD_REQUEST]]);
    }
  });

  test('whose key runs past its size closes the connection', () => {
    const rig = open();
    const malformed = encodeRequest({ op: OP.GET, id: 5, key: 'abc', keyLength: 4 });
    const after = encodeRequest({ op: OP.SET, id: 6, key: 'abc', value: 'v' });
    const { closeCode, responses } = sendRaw(rig, concat([malformed, after]));
    expect(closeCode).toBe(CLOSE_MALFORMED);
    expect(responses).toMatchObject([{ id: 5, status: STATUS.BAD_REQUEST }]);
    expect(rig.get('abc')).toBeUndefined();
  });

  test('whose fields run past its size closes the connection', () => {
    const rig = open();
    const { closeCode } = sendRaw(rig, encodeRequest({ op: OP.SET, key: 'k', flags: FLAG.TTL }));
    expect(closeCode).toBe(CLOSE_MALFORMED);
  });

  test('after a malformed one of another connection is served', () => {
    const rig = open();
    rig.lane.push(1, rig.permissions, rig.nowMs, Uint8Array.from([1, 2, 3]));
    rig.lane.push(2, rig.permissions, rig.nowMs, encodeRequest({ op: OP.PING, id: 9, value: 'x' }));
    const messages = rig.drain();
    expect(messages.filter((m) => m.connection === 1).map((m) => m.closeCode)).toEqual([4400]);
    const [response] = messages.filter((message) => message.connection === 2);
    expect(decodeResponses(response?.bytes ?? PADDING)).toMatchObject([
      { id: 9, status: STATUS.OK },
    ]);
  });
});
