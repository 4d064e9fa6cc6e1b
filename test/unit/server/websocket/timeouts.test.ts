import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { COUNTER } from '../../../../src/pipeline/sharedState.js';
import { requestFrame } from '../../../../src/protocol/request.js';
import { CLOSE_TOO_MUCH_PIPELINED, OP_SET } from '../../../../src/protocol/wire.js';
import { CLIENT, PEER } from '../../../../src/security/principal.js';
import { frameOf, get } from '../../../e2e/support/rawSocket.js';
import { ConnectionHarness, TIMEOUT_MS } from '../../../support/connectionHarness.js';

describe('connection timeouts', () => {
  test('drop a connection that sends no HELLO, without a close frame', () => {
    const harness = new ConnectionHarness(false);
    expect(harness.advance(900)).toBe(true);
    harness.advance(400);
    expect(harness.socket.closeCode).toBe(1006);
    expect(harness.loop.counters[COUNTER.closedFrameTimeout]).toBe(1);
  });

  test('do not let PINGs extend the handshake timeout', () => {
    const harness = new ConnectionHarness(false);
    harness.advance(1500, () => harness.connection.receive(frameOf({ id: 1, opcode: 2 })));
    expect(harness.socket.closeCode).toBe(1006);
  });

  test('ping an idle connection and keep it open while it sends pongs', () => {
    const harness = new ConnectionHarness();
    let pongs = 0;
    const sendPong = (): void => {
      if (harness.socket.pings > pongs) harness.connection.receivePong(harness.socket.lastPing);
      pongs = harness.socket.pings;
    };
    expect(harness.advance(20_000, sendPong)).toBe(true);
    expect(harness.socket.pings).toBeGreaterThan(10);
    expect(harness.socket.pings).toBeLessThan(45);
  });

  test('do not ping an active connection', () => {
    const harness = new ConnectionHarness();
    expect(harness.advance(5000, () => harness.connection.receive(frameOf(get(1, 'k'))))).toBe(
      true,
    );
    expect(harness.socket.pings).toBe(0);
  });

  test('close a connection without pongs after one to two timeouts', () => {
    const harness = new ConnectionHarness();
    expect(harness.advance(TIMEOUT_MS)).toBe(true);
    harness.advance(TIMEOUT_MS);
    expect(harness.socket.closeCode).toBe(4408);
  });

  test('close a connection that never reads as a slow reader', () => {
    const harness = new ConnectionHarness();
    harness.socket.stalled = true;
    const four = frameOf(...[1, 2, 3, 4].map((id) => get(id, 'k')));
    harness.advance(4000, () => harness.connection.receive(four));
    expect(harness.connection.isPaused).toBe(true);
    expect(harness.socket.closeCode).toBe(4429);
  });

  test('keep a slow reader open while its buffer shrinks', () => {
    const harness = new ConnectionHarness();
    harness.socket.stalled = true;
    harness.connection.receive(frameOf(...Array.from({ length: 99 }, (_, id) => get(id, 'k'))));
    harness.loop.timers.runUntilIdle();
    expect(harness.connection.isPaused).toBe(true);
    const alive = harness.advance(4000, () => {
      harness.socket.unread -= 5;
    });
    expect(alive).toBe(true);
    harness.socket.unread = 0;
    harness.connection.onDrain();
    expect(harness.connection.isPaused).toBe(false);
  });
});

describe('after a freeze', () => {
  function receiveAfterFreeze(principal = CLIENT) {
    const harness = new ConnectionHarness();
    harness.connection.principal = principal;
    const { timers, counters } = harness.loop;
    const clock = vi.spyOn(timers, 'monotonicMs').mockReturnValue(timers.monotonicMs() + 1500);
    const before = counters[COUNTER.messagesOut] ?? 0;
    const responses = (): number => {
      timers.runUntilIdle();
      return (counters[COUNTER.messagesOut] ?? 0) - before;
    };
    onTestFinished(() => clock.mockRestore());
    harness.connection.receive(frameOf(get(1, 'key')));
    return { harness, responses };
  }

  test('frames wait for one pong', () => {
    const { harness, responses } = receiveAfterFreeze();
    harness.connection.receive(frameOf(get(2, 'key')));
    // The reply to an earlier ping may still be in the socket.
    harness.connection.receivePong(new Uint8Array(2));
    expect([responses(), harness.socket.pings]).toEqual([0, 1]);
    harness.connection.receivePong(harness.socket.lastPing);
    expect([harness.socket.pings, responses()]).toEqual([1, 1]);
  });

  test("a peer's frames wait from its first forwarded write on", () => {
    const { harness, responses } = receiveAfterFreeze(PEER);
    expect([responses(), harness.socket.pings]).toEqual([1, 1]);
    harness.connection.receive(requestFrame({ id: 2, opcode: OP_SET, key: 'key', value: 'old' }));
    expect(responses()).toBe(1);
    harness.connection.receivePong(harness.socket.lastPing);
    expect(responses()).toBe(2);
  });

  test('a second freeze asks for a pong of its own', () => {
    const { harness, responses } = receiveAfterFreeze();
    const { connection, socket, loop } = harness;
    responses();
    const first = socket.lastPing;
    vi.mocked(loop.timers.monotonicMs).mockReturnValue(loop.timers.monotonicMs() + 1500);
    connection.receive(frameOf(get(2, 'key')));
    connection.receivePong(first);
    expect(responses()).toBe(0);
    connection.receivePong(socket.lastPing);
    expect(responses()).toBe(1);
  });

  test('the waiting frames are limited', () => {
    const { harness } = receiveAfterFreeze();
    for (let n = 0; n < 2; n++) harness.connection.receive(new Uint8Array(600_000));
    expect(harness.socket.closeCode).toBe(CLOSE_TOO_MUCH_PIPELINED);
  });
});
