/** Describes the result of a restore, for the command line and the console. */
import { evictionOmissions } from './omissions.js';
import type * as schemas from './responseSchemas.js';
import type { DocumentOf } from './responseSchemas.js';

/**
 * The JSON reply to a completed restore. An item is `older` if the stored version is the same or
 * newer, or if it is a strong key that needed no write. It is `refused` if it is too large or
 * malformed, has siblings without multi-master or, when merging, carries a future timestamp.
 */
export type RestoreSummary = DocumentOf<typeof schemas.RestoreSummary>;

export interface RestoreContext {
  readonly merge: boolean;
  /** The copies that the nodes have evicted meanwhile, if that is known. */
  readonly evicted?: number | undefined;
  /** How the user asks to overwrite strong keys, such as `add --overwrite-strong`. */
  readonly overwriteHint: string;
}

export interface RestoreOutcome {
  readonly text: string;
  /** The parts that were asked for and not done. Empty if the restore is complete. */
  readonly omissions: string[];
  readonly notes: string[];
}

const counted = (...parts: (readonly [count: number | undefined, what: string])[]): string[] =>
  parts.flatMap(([count, what]) => (count ? [`${count} ${what}`] : []));

const ALREADY_STORED =
  'skipped, because the cluster already has the same value, or a later write or delete';
const MERGE_NOTE =
  'a merge does not undo deletes or clears that the nodes remember; to get such keys back, ' +
  'restore their database or prefix without merging';
const STRONG_NOTE =
  'strong keys have their values of the backup’s time: a counter among them repeats the numbers ' +
  'that it has issued since, also as fencing tokens';

export function describeRestore(summary: RestoreSummary, context: RestoreContext): RestoreOutcome {
  const { items, restored, unselected = 0 } = summary;
  const rest = counted(
    [summary.older, ALREADY_STORED],
    [summary.expired, 'expired'],
    [summary.skipped, 'left out, because they belong to other nodes'],
    [unselected, 'not selected'],
  );
  const kept =
    'strong keys were kept, because they have changed since the backup, and counters or fencing ' +
    `tokens would move back; to set them back, ${context.overwriteHint}`;
  const omissions = [
    ...(items > 0 && unselected === items ? ['the backup has no key that was selected'] : []),
    ...counted(
      [summary.refused, 'rejected as too large, over a quota or with a future timestamp'],
      [summary.strong_kept, kept],
    ),
    ...evictionOmissions(context.evicted),
  ];
  const notes = [
    ...(context.merge ? [MERGE_NOTE] : []),
    ...(summary.strong_restored ? [STRONG_NOTE] : []),
  ];
  return { text: [`${restored} of ${items} items restored`, ...rest].join('; '), omissions, notes };
}
