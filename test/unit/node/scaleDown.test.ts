import { setImmediate as tick } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { HttpStatusError } from '../../../src/cluster/discovery/httpStatusError.js';
import { leaveIfScaledDown, type PodFate, podFateOf } from '../../../src/node/scaleDown.js';
import { ManualTimers } from '../../support/manualTimers.js';

describe('the fate of a pod', () => {
  it.each([
    [{ replicas: 3 }, 2, 'restart'],
    [{ replicas: 3 }, 3, 'scale-down'],
    [{ replicas: 0 }, 0, 'all-stop'],
    [{ replicas: 3, ordinals: { start: 1 } }, 3, 'restart'],
    [{ replicas: 3, ordinals: { start: 1 } }, 0, 'scale-down'],
  ])('with the spec %j and ordinal %d is %s', (spec, ordinal, fate) => {
    expect(podFateOf({ spec }, ordinal)).toBe(fate);
  });

  it('is all-stop while the StatefulSet is being deleted', () => {
    const metadata = { deletionTimestamp: '2026-01-01T00:00:00Z' };
    expect(podFateOf({ metadata, spec: { replicas: 1 } }, 2)).toBe('all-stop');
  });

  it.each([null, {}, { spec: { replicas: '3' } }])('is not guessed from %j', (body) => {
    expect(() => podFateOf(body, 5)).toThrow('malformed');
  });
});

/**
 * Stops a node in virtual time. The API server gives `responses` in turn and repeats the last one.
 * Decommissioning is refused `refusals` times, and ends 30 s after the stop unless it `hangs`.
 */
async function stop(responses: (PodFate | Error)[], { refusals = 0, hangs = false } = {}) {
  const timers = new ManualTimers();
  const seen = { reads: 0, hasStarted: false, hasLeft: false, warnings: [] as string[] };
  let starts = 0;
  const { promise: done, resolve } = deferred();
  timers.after(30_000, () => {
    seen.hasLeft = seen.hasStarted && !hangs;
    if (seen.hasLeft) resolve();
  });
  const start = (): string | undefined => {
    seen.hasStarted = ++starts > refusals;
    return seen.hasStarted ? undefined : 'no majority';
  };
  const readFate = async (): Promise<PodFate> => {
    const response = responses[seen.reads++] ?? responses.at(-1);
    if (typeof response === 'string') return response;
    throw response;
  };
  const ignore = (): void => {};
  const warn = (_: object, message: string): void => void seen.warnings.push(message);
  const log = { debug: ignore, info: ignore, error: ignore, warn };
  let hasStopped = false;
  void leaveIfScaledDown({ readFate, decommission: { start, done }, timers, log }).then(() => {
    hasStopped = true;
  });
  for (let second = 0; second < 60 && !hasStopped; second++) {
    timers.advance(1000);
    await tick();
  }
  return { ...seen, hasStopped };
}

function deferred(): { promise: Promise<void>; resolve: () => void } {
  let resolve = (): void => {};
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

describe('a stopping node', () => {
  const down = new Error('connection refused');
  const denied = new HttpStatusError(403, '');
  const stayed = { hasStopped: true, hasStarted: false };
  const left = { hasStopped: true, hasLeft: true };

  it.each(['restart', 'all-stop'] as const)('stays a member on %s', async (fate) => {
    expect(await stop([fate])).toMatchObject({ ...stayed, warnings: [] });
  });

  it('stays a member if the API server does not respond to four requests', async () => {
    expect(await stop([down])).toMatchObject({ ...stayed, reads: 4 });
  });

  it('asks Kubernetes 1.34 again only after the Retry-After of a 429', async () => {
    const throttled = (seconds: number): Error => new HttpStatusError(429, '', seconds * 1000);
    expect(await stop([throttled(4), 'scale-down'])).toMatchObject(left);
    expect(await stop([throttled(32)])).toMatchObject({ ...stayed, reads: 1 });
    expect(await stop(['scale-down', throttled(32)])).toMatchObject({ ...left, reads: 2 });
  });

  it('does not repeat a request that was denied', async () => {
    expect(await stop([denied])).toMatchObject({ ...stayed, reads: 1 });
  });

  it('leaves if a later request shows a scale-down', async () => {
    expect(await stop([down, new HttpStatusError(503, ''), 'scale-down'])).toMatchObject(left);
  });

  it.each([down, 'restart'] as const)('keeps leaving after the response "%s"', async (next) => {
    expect(await stop(['scale-down', next])).toMatchObject(left);
  });

  it('retries a refused decommission, and warns once', async () => {
    const warnings = ['decommissioning was refused; retrying'];
    expect(await stop(['scale-down'], { refusals: 3 })).toMatchObject({ ...left, warnings });
  });

  it.each([denied, 'all-stop'] as const)('gives up leaving after "%s"', async (next) => {
    const outcome = await stop(['scale-down', 'scale-down', next], { hangs: true });
    expect(outcome).toMatchObject({ hasStopped: true, hasStarted: true, reads: 3 });
  });
});
