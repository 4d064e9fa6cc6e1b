/** A long call that has to wait starts again, which must not go on for ever. */
import { expect, test } from 'vitest';
import type { Quota } from '../../../../src/base/databases.js';
import { MIB } from '../../../../src/base/sizes.js';
import { DEFAULT_WORK_LIMITS } from '../../../../src/base/workBudget.js';
import type { LogLink } from '../../../../src/pipeline/executor.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import { ExclusiveSection } from '../../../../src/store/exclusiveSection.js';
import { CallFixture, call } from '../../../support/callFixture.js';
import { unreadLog } from '../../../support/unreadLog.js';

const WORK = { ...DEFAULT_WORK_LIMITS, maxCallMs: 7500 };

async function start(log?: LogLink, quotas?: Quota[]): Promise<CallFixture> {
  const f = new CallFixture(1, undefined, undefined, log, undefined, quotas, WORK);
  await loadScriptEngine();
  await new Promise<void>((resolve) => f.pipeline.calls.whenLoaded(resolve));
  return f;
}

/** Runs `last` after much work. Each attempt takes a second, and calls `meanwhile`. */
function runLong(f: CallFixture, last: string, meanwhile?: () => void): string[] {
  const script = `for n = 1, 2e6 do end redis.call('strlen', 'x') for n = 1, 2e5 do end ${last}`;
  const stop = f.afterCommands(() => {
    if (f.engine.row.name !== 'strlen') return;
    f.timers.advance(1000);
    meanwhile?.();
  });
  const outcomes = f.runFor(500, [call(['eval', script, '0'])]);
  stop();
  return outcomes;
}

test('a long call ends although other threads keep entering the exclusive section', async () => {
  const f = await start();
  const section = new ExclusiveSection(f.other.lane);
  const outcomes = runLong(f, "return redis.call('incr', 'n')", () => {
    if (section.enter() !== 'taken') f.timers.after(1, () => section.leave());
  });
  expect(outcomes).toEqual([':1']);
});

test('a long call gives up if the feed stays full', async () => {
  const f = await start(unreadLog());
  f.store.openFeeds(0);
  f.store.publish(true);
  for (let n = 0; n < 4; n++) f.run(call(['set', 'filler', 'x'.repeat(0.9 * MIB)]));
  expect(runLong(f, "redis.call('set', 'a', string.rep('x', 9e5))")).toEqual(['BUSY']);
});

test('a long call is refused by a full quota whose sweep takes several slices', async () => {
  const f = await start(undefined, [{ database: 0, bytes: 12 * MIB, mode: 'noeviction' }]);
  const fill = "for n = 1, 5000 do redis.call('setex', ARGV[1] .. n, 9999, '') end return 1";
  let rounds = 0;
  while (f.runFor(20, [call(['eval', fill, '0', `${rounds++}:`])])[0] === ':1');
  // The sweep earns its tokens again.
  f.timers.advance(2000);
  expect(runLong(f, "redis.call('set', 'a', string.rep('x', 9e5))")).toEqual(['NO_SPACE']);
});
