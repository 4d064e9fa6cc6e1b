/** The timing of locks, over a scripted strong keyspace. test/sim/locks.test.ts has the queue. */

import { setImmediate } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { seededRandom } from '../../../src/base/random.js';
import { SlotTable } from '../../../src/base/slotTable.js';
import { acquireLock, type LockDeps, type LockOptions } from '../../../src/client/lock.js';
import { errorOfStatus } from '../../../src/protocol/errors.js';
import { responseMessage } from '../../../src/protocol/response.js';
import { ResponseReader } from '../../../src/protocol/responseReader.js';
import { STATUS } from '../../../src/protocol/status.js';
import { FLAG_IF_PRESENT, OP_LOCK, RESPONSE_VERSION } from '../../../src/protocol/wire.js';
import { ManualTimers } from '../../support/manualTimers.js';
import { track } from './support/fakeEnvironment.js';

/** One key without expiry. `fault` decides how the next requests end. */
function rig() {
  const timers = new ManualTimers();
  const state = {
    owner: undefined as unknown,
    version: 0n,
    delayMs: 0,
    fault: (): { status: number; isApplied: boolean } | undefined => undefined,
  };
  const submit: LockDeps['control']['submit'] = async (request, read) => {
    const { opcode, value: owner, flags = 0, limit: holdMs = 0 } = request;
    const fault = state.fault();
    const renews = (flags & FLAG_IF_PRESENT) !== 0;
    const succeeded = state.owner === owner || (state.owner === undefined && !renews);
    if (succeeded && fault?.isApplied !== false) {
      state.version++;
      state.owner = opcode === OP_LOCK ? owner : undefined;
    }
    const delayMs = state.delayMs + (succeeded || fault ? 0 : holdMs);
    if (delayMs > 0) await new Promise<void>((resolve) => timers.after(delayMs, resolve));
    if (fault !== undefined) throw errorOfStatus(fault.status);
    const granted = { status: STATUS.OK, flags: RESPONSE_VERSION, version: state.version };
    const refused = { status: renews && holdMs === 0 ? STATUS.NOT_FOUND : STATUS.EXISTS };
    const response = new ResponseReader();
    response.reset(responseMessage({ id: 0, opcode, ...(succeeded ? granted : refused) }));
    response.next();
    return read(response);
  };
  const deps = {
    control: { submit },
    name: 'test',
    clock: timers,
    timers,
    random: seededRandom(1),
    timeoutMs: 5000,
    held: new SlotTable(),
  };
  const lock = (options?: LockOptions) =>
    acquireLock(deps as LockDeps, 'job', { ttl: 3000, ...options });
  const run = async (spanMs: number): Promise<void> => {
    for (let ms = 0; ms < spanMs; ms += 50) {
      await setImmediate();
      timers.advance(50);
    }
    await setImmediate();
  };
  return { timers, state, lock, run };
}

describe('a lock', () => {
  it('renews itself, and aborts at 90 % of the lease from its last renewal request', async () => {
    const { state, lock, run } = rig();
    const { signal } = await lock();
    state.delayMs = 500;
    await run(4_200);
    // The renewal that was sent at 4000 ms succeeds at 4500 ms, and is the last.
    state.fault = () => ({ status: STATUS.UNAVAILABLE, isApplied: false });
    await run(2_450);
    expect(signal.aborted).toBe(false);
    await run(50);
    expect(signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it('is aborted after a pause before any timer has run', async () => {
    const { timers, lock } = rig();
    const held = await lock();
    const resumedMs = timers.monotonicMs() + 10_000;
    timers.monotonicMs = () => resumedMs;
    expect(held.signal.aborted).toBe(true);
  });

  it('asks again if its grant is read only after a pause', async () => {
    const [kept, lost] = [rig(), rig()];
    const calls = [kept, lost].map(({ state, lock }) => {
      state.delayMs = 4_000;
      const call = track(lock({ wait: '5s' }));
      state.delayMs = 0;
      return call;
    });
    lost.state.owner = 'another';
    await Promise.all([kept.run(6_000), lost.run(6_000)]);
    expect(calls[0]?.value?.signal.aborted).toBe(false);
    expect(calls[1]?.error).toMatchObject({ code: 'LOCK_TIMEOUT' });
  });

  it('aborts when another owner has the key, and does not release theirs', async () => {
    const { state, lock, run } = rig();
    const held = await lock();
    state.owner = 'another';
    await run(1_050);
    expect(held.signal.aborted).toBe(true);
    await held.release();
    expect(state.owner).toBe('another');
  });

  it('is acquired after an attempt that succeeded without a response', async () => {
    const { state, lock, run } = rig();
    const faults = [{ status: STATUS.OUTCOME_UNKNOWN, isApplied: true }];
    state.fault = () => faults.pop();
    const [held] = await Promise.all([lock(), run(100)]);
    expect(held.token).toBe(2n);
  });

  it('is not left behind by a call that fails with an unknown outcome', async () => {
    const { state, lock } = rig();
    const faults = [{ status: STATUS.OUTCOME_UNKNOWN, isApplied: true }];
    state.fault = () => faults.pop();
    await expect(lock({ wait: 0 })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    expect(state.owner).toBeUndefined();
  });

  it('stops waiting at `wait`, on its signal, and on an error that will not clear', async () => {
    const { state, lock, run } = rig();
    state.owner = 'another';
    const controller = new AbortController();
    const results = Promise.allSettled([lock({ wait: '1s' }), lock({ signal: controller.signal })]);
    await run(1_100);
    controller.abort('enough');
    await run(400);
    expect(await results).toMatchObject([
      { reason: { code: 'LOCK_TIMEOUT' } },
      { reason: 'enough' },
    ]);
    state.fault = () => ({ status: STATUS.FORBIDDEN, isApplied: false });
    await expect(lock()).rejects.toMatchObject({ code: 'FORBIDDEN' });
  });

  it.each([{ ttl: 10 }, { ttl: 'never' }, { wait: -1 }, { wait: 'soon' }, { tll: 1 }])(
    'refuses %o',
    async (options) => {
      await expect(rig().lock(options as LockOptions)).rejects.toMatchObject({
        code: 'INVALID_ARGUMENT',
      });
    },
  );
});
