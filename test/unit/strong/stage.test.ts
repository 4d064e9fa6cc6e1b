/** The requests of lock waiters, when their connections close. */
import { expect, it } from 'vitest';
import { lockRequest } from '../../../src/protocol/lock.js';
import { requestFrame } from '../../../src/protocol/request.js';
import { RequestReader } from '../../../src/protocol/requestReader.js';
import { FLAG_CURSOR, OP_LOCK, OP_UNLOCK } from '../../../src/protocol/wire.js';
import { CLIENT, PEER } from '../../../src/security/principal.js';
import { StrongStage } from '../../../src/strong/stage.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';

const harness = new PipelineHarness();
const LOCK = [OP_LOCK, 7n];

it.each([
  ['a client is dropped', CLIENT, false, [LOCK, [OP_UNLOCK, 7n]]],
  ['a client of a draining node keeps its place', CLIENT, true, [LOCK]],
  ['a peer keeps its place', PEER, false, [LOCK]],
])('when its connection closes, the waiter of %s', (_, principal, isDraining, expected) => {
  const submitted: unknown[] = [];
  const submit = (frame: Uint8Array): void => {
    for (const reader = new RequestReader(frame); reader.next(); )
      submitted.push([reader.opcode, reader.field(FLAG_CURSOR)]);
  };
  const stage = new StrongStage({
    onCostlyScan: () => undefined,
    connect: () => submit,
    timers: harness.timers,
    maxPipelinedBytes: 2 ** 20,
    isDraining: () => isDraining,
  });
  const session = harness.session(principal);
  const wait = { holdMs: 1000, attempt: 7 };
  stage.request(session, requestFrame(lockRequest('job', 'owner', 1000, { wait })));
  // A drain does not wait for it.
  expect(stage.idle).toBe(true);
  stage.close(session);
  harness.timers.runUntilIdle();
  expect(submitted).toEqual(expected);
});
