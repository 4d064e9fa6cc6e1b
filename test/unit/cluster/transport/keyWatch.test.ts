import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { expect, test, vi } from 'vitest';
import { watchKeys } from '../../../../src/cluster/transport/keyWatch.js';
import { parseKeys } from '../../../../src/config/keys.js';
import { ManualTimers } from '../../../support/manualTimers.js';
import { newFolder } from '../../persistence/support/files.js';

test('a missing or insecure key file is logged once, and reloaded when it is repaired', () => {
  const file = `${newFolder()}/keys`;
  const write = (byte: number): void =>
    writeFileSync(file, Buffer.alloc(32, byte).toString('base64'), { mode: 0o600 });
  const [timers, error, changed] = [new ManualTimers(), vi.fn(), vi.fn()];
  write(1);
  const format = { description: 'cluster keys', parse: parseKeys };
  watchKeys(file, { ...format, timers, onChange: changed, log: { error, info() {} } });
  rmSync(file);
  timers.advance(10_000);
  expect([error.mock.calls.length, changed.mock.calls.length]).toEqual([1, 0]);
  write(2);
  timers.advance(10_000);
  expect([error.mock.calls.length, changed.mock.calls.length]).toEqual([1, 1]);
  write(3);
  chmodSync(file, 0o644);
  timers.advance(10_000);
  expect([error.mock.calls.length, changed.mock.calls.length]).toEqual([2, 1]);
  chmodSync(file, 0o600);
  timers.advance(10_000);
  expect([error.mock.calls.length, changed.mock.calls.length]).toEqual([2, 2]);
});
