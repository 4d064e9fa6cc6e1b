import { expect, test } from 'vitest';
import { authorize } from '../../../src/pipeline/stages/authorization.js';
import { PERMISSION } from '../../../src/protocol/commands.js';
import type { Request } from '../../../src/protocol/request.js';
import { statusName } from '../../../src/protocol/status.js';
import { transactionRequest } from '../../../src/protocol/transactionBuilder.js';
import { frameOf } from '../../e2e/support/rawSocket.js';
import { principalWith } from '../../support/accessHarness.js';
import { callRequest } from '../../support/calls.js';
import { PipelineHarness } from '../../support/pipelineHarness.js';
import { CLOSE_MALFORMED, concat, encodeFrame, FLAG, OP, STATUS } from '../../support/wire.js';

/** A read-only session, and the frames that reach the stage after authorization. */
function setup() {
  const harness = new PipelineHarness();
  const session = harness.session({ kind: 'client', permissions: PERMISSION.get });
  const passed: Uint8Array[] = [];
  harness.pipeline.use(() => ({
    request(_session: unknown, frame: Uint8Array) {
      passed.push(Uint8Array.from(frame));
      return frame;
    },
  }));
  const submit = (frame: Uint8Array): Record<number, number> => {
    harness.pipeline.submit(session, frame);
    harness.timers.runUntilIdle();
    return Object.fromEntries(session.responses.map(({ id, status }) => [id, status]));
  };
  return { session, passed, submit };
}

const get = { op: OP.GET, key: 'k', id: 1 };
const set = { op: OP.SET, key: 'k', value: 'v', id: 2 };

test('forbidden requests reach no later stage; the rest of the frame does', () => {
  const { passed, submit } = setup();
  const peek = { ...get, id: 3, flags: FLAG.PEEK };
  expect(submit(encodeFrame([set, get, peek]))).toEqual({
    1: STATUS.NOT_FOUND,
    2: STATUS.FORBIDDEN,
    3: STATUS.FORBIDDEN,
  });
  expect(passed).toEqual([Uint8Array.from(encodeFrame([get]))]);
});

test('an invalid and forbidden request gets BAD_REQUEST and goes no further', () => {
  const { passed, submit } = setup();
  const invalid = { ...set, flags: FLAG.IF_ABSENT | FLAG.IF_PRESENT };
  expect(submit(encodeFrame([invalid]))).toEqual({ 2: STATUS.BAD_REQUEST });
  expect(passed).toEqual([]);
});

test('a malformed remainder after a forbidden request closes the session', () => {
  const { session, submit } = setup();
  expect(submit(concat([encodeFrame([set]), Uint8Array.of(1, 2, 3)]))[2]).toBe(STATUS.FORBIDDEN);
  expect(session.closeCodes).toEqual([CLOSE_MALFORMED]);
});

const WATCHED = [{ key: Buffer.from('k'), version: 0n }];
const TRANSACTIONS: Record<string, (commands: number) => Request> = {
  call: (commands) => callRequest(1, new Array(commands).fill('set k 1'), WATCHED),
  txn: (commands) =>
    transactionRequest({ onSuccess: new Array(commands).fill({ op: 'del', key: 'k' }) }),
};

test.each(Object.entries(TRANSACTIONS))(
  'a %s counts as its commands in rate limits, and as none if it is refused',
  async (_, transactionOf) => {
    const firewall = { 'per-user': { 'requests-per-second': 10 } };
    const principal = await principalWith([{ allow: ['read', 'write'] }], firewall);
    const session = new PipelineHarness().session(principal);
    const passes = (commands: number): boolean =>
      authorize(session, frameOf(transactionOf(commands))) !== undefined;
    expect([11, 6, 5, 4, 1].map(passes)).toEqual([false, true, false, true, false]);
    expect(session.responses.map(({ status }) => statusName(status))).toEqual(
      new Array(3).fill('RATE_LIMITED'),
    );
  },
);
