import { describe, expect, test } from 'vitest';
import { OP_PING, OP_TOPOLOGY } from '../../../../src/protocol/wire.js';
import { frameOf, get, hello } from '../../../e2e/support/rawSocket.js';
import { Watch } from '../../../support/watch.js';

const KIB = 1024;

/** Asks for what no core answers, until more is unread than may be. */
function askAboutCluster({ conversation, wire }: Watch): void {
  wire.deaf = true;
  const topology = { opcode: OP_TOPOLOGY, version: 0n, flags: 2 };
  conversation.receive(frameOf(...Array.from({ length: 99 }, (_, id) => ({ id, ...topology }))));
}

describe('a conversation with much unread', () => {
  test('is paused, whoever answered, and goes on when it is read', () => {
    const watch = new Watch();
    const { conversation, wire, loop } = watch;
    askAboutCluster(watch);
    expect(wire.unread).toBeGreaterThan(1000);
    expect([wire.ended, conversation.paused]).toEqual([undefined, true]);
    const before = wire.unread;
    conversation.receive(frameOf(get(1, 'k')));
    loop.timers.settle();
    expect(wire.unread).toBe(before);
    wire.unread = 0;
    conversation.drained();
    loop.timers.settle();
    expect(wire.unread).toBeGreaterThan(0);
  });

  test('ends when its socket has no room for an answer', () => {
    const watch = new Watch();
    watch.wire.full = true;
    askAboutCluster(watch);
    expect(watch.wire.ended).toBe(4429);
  });
});

describe('a conversation before the hello', () => {
  const ping = (length: number) => frameOf({ id: 1, opcode: OP_PING, value: Buffer.alloc(length) });

  test('may have little unread', () => {
    const { conversation, wire } = new Watch(false);
    wire.deaf = true;
    conversation.receive(ping(40 * KIB));
    expect([wire.unread > 40 * KIB, wire.ended]).toEqual([true, undefined]);
    conversation.receive(ping(40 * KIB));
    expect([wire.unread < 64 * KIB, wire.ended]).toEqual([true, 4429]);
  });

  test('is greeted all the same', () => {
    const { conversation, wire } = new Watch(false);
    conversation.receive(ping(40 * KIB));
    conversation.receive(frameOf(hello()));
    expect([conversation.greeted, wire.ended]).toEqual([true, undefined]);
  });
});
