import { expect, test } from 'vitest';
import { DONE, MORE } from '../../../src/store/lane.js';
import { describeBuilds } from '../../support/builds.js';
import { MIB, messageOf, type Rig } from '../../support/rig.js';
import {
  concat,
  decodeResponses,
  encodeFrame,
  OP,
  type Request,
  type Response,
  STATUS,
  textOf,
} from '../../support/wire.js';

const gets = (count: number, key: string): Request[] =>
  Array.from({ length: count }, (_, id) => ({ op: OP.GET, id, key }));

/** Calls `execute` once and returns its result and the output messages. */
function step(rig: Rig) {
  const result = rig.lane.execute(rig.nowMs);
  const messages: { connection: number; bytes: Uint8Array }[] = [];
  while (rig.lane.next()) {
    messages.push({
      connection: rig.lane.messageConnection,
      bytes: messageOf(rig.lane),
    });
  }
  return { result, messages };
}

const responsesOf = (messages: { bytes: Uint8Array }[]): Response[] =>
  messages.flatMap((message) => decodeResponses(message.bytes));

describeBuilds('frames', (open) => {
  test('from several connections get one message per connection', () => {
    const rig = open();
    for (let connection = 1; connection <= 20; connection++) {
      const requests = Array.from({ length: 5 }, (_, index) => ({
        op: OP.SET,
        id: connection * 100 + index,
        key: `key ${connection} ${index}`,
        value: 'v',
      }));
      rig.lane.push(connection, rig.permissions, rig.nowMs, encodeFrame(requests));
    }
    const messages = rig.drain();
    expect(messages.map((message) => message.connection)).toEqual(
      Array.from({ length: 20 }, (_, index) => index + 1),
    );
    for (const message of messages) {
      const ids = decodeResponses(message.bytes).map((response) => response.id);
      expect(ids.sort()).toEqual([0, 1, 2, 3, 4].map((n) => message.connection * 100 + n));
    }
  });

  test('in a row from one connection share a message', () => {
    const rig = open();
    for (let id = 0; id < 10; id++) {
      rig.lane.push(7, rig.permissions, rig.nowMs, encodeFrame([{ op: OP.PING, id, value: 'x' }]));
    }
    const messages = rig.drain();
    expect(messages).toHaveLength(1);
    expect(responsesOf(messages)).toHaveLength(10);
  });

  test('hold any number of requests, across batches of 64', () => {
    const rig = open();
    for (const count of [1, 2, 63, 64, 65, 127, 128, 129, 1000, 5000]) {
      const requests = Array.from({ length: count }, (_, index) => ({
        op: OP.SET,
        key: `key ${index}`,
        value: `value ${index} of ${count}`,
      }));
      rig.run(requests);
      const responses = rig.run(requests.map(({ key }) => ({ op: OP.GET, key })));
      responses.forEach((response, index) => {
        expect(textOf(response.value)).toBe(`value ${index} of ${count}`);
      });
    }
  });

  test('run their requests in order', () => {
    const rig = open();
    const requests: Request[] = [];
    for (let index = 0; index < 300; index++) {
      requests.push({ op: OP.SET, key: 'key', value: `${index}` }, { op: OP.GET, key: 'key' });
      if (index % 10 === 0)
        requests.push({ op: OP.DELETE, key: 'key' }, { op: OP.GET, key: 'key' });
    }
    const responses = rig.run(requests);
    let expected: string | undefined;
    requests.forEach((request, index) => {
      if (request.op === OP.SET) expected = request.value as string;
      if (request.op === OP.DELETE) expected = undefined;
      if (request.op === OP.GET) expect(textOf(responses[index]?.value)).toBe(expected);
    });
  });

  test('are resumed when their responses exceed the outbox', () => {
    const rig = open({ maxValueBytes: MIB });
    rig.set('large', 'x'.repeat(300_000));
    rig.lane.push(1, rig.permissions, rig.nowMs, encodeFrame(gets(50, 'large')));
    const responses: Response[] = [];
    let calls = 0;
    for (;;) {
      const { result, messages } = step(rig);
      const bytes = messages.reduce((sum, message) => sum + message.bytes.length, 0);
      expect(bytes).toBeLessThanOrEqual(rig.arena.geometry.outboxBytes);
      for (const message of messages) {
        const decoded = decodeResponses(message.bytes);
        expect(message.bytes.length <= MIB || decoded.length === 1).toBe(true);
        responses.push(...decoded);
      }
      calls++;
      if (result === DONE) break;
      expect(result).toBe(MORE);
      expect(messages.length).toBeGreaterThan(0);
    }
    expect(calls).toBeGreaterThan(5);
    expect(responses.map((response) => response.id)).toEqual(
      Array.from({ length: 50 }, (_, id) => id),
    );
    for (const response of responses) expect(response.value).toHaveLength(300_000);
  });

  test('can be appended while others are in progress', () => {
    const rig = open({ maxValueBytes: MIB });
    rig.set('large', 'x'.repeat(500_000));
    rig.lane.push(1, rig.permissions, rig.nowMs, encodeFrame(gets(6, 'large')));
    const first = step(rig);
    expect(first.result).toBe(MORE);
    expect(rig.lane.queuedBytes).toBeGreaterThan(0);
    rig.lane.push(2, rig.permissions, rig.nowMs, encodeFrame(gets(3, 'large')));
    const messages = [...first.messages, ...rig.drain()];
    const idsOf = (connection: number) =>
      responsesOf(messages.filter((message) => message.connection === connection)).map((a) => a.id);
    expect(idsOf(1)).toEqual([0, 1, 2, 3, 4, 5]);
    expect(idsOf(2)).toEqual([0, 1, 2]);
    expect(rig.lane.queuedBytes).toBe(0);
  });

  test('in progress can be removed, and later frames are served', () => {
    const rig = open({ maxValueBytes: MIB });
    rig.set('large', 'x'.repeat(700_000));
    rig.lane.push(1, rig.permissions, rig.nowMs, encodeFrame(gets(8, 'large')));
    rig.lane.push(
      2,
      rig.permissions,
      rig.nowMs,
      encodeFrame([{ op: OP.PING, id: 99, value: 'x' }]),
    );
    const first = step(rig);
    expect(first.result).toBe(MORE);
    const rest = rig.firstLane.takePending();
    expect(rest?.connection).toBe(1);
    const second = rig.drain();
    expect(second.map((message) => message.connection)).toEqual([2]);
    const third = rig.send(rest?.bytes ?? new Uint8Array(0));
    const ids = responsesOf([...first.messages, ...third]).map((response) => response.id);
    expect(ids).toEqual([0, 1, 2, 3, 4, 5, 6, 7]);
  });

  test('fill the inbox up to its capacity', () => {
    const rig = open({ maxValueBytes: MIB });
    const frame = encodeFrame([{ op: OP.SET, key: 'k', value: 'x'.repeat(100_000) }]);
    let pushed = 0;
    while (rig.lane.push(pushed, rig.permissions, rig.nowMs, frame)) pushed++;
    expect(pushed).toBe(Math.floor(rig.arena.geometry.inboxBytes / (16 + frame.length)));
    const messages = rig.drain();
    expect(responsesOf(messages).every((response) => response.status === STATUS.OK)).toBe(true);
    expect(responsesOf(messages)).toHaveLength(pushed);
    expect(rig.lane.queuedBytes).toBe(0);
    expect(rig.lane.push(1, rig.permissions, rig.nowMs, frame)).toBe(true);
  });

  test('of the maximum size fit into an empty inbox', () => {
    const rig = open({ maxValueBytes: MIB });
    const { maxFrameBytes } = rig.arena.geometry;
    const small = encodeFrame(
      Array.from({ length: 1000 }, () => ({ op: OP.PING, value: 'p'.repeat(20) })),
    );
    const value = new Uint8Array(maxFrameBytes - small.length - 20);
    const frame = concat([small, encodeFrame([{ op: OP.PING, value }])]);
    expect(frame.length).toBe(maxFrameBytes);
    expect(responsesOf(rig.send(frame))).toHaveLength(1001);
  });
});
