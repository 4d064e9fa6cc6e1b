/** Questions of one thread to other nodes: each is settled, whatever becomes of the link. */
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { question } from '../../../../src/cluster/replication/said.js';
import type { Member } from '../../../../src/cluster/topology/configuration.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_PASS } from '../../../../src/cluster/transport/secret.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { HandTimers } from '../../../support/handTimers.js';
import { OP } from '../../../support/wire.js';

const PATIENCE_MS = 60_000;

function memberAt(port: number): Member {
  const at = { host: '127.0.0.1', port, gossipPort: port + 1 };
  return { id: 'b', boot: '0'.repeat(16), ...at, zone: '', weight: 1, passedOver: false };
}

/** One whose links never come up, and say nothing when they are stopped. */
function forwarder(): Forwarder {
  return new Forwarder({
    self: () => 'a',
    pass: NO_PASS,
    clock: systemClock,
    timers: systemTimers,
    random: seededRandom(1),
    makeLink: () => ({ up: false, failed: false, start() {}, drop() {}, stop() {} }),
  });
}

function asked(by: Forwarder, member: Member): Promise<unknown> {
  const untilMs = systemClock.monotonicMs() + PATIENCE_MS;
  return new Promise((resolve) =>
    by.ask(member, question(Buffer.from('k'), true), untilMs, resolve),
  );
}

const MIB = 1024 * 1024;

/** A change with a value of so many bytes. */
function change(bytes: number): Uint8Array {
  return requestFrame({ id: 0, opcode: OP.SET, key: 'k', value: new Uint8Array(bytes) });
}

/** One whose link comes up when it is told to; the lengths of the frames that were sent over it. */
function connecting(maxFrameBytes = 64 * MIB) {
  const sent: number[] = [];
  const timers = new HandTimers();
  let connect = (): void => {};
  const by = new Forwarder({
    self: () => 'a',
    pass: NO_PASS,
    clock: timers,
    timers,
    random: seededRandom(1),
    makeLink: ({ onUp }) => {
      const link = { up: false, failed: false, unsentBytes: 0, start() {}, drop() {}, stop() {} };
      const send = ({ length }: Uint8Array): void => {
        sent.push(length);
        link.unsentBytes += length;
      };
      connect = () => onUp(send, undefined, maxFrameBytes);
      return link;
    },
  });
  const settled: (number | undefined)[] = [];
  const ask = (bytes: number): void => {
    by.ask(memberAt(7700), change(bytes), PATIENCE_MS + timers.monotonicMs(), (response) =>
      settled.push(response?.status),
    );
    timers.settle();
  };
  return { connect: () => connect(), ask, sent, settled };
}

describe('what is passed on', () => {
  test('may be as long as a value can be, and has a frame to itself', () => {
    const { connect, ask, sent, settled } = connecting();
    ask(1);
    connect();
    ask(20 * MIB);
    expect([sent.length, settled]).toEqual([2, []]);
    expect(sent[1]).toBeGreaterThan(20 * MIB);
  });

  test('waits for a connection in frames that the other side takes, and not without end', () => {
    const { connect, ask, sent, settled } = connecting();
    for (let n = 0; n < 100; n++) ask(100_000);
    const refused = settled.length;
    expect(refused).toBeGreaterThan(10);
    expect(settled.every((status) => status === undefined)).toBe(true);
    connect();
    expect(Math.max(...sent)).toBeLessThan(MIB);
    expect(sent.reduce((sum, length) => sum + length)).toBeGreaterThan((100 - refused) * 100_000);
  });

  test('does not pile up in the socket to a node that reads nothing', () => {
    const { connect, ask, sent, settled } = connecting();
    ask(1);
    connect();
    for (let n = 0; n < 5; n++) ask(16 * MIB);
    expect([sent.length, settled]).toEqual([5, [STATUS.BUSY]]);
  });

  test('is refused if the other side would end the connection for it', () => {
    const { connect, ask, sent, settled } = connecting(MIB);
    ask(1);
    connect();
    ask(2 * MIB);
    expect([sent.length, settled]).toEqual([1, [STATUS.TOO_LARGE]]);
  });
});

describe('a question that waits for a connection', () => {
  test('is settled when the node has another address', async () => {
    const roads = forwarder();
    const settled = asked(roads, memberAt(7700));
    expect(roads.reaches(memberAt(7800))).toBe(true);
    expect(await settled).toBeUndefined();
    roads.stop();
  });

  test('is settled when the node is a member no more', async () => {
    const roads = forwarder();
    const settled = asked(roads, memberAt(7700));
    roads.keep(new Set());
    expect(await settled).toBeUndefined();
    expect(roads.idle).toBe(true);
    roads.stop();
  });
});
