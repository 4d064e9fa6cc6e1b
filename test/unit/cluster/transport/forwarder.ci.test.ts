/** Every forwarded request completes, whatever happens to its link. */
import { describe, expect, test } from 'vitest';
import { systemClock } from '../../../../src/base/clock.js';
import { seededRandom } from '../../../../src/base/random.js';
import { systemTimers } from '../../../../src/base/timers.js';
import { encodeFence } from '../../../../src/cluster/replication/epochFence.js';
import { peekRequest } from '../../../../src/cluster/replication/replicaRequests.js';
import { Forwarder } from '../../../../src/cluster/transport/forwarder.js';
import { NO_CREDENTIALS } from '../../../../src/cluster/transport/peerCredentials.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { STATUS } from '../../../../src/protocol/status.js';
import { OP_FENCE } from '../../../../src/protocol/wire.js';
import type { Member } from '../../../../src/topology/topology.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { OP } from '../../../support/wire.js';

const TIMEOUT_MS = 60_000;

function memberAt(port: number): Member {
  const at = { host: '127.0.0.1', port, gossipPort: port + 1 };
  return { id: 'b', instanceId: '0'.repeat(16), ...at, zone: '', weight: 1, demoted: false };
}

/** A forwarder whose links never connect and do not call `onDown` when stopped. */
function forwarder(failedLinks = 0): Forwarder {
  let links = 0;
  return new Forwarder({
    self: () => 'a',
    credentials: NO_CREDENTIALS,
    clock: systemClock,
    timers: systemTimers,
    random: seededRandom(1),
    makeLink: () => ({
      up: false,
      failed: links++ < failedLinks,
      start() {},
      drop() {},
      stop() {},
    }),
  });
}

function sendPeek(sender: Forwarder, member: Member): Promise<unknown> {
  const deadlineMs = systemClock.monotonicMs() + TIMEOUT_MS;
  return new Promise((resolve) =>
    sender.request(member, peekRequest(Buffer.from('k'), true), deadlineMs, resolve),
  );
}

const MIB = 1024 * 1024;

/** A SET request with a value of the given size. */
function setRequest(bytes: number): Uint8Array {
  return requestFrame({ id: 0, opcode: OP.SET, key: 'k', value: new Uint8Array(bytes) });
}

/** A forwarder whose link connects on demand. `sent` records the frame lengths. */
function connecting(maxFrameBytes = 64 * MIB, maxBufferedBytes?: number) {
  const sent: number[] = [];
  const opcodes: number[][] = [];
  const timers = new ManualTimers();
  let connect = (): void => {};
  const sender = new Forwarder({
    self: () => 'a',
    credentials: NO_CREDENTIALS,
    clock: timers,
    timers,
    random: seededRandom(1),
    maxBufferedBytes,
    makeLink: ({ onUp }) => {
      const link = { up: false, failed: false, unsentBytes: 0, start() {}, drop() {}, stop() {} };
      const send = (frame: Uint8Array): void => {
        sent.push(frame.length);
        link.unsentBytes += frame.length;
        opcodes.push([]);
        for (const it = new RequestReader(frame); it.next(); ) opcodes.at(-1)?.push(it.opcode);
      };
      connect = () => onUp(send, undefined, maxFrameBytes);
      return link;
    },
  });
  const results: (number | undefined)[] = [];
  const request = (bytes: number): void => {
    sender.request(
      memberAt(7700),
      setRequest(bytes),
      TIMEOUT_MS + timers.monotonicMs(),
      (response) => results.push(response?.status),
    );
    timers.runUntilIdle();
  };
  return { connect: () => connect(), ask: request, sent, settled: results, sender, opcodes };
}

describe('a forwarded request', () => {
  test('is sent in its own frame if it is large', () => {
    const { connect, ask: request, sent, settled: results } = connecting();
    request(1);
    connect();
    request(20 * MIB);
    expect([sent.length, results]).toEqual([2, []]);
    expect(sent[1]).toBeGreaterThan(20 * MIB);
  });

  test('shares its fence only with the requests that have the same one', () => {
    const { connect, sender, opcodes } = connecting();
    const fence = encodeFence(0, 'a', 1);
    for (const it of [undefined, fence, fence, undefined, fence])
      sender.request(memberAt(7700), setRequest(1), TIMEOUT_MS, () => {}, it);
    connect();
    expect(opcodes).toEqual([[OP.SET], [OP_FENCE, OP.SET, OP.SET], [OP.SET], [OP_FENCE, OP.SET]]);
  });

  test('is queued in bounded frames, up to a limit, while connecting', () => {
    const { connect, ask: request, sent, settled: results } = connecting();
    for (let n = 0; n < 100; n++) request(100_000);
    const refused = results.length;
    expect(refused).toBeGreaterThan(10);
    expect(results.every((status) => status === undefined)).toBe(true);
    connect();
    expect(Math.max(...sent)).toBeLessThan(MIB);
    expect(sent.reduce((sum, length) => sum + length)).toBeGreaterThan((100 - refused) * 100_000);
  });

  test("gets BUSY if the peer's socket is backed up", () => {
    const { connect, ask: request, sent, settled: results } = connecting();
    request(1);
    connect();
    for (let n = 0; n < 5; n++) request(16 * MIB);
    expect([sent.length, results]).toEqual([5, [STATUS.BUSY]]);
  });

  test('gets BUSY earlier if the memory budget is small', () => {
    const { connect, ask: request, sent, settled: results } = connecting(64 * MIB, 2 * MIB);
    request(1);
    connect();
    for (let n = 0; n < 3; n++) request(MIB);
    expect([sent.length, results]).toEqual([3, [STATUS.BUSY]]);
  });

  test("gets TOO_LARGE if it exceeds the peer's frame limit", () => {
    const { connect, ask: request, sent, settled: results } = connecting(MIB);
    request(1);
    connect();
    request(2 * MIB);
    expect([sent.length, results]).toEqual([1, [STATUS.TOO_LARGE]]);
  });
});

describe('a request waiting for a connection', () => {
  test("fails when the member's address changes", async () => {
    const sender = forwarder();
    const results = sendPeek(sender, memberAt(7700));
    expect(sender.canReach(memberAt(7800))).toBe(true);
    expect(await results).toBeUndefined();
    sender.stop();
  });

  test('fails when the member is removed', async () => {
    const sender = forwarder();
    const results = sendPeek(sender, memberAt(7700));
    sender.setPeers([]);
    expect(await results).toBeUndefined();
    expect(sender.idle).toBe(true);
    sender.stop();
  });
});

test('a failed link is replaced as soon as its member is readmitted', () => {
  const sender = forwarder(1);
  const member = memberAt(7700);
  sender.setPeers([member]);
  sender.setPeers([{ ...member, weight: 2 }]);
  expect(sender.canReach(member)).toBe(false);
  const readmitted = { ...member, instanceId: '1'.repeat(16) };
  sender.setPeers([readmitted]);
  expect(sender.canReach(readmitted)).toBe(true);
  sender.stop();
});
