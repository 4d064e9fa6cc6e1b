import { describe, expect, test } from 'vitest';
import { fragmentsOf } from '../../../../src/protocol/fragments.js';
import { CLOSE_TOO_MUCH_PIPELINED, OP_PING, OP_TOPOLOGY } from '../../../../src/protocol/wire.js';
import { PEER } from '../../../../src/security/principal.js';
import { frameOf, get, hello } from '../../../e2e/support/rawSocket.js';
import { ConnectionHarness } from '../../../support/connectionHarness.js';

const KIB = 1024;

/** Fills the output buffer with responses from a service rather than from the core. */
function floodWithTopologyRequests({ connection, socket }: ConnectionHarness): void {
  socket.stalled = true;
  const topology = { opcode: OP_TOPOLOGY, version: 0n, flags: 2 };
  connection.receive(frameOf(...Array.from({ length: 99 }, (_, id) => ({ id, ...topology }))));
}

describe('a connection with a full output buffer', () => {
  test('is paused by service responses too, and resumes when drained', () => {
    const harness = new ConnectionHarness();
    const { connection, socket, loop } = harness;
    floodWithTopologyRequests(harness);
    expect(socket.unread).toBeGreaterThan(1000);
    expect([socket.closeCode, connection.isPaused]).toEqual([undefined, true]);
    const before = socket.unread;
    connection.receive(frameOf(get(1, 'k')));
    loop.timers.runUntilIdle();
    expect(socket.unread).toBe(before);
    socket.unread = 0;
    connection.onDrain();
    loop.timers.runUntilIdle();
    expect(socket.unread).toBeGreaterThan(0);
  });

  test('is closed when the socket drops a response', () => {
    const harness = new ConnectionHarness();
    harness.socket.full = true;
    floodWithTopologyRequests(harness);
    expect(harness.socket.closeCode).toBe(4429);
  });
});

describe('an unauthenticated connection', () => {
  const ping = (length: number) => frameOf({ id: 1, opcode: OP_PING, value: Buffer.alloc(length) });

  test('is closed when it leaves more than 64 KiB unread', () => {
    const { connection, socket } = new ConnectionHarness(false);
    socket.stalled = true;
    connection.receive(ping(40 * KIB));
    expect([socket.unread > 40 * KIB, socket.closeCode]).toEqual([true, undefined]);
    connection.receive(ping(40 * KIB));
    expect([socket.unread < 64 * KIB, socket.closeCode]).toEqual([true, 4429]);
  });

  test('can authenticate after a large PING', () => {
    const { connection, socket } = new ConnectionHarness(false);
    connection.receive(ping(40 * KIB));
    connection.receive(frameOf(hello()));
    expect([connection.isAuthenticated, socket.closeCode]).toEqual([true, undefined]);
  });
});

describe("the fragments of a peer's frame", () => {
  test.each([
    { kib: 1500, closeCode: undefined },
    { kib: 2500, closeCode: CLOSE_TOO_MUCH_PIPELINED },
  ])('are limited to twice max-pipelined: $kib KiB', ({ kib, closeCode }) => {
    const { connection, socket } = new ConnectionHarness();
    connection.principal = PEER;
    const frame = frameOf({ id: 1, opcode: OP_PING, value: Buffer.alloc(kib * KIB) });
    for (const fragment of fragmentsOf(frame)) connection.receive(fragment);
    expect(socket.closeCode).toBe(closeCode);
    expect(connection.frames).toBe(closeCode === undefined ? 2 : 1);
  });
});
