import { expect, test } from 'vitest';
import { PERMISSION } from '../../../src/protocol/commands.js';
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
