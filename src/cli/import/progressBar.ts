import progress from 'cli-progress';
import type { Shell } from '../context.js';

/** A bar that counts keys. It draws on standard error, and only if that is a terminal. */
export function createProgressBar(shell: Shell): progress.SingleBar {
  const format = '{bar} {percentage}% | {value} of {total} keys | {duration_formatted}';
  // By default the library turns the terminal's line wrapping off, and Ctrl-C would leave it so.
  const options = { stream: shell.stderr, format, clearOnComplete: true, linewrap: true };
  return new progress.SingleBar(options, progress.Presets.shades_classic);
}
