import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import type { Shell } from '../../../src/cli/context.js';
import { createProgressBar } from '../../../src/cli/import/progressBar.js';

const DISABLE_LINE_WRAP = '\u001b[?7l';

test('the bar keeps line wrapping on, because Ctrl-C would not restore it', () => {
  const stderr = Object.assign(new PassThrough(), { isTTY: true, columns: 80 });
  const bar = createProgressBar({ stderr } as unknown as Shell);
  bar.start(10, 0);
  const drawn = String(stderr.read());
  bar.stop();
  expect(drawn).toContain('0 of 10 keys');
  expect(drawn).not.toContain(DISABLE_LINE_WRAP);
});
