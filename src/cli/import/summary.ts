/** The summary that `orlop import`, `orlop export` and `orlop warm` print. */
import { evictionOmissions } from '../../protocol/http/omissions.js';
import { printResult, reportOmissions, type Shell } from '../context.js';
import { counted } from '../formatValue.js';
import type { Comparison } from './sampleComparison.js';

export interface CopyResult {
  /** Names `count`, also as its JSON field. */
  readonly verb: 'imported' | 'exported' | 'copied';
  readonly count: number;
  /** The number of keys by reason. */
  readonly skipped: ReadonlyMap<string, number>;
  /** Whether the target lacks the keys that were skipped for a reason. */
  readonly isLoss: (reason: string) => boolean;
  /** Undefined if it is unknown. */
  readonly evicted: number | undefined;
  readonly sample?: Comparison | undefined;
  /** Those that the other fields do not show. */
  readonly omissions?: readonly string[];
}

/** Also sets the exit code. */
export function printSummary(shell: Shell, result: CopyResult): void {
  const { verb, count, skipped, isLoss, evicted, sample, omissions = [] } = result;
  const omitted = { skipped: Object.fromEntries(skipped), evicted: evicted || undefined };
  const lines = [
    `${verb} ${counted(count, 'key')}`,
    ...[...skipped].map(([reason, keys]) => `skipped ${keys} ${reason}`).sort(),
    ...(sample ? [`compared a sample of ${sample.compared} keys: ${sample.different} differ`] : []),
  ];
  printResult(shell, { [verb]: count, ...omitted, ...sample }, lines.join('\n'));
  const losses = [...skipped].filter(([reason]) => isLoss(reason));
  reportOmissions(shell, [
    ...losses.map(([reason, keys]) => `skipped ${counted(keys, 'key')} ${reason}`).sort(),
    ...evictionOmissions(evicted),
    ...(sample?.different ? [`the two sides differ in ${counted(sample.different, 'key')}`] : []),
    ...omissions,
  ]);
}
