import { rmSync, writeFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { watchKeys } from '../../../../src/cluster/transport/keyWatch.js';
import { HandTimers } from '../../../support/handTimers.js';
import { newFolder } from '../../persistence/support/files.js';

test('a file of keys that is lost is told of once, and read when it is back', () => {
  const file = `${newFolder()}/keys`;
  const write = (byte: number): void =>
    writeFileSync(file, Buffer.alloc(32, byte).toString('base64'), { mode: 0o600 });
  const [timers, warn, changed] = [new HandTimers(), vi.fn(), vi.fn()];
  write(1);
  watchKeys(file, { timers, changed, log: { warn, info() {} } });
  rmSync(file);
  timers.pass(10_000);
  expect([warn.mock.calls.length, changed.mock.calls.length]).toEqual([1, 0]);
  write(2);
  timers.pass(10_000);
  expect([warn.mock.calls.length, changed.mock.calls.length]).toEqual([1, 1]);
});
