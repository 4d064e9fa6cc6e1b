/** `orlop import --check`: reports what would not work on Orlop, without reading any value. */
import { formatSize } from '../../base/sizes.js';
import { normalizeEvents } from '../../config/keyspaceEvents.js';
import { hasCommand } from '../../redis/port/dispatch.js';
import { counted, escapeControls } from '../formatValue.js';
import { formatTable } from '../table.js';
import {
  type CopyOptions,
  isLoss,
  reasonToSkip,
  skipReasonOf,
  TOO_LARGE,
  tally,
} from './keyCopier.js';
import type { KeyInfo } from './redisSource.js';
import type { Page, SourceScan } from './sourceScan.js';

export interface CheckOptions extends Pick<CopyOptions, 'maxBytes' | 'onSkip'> {
  /** The `--max-value` of the nodes. */
  readonly maxValueBytes: number;
}

/** The keys of one type in one database. `bytes` is their memory in Redis. */
interface KeyGroup {
  readonly database: number;
  readonly target: number;
  readonly type: string;
  keys: number;
  bytes: number;
}

export interface CheckReport {
  readonly keys: readonly KeyGroup[];
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Sent by an import or by resharding. */
const NOT_FROM_APPLICATIONS = new Set(['asking', 'restore-asking']);

/** In a cluster, these can fail with keys of several slots. The source counts only the calls. */
const NEEDS_ONE_SLOT = new Set(
  `eval evalsha eval_ro evalsha_ro multi watch rename renamenx copy msetnx bitop pfmerge rpoplpush
  brpoplpush lmove blmove smove sdiff sinter sunion sdiffstore sinterstore sunionstore zdiff zinter
  zunion zdiffstore zinterstore zunionstore zrangestore`.split(/\s+/),
);

/** Why an import would skip a key, if it would. */
async function examine(page: Page, info: KeyInfo, { maxBytes, maxValueBytes }: CheckOptions) {
  const reason = reasonToSkip(info, page.target, maxBytes);
  if (reason !== undefined) return reason;
  // The limit applies to each element of a collection, and those are not read.
  if (info.type !== 'string') return undefined;
  return (await page.source.stringLength(info)) > maxValueBytes ? TOO_LARGE : undefined;
}

function addToGroup(groups: Map<string, KeyGroup>, page: Page, { type, bytes }: KeyInfo): void {
  const { database, target } = page;
  const name = `${database} ${type}`;
  const group = groups.get(name) ?? { database, target, type, keys: 0, bytes: 0 };
  groups.set(name, group);
  group.keys++;
  group.bytes += bytes;
}

/** The commands that the source has run and Orlop lacks, the most frequent first. */
async function checkCommands(scan: SourceScan) {
  const servers = await scan.servers();
  const totals = new Map<string, number>();
  for (const server of servers)
    for (const [name, calls] of await server.commandCalls()) tally(totals, name, calls);
  const problems: string[] = [];
  const warnings: string[] = [];
  for (const [name, calls] of [...totals].sort((a, b) => b[1] - a[1])) {
    if (calls === 0 || hasCommand(name) || NOT_FROM_APPLICATIONS.has(name)) continue;
    const command = escapeControls(name.replace('|', ' ').toUpperCase());
    const text = `command ${command} is not supported (${counted(calls, 'call')})`;
    if (await servers[0]?.isAdministrative(name)) warnings.push(`the administrative ${text}`);
    else problems.push(`the ${text}`);
  }
  const multiKey = [...totals].filter(([name, calls]) => calls > 0 && NEEDS_ONE_SLOT.has(name));
  // The applications of a Redis Cluster have hash tags already.
  if (multiKey.length > 0 && (await servers[0]?.slotOwners()) === undefined) {
    const names = multiKey.map(([name]) => name.toUpperCase()).sort();
    warnings.push(
      `the source has run ${names.join(', ')}: on more than one node, their keys need a common ` +
        'hash tag, unless you first run "orlop cluster unshard" for their database',
    );
  }
  const events = escapeControls((await servers[0]?.keyspaceEvents()) ?? '');
  const advice = `start Orlop with --notify-keyspace-events ${normalizeEvents(events)}`;
  if (events !== '') warnings.push(`Redis sends keyspace notifications; ${advice}`);
  return { problems, warnings };
}

export async function checkSource(
  scan: SourceScan,
  pages: AsyncIterable<Page>,
  options: CheckOptions,
): Promise<CheckReport> {
  const { problems, warnings } = await checkCommands(scan);
  const groups = new Map<string, KeyGroup>();
  /** The number of keys that an import would skip, by reason. */
  const skipped = new Map<string, number>();
  const count = async (page: Page, key: Buffer): Promise<void> => {
    const examined = page.source.describe(key).then((info) => {
      if (info.type !== 'none') addToGroup(groups, page, info);
      return examine(page, info, options);
    });
    const reason = await examined.catch(skipReasonOf);
    if (reason === undefined || !isLoss(reason)) return;
    tally(skipped, reason);
    options.onSkip(key, reason);
  };
  for (const { database, target } of await scan.databases()) {
    if (target === undefined) problems.push(scan.map.whyUnplaced(database));
  }
  for await (const page of pages) await Promise.all(page.keys.map((key) => count(page, key)));
  for (const [reason, keys] of [...skipped].sort())
    problems.push(`an import would skip ${counted(keys, 'key')} ${reason}`);
  const keys = [...groups.values()].sort(
    (a, b) => a.database - b.database || a.type.localeCompare(b.type),
  );
  return { keys, problems, warnings };
}

export function reportText({ keys, problems, warnings }: CheckReport): string {
  const rows = keys.map(({ database, target, type, keys: count, bytes }) =>
    [database, target, escapeControls(type), count, formatSize(bytes)].map(String),
  );
  return [
    formatTable([['DATABASE', 'IN ORLOP', 'TYPE', 'KEYS', 'MEMORY IN REDIS'], ...rows]),
    '',
    ...problems.map((problem) => `problem: ${problem}`),
    ...warnings.map((warning) => `warning: ${warning}`),
    `found ${counted(problems.length, 'problem')}`,
  ].join('\n');
}
