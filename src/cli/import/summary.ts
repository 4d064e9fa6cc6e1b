/** The summary that `orlop import` and `orlop warm` print. */
import { evictionsText } from '../evictions.js';
import { jsonText } from '../formatValue.js';

/** `verb` names `count`, also as its JSON field. `skipped` has the number of keys by reason. */
export function summaryText(
  verb: 'imported' | 'copied',
  count: number,
  skipped: ReadonlyMap<string, number>,
  evicted: number,
  asJson: boolean | undefined,
  sample?: { readonly compared: number; readonly different: number },
): string {
  if (asJson)
    return jsonText({
      [verb]: count,
      skipped: Object.fromEntries(skipped),
      evicted: evicted || undefined,
      ...sample,
    });
  const lines = [...skipped].map(([reason, keys]) => `skipped ${keys} ${reason}`);
  return (
    [`${verb} ${count} ${count === 1 ? 'key' : 'keys'}`, ...lines.sort()].join('\n') +
    evictionsText(evicted) +
    (sample ? `\ncompared a sample of ${sample.compared} keys: ${sample.different} differ` : '')
  );
}
