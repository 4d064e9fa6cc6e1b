import { setImmediate as settle } from 'node:timers/promises';
import { expect, it, vi } from 'vitest';
import {
  type NodeStatus,
  type SendNotification,
  ServiceNotifier,
  watchdogMsOf,
} from '../../../src/node/serviceNotifier.js';
import { ManualTimers } from '../../support/manualTimers.js';

function setUp(watchdogMs?: number, deliver: SendNotification = async () => {}) {
  const timers = new ManualTimers();
  const log = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const sent: string[] = [];
  const send: SendNotification = (assignments) => {
    sent.push(assignments.join(' '));
    return deliver(assignments);
  };
  const notifier = new ServiceNotifier({ send, watchdogMs, timers, log });
  /** Advances the clock and returns the datagrams sent since the last call. */
  const advance = async (spanMs: number): Promise<string[]> => {
    timers.advance(spanMs);
    await settle();
    return sent.splice(0);
  };
  return { notifier, log, advance };
}

it('extends the start timeout only while loading, and then reports only changes', async () => {
  const { notifier, advance } = setUp();
  expect(await advance(0)).toEqual(['STATUS=loading EXTEND_TIMEOUT_USEC=60000000']);
  expect(await advance(5_000)).toEqual(['EXTEND_TIMEOUT_USEC=60000000']);
  let status: NodeStatus = 'recovering';
  notifier.ready(() => status);
  expect(await advance(60_000)).toEqual(['READY=1 STATUS=recovering']);
  status = 'serving';
  expect(await advance(60_000)).toEqual(['STATUS=serving']);
});

it('feeds the watchdog at half its timeout, also while draining, until closed', async () => {
  const { notifier, advance } = setUp(2_000);
  notifier.stopping(9);
  expect(await advance(999)).toContain('STOPPING=1 STATUS=draining EXTEND_TIMEOUT_USEC=9000');
  expect(await advance(1)).toEqual(['WATCHDOG=1']);
  await notifier.close();
  expect(await advance(60_000)).toEqual([]);
});

it('does not feed the watchdog while an I/O thread is stuck', async () => {
  const { notifier, advance } = setUp(2_000);
  let status: NodeStatus = 'thread stuck';
  notifier.ready(() => status);
  expect((await advance(60_000)).join()).not.toContain('WATCHDOG');
  status = 'serving';
  expect(await advance(1_000)).toEqual(['STATUS=serving', 'WATCHDOG=1']);
});

it('merges the notifications that arrive while a send is in progress', async () => {
  let release = (): void => {};
  const blocked = new Promise<void>((resolve) => {
    release = resolve;
  });
  const { notifier, advance } = setUp(2_000, () => blocked);
  notifier.ready(() => 'serving');
  expect(await advance(60_000)).toHaveLength(1);
  notifier.stopping(9);
  release();
  expect(await advance(0)).toEqual([
    'READY=1 STATUS=draining WATCHDOG=1 STOPPING=1 EXTEND_TIMEOUT_USEC=9000',
  ]);
});

it('logs only the first failure and keeps sending', async () => {
  const { log, advance } = setUp(2_000, () => Promise.reject(new Error('refused')));
  await advance(0);
  expect(await advance(1_000)).toEqual(['WATCHDOG=1']);
  expect(log.warn.mock.calls).toEqual([[{ reason: 'refused' }, expect.any(String)]]);
});

it.each([
  [{ WATCHDOG_USEC: '3000000' }, 3_000],
  [{ WATCHDOG_USEC: '3000000', WATCHDOG_PID: '7' }, 3_000],
  [{ WATCHDOG_USEC: '3000000', WATCHDOG_PID: '8' }, undefined],
  [{ WATCHDOG_USEC: '0' }, undefined],
  [{ WATCHDOG_USEC: 'soon' }, undefined],
  [{}, undefined],
])('reads the watchdog timeout of process 7 from %j', (environment, expected) => {
  expect(watchdogMsOf(environment, 7)).toBe(expected);
});
