import { expect, onTestFinished, test } from 'vitest';
import { CHANGE_RESET, CHANGE_SET } from '../../../../src/protocol/changes.js';
import { type Request, requestFrame } from '../../../../src/protocol/request.js';
import { RequestReader } from '../../../../src/protocol/requestReader.js';
import { OP_CHANGES, OP_WATCH } from '../../../../src/protocol/wire.js';
import { ChangeRing } from '../../../../src/services/watch/changeRing.js';
import { WatchService } from '../../../../src/services/watch/watchService.js';
import { principalWith } from '../../../support/accessHarness.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { RecordingSession } from '../../../support/pipelineHarness.js';
import { principalOf } from '../../../support/principals.js';

test('the watchers of a user with many filters take turns, and delay no other user', async () => {
  const [ring, timers] = [ChangeRing.create(2), new ManualTimers()];
  const service = new WatchService({
    ring,
    timers,
    defaultLevel: () => 'one',
    onFailure: () => expect.unreachable(),
  });
  const watcher = (user: string, prefixes: number): RecordingSession => {
    const session = new RecordingSession(principalOf(user));
    session.execution.slot = 0;
    const requests: Request[] = [];
    for (let n = 0; n < prefixes; n++) requests.push({ id: 0, opcode: OP_WATCH, key: `${n}` });
    for (const request of [...requests, { id: 1, opcode: OP_CHANGES }]) {
      const reader = new RequestReader(requestFrame(request));
      if (reader.next()) service.handle(session, reader);
    }
    session.responses.length = 0;
    onTestFinished(() => service.close(session));
    return session;
  };
  const sessions = [watcher('eve', 256), watcher('eve', 256), watcher('ann', 1)];
  const received = (): number[] => sessions.map(({ responses }) => responses.length);
  const change = (): void => {
    ring.append(CHANGE_SET, 1n, Buffer.alloc(50_000, '0'));
    ring.publish();
    ring.readerWakeups.notify();
  };
  ring.complete(ring.lastTicket);
  ring.readerWakeups.notify();
  await expect.poll(received).toEqual([1, 1, 1]);
  change();
  await expect.poll(received).toEqual([2, 1, 2]);
  change();
  await expect.poll(received).toEqual([2, 2, 3]);
  timers.advance(10);
  expect(received()).toEqual([3, 2, 3]);
});

test('a near cache is told to forget its keys when the firewall denies get', async () => {
  const ring = ChangeRing.create(2);
  const service = new WatchService({
    ring,
    timers: new ManualTimers(),
    defaultLevel: () => 'one',
    onFailure: () => expect.unreachable(),
  });
  const grants = [{ allow: ['read'] }];
  const session = new RecordingSession(await principalWith(grants));
  session.execution.slot = 0;
  const reader = new RequestReader(requestFrame({ id: 1, opcode: OP_CHANGES }));
  if (reader.next()) service.handle(session, reader);
  onTestFinished(() => service.close(session));
  ring.complete(ring.lastTicket);
  ring.readerWakeups.notify();
  await expect.poll(() => session.responses.length).toBe(1);
  session.principal = await principalWith(grants, { 'denied-commands': ['get'] });
  ring.readerWakeups.notify();
  await expect.poll(() => session.responses[1]?.body[0]).toBe(CHANGE_RESET);
});
