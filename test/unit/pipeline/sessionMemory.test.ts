import { expect, test } from 'vitest';
import { MemoryReservation } from '../../../src/pipeline/sessions/memoryBudget.js';
import { SessionMemory } from '../../../src/pipeline/sessions/sessionMemory.js';
import { PEER } from '../../../src/security/principal.js';
import { frameOf, get } from '../../e2e/support/rawSocket.js';
import { ConnectionHarness } from '../../support/connectionHarness.js';
import { principalOf } from '../../support/principals.js';

/** Connections that share one limit. */
function open(count: number) {
  const all = Array.from({ length: count }, () => new ConnectionHarness());
  const { timers } = (all[0] as ConnectionHarness).loop;
  const limits = { connectionBytes: 10_000, waitingBytes: 5_000 };
  const memory = new SessionMemory(limits, timers, () => all.map(({ connection }) => connection));
  for (const { connection } of all) connection.memory = memory;
  const closeCodes = () => {
    timers.runUntilIdle();
    return all.map(({ socket }) => socket.closeCode);
  };
  return { all: all as [ConnectionHarness, ConnectionHarness, ConnectionHarness], closeCodes };
}

function leaveUnread({ socket, connection }: ConnectionHarness, bytes: number): void {
  socket.stalled = true;
  connection.send(new Uint8Array(bytes));
}

test('the connections with the most unread responses are closed until the rest fit', () => {
  const { all, closeCodes } = open(3);
  leaveUnread(all[0], 3_000);
  leaveUnread(all[1], 6_000);
  expect(closeCodes()).toEqual([undefined, undefined, undefined]);
  leaveUnread(all[2], 4_000);
  expect(closeCodes()).toEqual([undefined, 1006, undefined]);
});

test('the user who buffers the most loses a connection, even if it is not the largest', () => {
  const { all, closeCodes } = open(3);
  for (const [n, user] of ['eve', 'eve', 'ann'].entries())
    (all[n] as ConnectionHarness).connection.principal = principalOf(user);
  leaveUnread(all[0], 3_000);
  leaveUnread(all[1], 3_500);
  leaveUnread(all[2], 4_000);
  expect(closeCodes()).toEqual([undefined, 1006, undefined]);
});

test('queued requests count too', () => {
  const { all, closeCodes } = open(2);
  leaveUnread(all[0], 5_000);
  expect(closeCodes()).toEqual([undefined, undefined]);
  all[1].connection.pause();
  all[1].connection.receive(frameOf(get(1, 'k'.repeat(6_000))));
  expect(closeCodes()).toEqual([undefined, 4413]);
});

test('a peer is never closed, and neither is the only client', () => {
  const { all, closeCodes } = open(2);
  all[0].connection.principal = PEER;
  leaveUnread(all[0], 30_000);
  leaveUnread(all[1], 20_000);
  expect(closeCodes()).toEqual([undefined, undefined]);
});

test('requests that wait for other nodes share one limit', () => {
  const { all } = open(2);
  const reserve = ({ connection }: ConnectionHarness) =>
    MemoryReservation.open(connection, new Uint8Array(3_000), 1_000_000);
  const first = reserve(all[0]);
  expect([first, reserve(all[1])]).toEqual([expect.any(MemoryReservation), undefined]);
  first?.close();
  first?.close();
  expect([reserve(all[1]), reserve(all[0])]).toEqual([expect.any(MemoryReservation), undefined]);
});

test('clients cannot take all the memory for requests that wait', () => {
  const [client, peer] = open(2).all;
  peer.connection.principal = PEER;
  const reserve = ({ connection }: ConnectionHarness) =>
    MemoryReservation.open(connection, { length: 0 }, 1_000_000) !== undefined;
  while (reserve(client));
  expect([reserve(peer), reserve(client)]).toEqual([true, false]);
});
