/** The summary that `orlop import`, `orlop export` and `orlop warm` print. */
import { printResult, type Shell } from '../context.js';
import { evictionsText } from '../evictions.js';
import { counted } from '../formatValue.js';

/** `verb` names `count`, also as its JSON field. `skipped` has the number of keys by reason. */
export function printSummary(
  shell: Shell,
  verb: 'imported' | 'exported' | 'copied',
  count: number,
  skipped: ReadonlyMap<string, number>,
  evicted: number,
  sample?: { readonly compared: number; readonly different: number },
): void {
  const omitted = { skipped: Object.fromEntries(skipped), evicted: evicted || undefined };
  const lines = [...skipped].map(([reason, keys]) => `skipped ${keys} ${reason}`);
  const text =
    [`${verb} ${counted(count, 'key')}`, ...lines.sort()].join('\n') +
    evictionsText(evicted) +
    (sample ? `\ncompared a sample of ${sample.compared} keys: ${sample.different} differ` : '');
  printResult(shell, { [verb]: count, ...omitted, ...sample }, text);
}
