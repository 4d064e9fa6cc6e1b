/**
 * Formats the memory benchmark's results as JSON rows and tables, and checks them against goals.
 */
import { formatSize } from '../../src/base/sizes.js';
import { verdict } from '../lib/goals.js';
import { table, usText } from '../lib/report.js';
import type { InterferenceResult, LiveResult, SmallResult } from './live.js';
import type { OverheadResult } from './overhead.js';
import { worstOf } from './perItem.js';

/** The goal for per-item overhead... */
const OVERHEAD_BYTES_MAX = 36;
/** ...which applies to values up to this size. */
const GOAL_VALUE_BYTES_MAX = 200;

/** Sizes are in bytes. The `…PerItem` fields exclude key and value. */
export interface OverheadRow {
  readonly bench: 'overhead';
  readonly system: string;
  /** Name and version: `Valkey 9.1.0`. */
  readonly server: string;
  readonly valueBytes: number;
  readonly ttl: boolean;
  readonly items: number;
  readonly itemsFull: number | null;
  readonly residentPerItem: number;
  readonly accountedPerItem: number;
  readonly residentSlopePerItem: number;
  readonly accountedSlopePerItem: number;
  readonly fullPerItem: number | null;
}

/** Utilization after churn. Shares range from 0 to 1. */
export interface LiveRow {
  readonly bench: 'live';
  readonly system: 'orlop';
  readonly through: 'arena' | 'node';
  readonly mix: string;
  readonly memoryBytes: number;
  readonly writtenBytes: number;
  readonly items: number;
  readonly reachableBytes: number;
  readonly segmentBytes: number;
  readonly liveShare: number;
  /** Utilization according to the core's counters, which include unreclaimed expired items. */
  readonly countedShare: number;
}

/** Reads of small values, without and with concurrent large writes. */
export interface InterferenceRow {
  readonly bench: 'beside';
  readonly system: 'orlop';
  readonly mix: string;
  readonly hitRatioAlone: number;
  readonly hitRatioBeside: number;
  readonly p50UsAlone: number;
  readonly p50UsBeside: number;
  readonly p99UsAlone: number;
  readonly p99UsBeside: number;
}

export type MemoryRow = OverheadRow | LiveRow | InterferenceRow;

/** The utilization goals for the small and large mixes. */
const LIVE_SHARE_MIN = { small: 0.9, large: 0.85 } as const;
/** Small values must keep this fraction of their baseline hit ratio during large writes. */
const HIT_RATIO_SHARE_MIN = 0.98;

const tenths = (value: number): number => Number(value.toFixed(1));
const tenThousandths = (value: number): number => Number(value.toFixed(4));

/** Rounds the measurements to a meaningful precision. */
export function overheadRow(result: OverheadResult): OverheadRow {
  const { overhead } = result;
  return {
    bench: 'overhead',
    system: result.system,
    server: result.server,
    valueBytes: result.valueBytes,
    ttl: result.hasTtl,
    items: result.items,
    itemsFull: result.itemsFull,
    residentPerItem: tenths(overhead.resident),
    accountedPerItem: tenths(overhead.accounted),
    residentSlopePerItem: tenths(overhead.residentSlope),
    accountedSlopePerItem: tenths(overhead.accountedSlope),
    fullPerItem: overhead.full === null ? null : tenths(overhead.full),
  };
}

/** Undefined if no goal applies to this result. */
export function meetsGoal({ system, valueBytes, overhead }: OverheadResult): boolean | undefined {
  if (system !== 'orlop' || valueBytes > GOAL_VALUE_BYTES_MAX) return undefined;
  return worstOf(overhead) <= OVERHEAD_BYTES_MAX;
}

/** All values are bytes per item beyond key and value. */
export function overheadTable(results: readonly OverheadResult[]): string {
  const head = ['server', 'value', 'TTL', 'items', 'resident', 'accounted', 'slopes', 'full'];
  const lines = results.map((result) => {
    const row = overheadRow(result);
    const met = meetsGoal(result);
    return [
      row.server,
      `${row.valueBytes} B`,
      row.ttl ? 'yes' : 'no',
      String(row.items),
      row.residentPerItem.toFixed(1),
      row.accountedPerItem.toFixed(1),
      `${row.residentSlopePerItem.toFixed(1)}, ${row.accountedSlopePerItem.toFixed(1)}`,
      row.fullPerItem?.toFixed(1) ?? '–',
      met === undefined ? '–' : verdict(met, `≤ ${OVERHEAD_BYTES_MAX}`),
    ];
  });
  return table([...head, 'goal'], lines);
}

export function liveRow(result: LiveResult): LiveRow {
  const { through, mix, memoryBytes, writtenBytes, reachable, segmentBytes } = result;
  return {
    bench: 'live',
    system: 'orlop',
    through,
    mix: mix.name,
    memoryBytes,
    writtenBytes,
    items: reachable.items,
    reachableBytes: reachable.bytes,
    segmentBytes,
    liveShare: tenThousandths(result.liveShare),
    countedShare: tenThousandths(result.countedBytes / segmentBytes),
  };
}

export function interferenceRow({ mix, alone, beside }: InterferenceResult): InterferenceRow {
  return {
    bench: 'beside',
    system: 'orlop',
    mix: mix.name,
    hitRatioAlone: tenThousandths(alone.hitRatio),
    hitRatioBeside: tenThousandths(beside.hitRatio),
    p50UsAlone: tenths(alone.p50Us),
    p50UsBeside: tenths(beside.p50Us),
    p99UsAlone: tenths(alone.p99Us),
    p99UsBeside: tenths(beside.p99Us),
  };
}

const percent = (part: number): string => `${(part * 100).toFixed(1)} %`;

export function meetsUtilizationGoal({ mix, liveShare }: LiveResult): boolean {
  return liveShare >= LIVE_SHARE_MIN[mix.isLarge ? 'large' : 'small'];
}

export function liveTable(results: readonly LiveResult[]): string {
  const head = ['values', 'through', 'memory', 'written', 'items', 'live', 'by counters'];
  const lines = results.map((result) => {
    const row = liveRow(result);
    const goal = LIVE_SHARE_MIN[result.mix.isLarge ? 'large' : 'small'];
    return [
      row.mix,
      row.through,
      formatSize(row.memoryBytes),
      formatSize(row.writtenBytes),
      String(row.items),
      percent(row.liveShare),
      percent(row.countedShare),
      verdict(meetsUtilizationGoal(result), `≥ ${percent(goal)}`),
    ];
  });
  return table([...head, 'goal'], lines);
}

/** Whether large writes leave the hit ratio of small values nearly unchanged. */
export function meetsInterferenceGoal({ alone, beside }: InterferenceResult): boolean {
  return beside.hitRatio >= alone.hitRatio * HIT_RATIO_SHARE_MIN;
}

export function interferenceTable(result: InterferenceResult): string {
  const line = (name: string, small: SmallResult, goal: string): string[] => [
    name,
    String(small.reads),
    percent(small.hitRatio),
    usText(small.p50Us),
    usText(small.p99Us),
    goal,
  ];
  const goal = verdict(
    meetsInterferenceGoal(result),
    `≥ ${percent(HIT_RATIO_SHARE_MIN)} of the hits`,
  );
  const head = ['reads of 100 B', 'reads', 'hits', 'p50 of 64, µs', 'p99 of 64, µs', 'goal'];
  return table(head, [
    line('alone', result.alone, '–'),
    line(`beside ${result.mix.name}`, result.beside, goal),
  ]);
}

/** A JSON array with one row per line. */
export function memoryJson(rows: readonly MemoryRow[]): string {
  return `[\n${rows.map((row) => `  ${JSON.stringify(row)}`).join(',\n')}\n]\n`;
}
