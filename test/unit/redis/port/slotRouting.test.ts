import { expect, it } from 'vitest';
import { SlotRouting } from '../../../../src/redis/port/admin/slotRouting.js';
import {
  type ConnectionState,
  type QueuedCommand,
  Transaction,
} from '../../../../src/redis/port/connectionState.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { firstTopology, member, viewIn } from '../../cluster/support/clusters.js';

/** Node `a` of three, with a key that it leads. */
function start() {
  const timers = new ManualTimers();
  const view = viewIn(firstTopology(['a', 'b', 'c'].map((id) => member(id))), 'a');
  view.setRespPorts(new Map(['a', 'b', 'c'].map((id, n) => [id, { cluster: n + 1 }])));
  const progress = { replicaState: { mayBeStale: false }, isPeerCatchingUp: () => false };
  const thread = { view, timers, progress, guard: (task: () => void) => task() };
  const settle = (): void => timers.advance(2000);
  const connect = (libraryName = '') => {
    const transaction = new Transaction();
    const client = { host: { thread }, session: {}, batch: 0, libraryName, transaction };
    const state = client as unknown as ConnectionState;
    const redirect = SlotRouting.of(state).redirectFor(state);
    /** Sends one batch, and returns the port that each command is redirected to. */
    const send = (...keys: string[]) => {
      client.batch++;
      return keys.map((key) => redirect.errorFor(Buffer.from(key), 0, key.length)?.split(':')[1]);
    };
    return { client, redirect, send };
  };
  const { send } = connect();
  settle();
  const key = [...'abcdefghijklmnopqrstuvwxyz'].find((name) => !send(name)[0]) ?? '';
  return { view, settle, connect, key };
}

it('redirects one batch of each open connection after a master has failed', () => {
  const { view, settle, connect, key } = start();
  const [first, second] = [connect(), connect()];
  view.setDown(['b']);
  expect(first.send(key)).toEqual([undefined]);
  settle();
  for (const { send } of [first, second]) {
    expect(send(key, key)).toEqual(['3', '3']);
    expect(send(key)).toEqual([undefined]);
  }
  expect(connect().send(key)).toEqual([undefined]);

  view.setDown(['b', 'c']);
  settle();
  expect([...first.send(key), ...first.send(key)]).toEqual(['1', undefined]);
  view.setDown([]);
  settle();
  expect(first.send(key)).toEqual([undefined]);
});

it('does not announce a failure to a connection while it watches keys', () => {
  const { view, settle, connect, key } = start();
  const { client, send } = connect();
  client.transaction.watched = new Map([[key, 0n]]);
  view.setDown(['b']);
  settle();
  expect(send(key)).toEqual([undefined]);
  client.transaction = new Transaction();
  expect(send(key)).toEqual(['3']);
});

it('does not announce a failure in the reply to an EXEC that arrives by itself', () => {
  const { view, settle, connect, key } = start();
  const { client, redirect, send } = connect();
  client.transaction.queued = [{} as QueuedCommand];
  view.setDown(['b']);
  settle();
  expect(redirect.mayAnnounce()).toBe(false);
  // EXEC ends the transaction before it routes the commands.
  client.transaction = new Transaction();
  expect(redirect.errorFor(Buffer.from(key), 0, key.length)).toBeUndefined();
  expect(send(key)).toEqual(['3']);
});

it('does not announce a failure to Valkey GLIDE', () => {
  const { view, settle, connect, key } = start();
  const { send } = connect('GlideJS');
  view.setDown(['b']);
  settle();
  expect(send(key)).toEqual([undefined]);
});
