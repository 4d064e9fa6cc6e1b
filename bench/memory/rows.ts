/** Formats the memory benchmark's results as JSON rows and tables. */
import { formatSize } from '../../src/base/sizes.js';
import { table, usText } from '../lib/report.js';
import type { InterferenceResult, LiveResult, SmallResult } from './live.js';
import type { OverheadResult } from './overhead.js';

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

/** Resident memory beyond `--memory`, at the end of a load and after a rest. */
export interface MemberRow {
  readonly bench: 'member';
  readonly system: string;
  readonly loadedMib: number;
  readonly restedMib: number;
}

export type MemoryRow = OverheadRow | LiveRow | InterferenceRow | MemberRow;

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

export function overheadTable(results: readonly OverheadResult[]): string {
  const head = ['server', 'value', 'TTL', 'items', 'resident', 'accounted', 'slopes', 'full'];
  const lines = results.map((result) => {
    const row = overheadRow(result);
    return [
      row.server,
      `${row.valueBytes} B`,
      row.ttl ? 'yes' : 'no',
      String(row.items),
      row.residentPerItem.toFixed(1),
      row.accountedPerItem.toFixed(1),
      `${row.residentSlopePerItem.toFixed(1)}, ${row.accountedSlopePerItem.toFixed(1)}`,
      row.fullPerItem?.toFixed(1) ?? '–',
    ];
  });
  return `${table(head, lines)}\nbytes per item beyond key and value`;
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

export function liveTable(results: readonly LiveResult[]): string {
  const head = ['values', 'through', 'memory', 'written', 'items', 'live', 'by counters'];
  const lines = results.map((result) => {
    const row = liveRow(result);
    return [
      row.mix,
      row.through,
      formatSize(row.memoryBytes),
      formatSize(row.writtenBytes),
      String(row.items),
      percent(row.liveShare),
      percent(row.countedShare),
    ];
  });
  return table(head, lines);
}

export function interferenceTable(result: InterferenceResult): string {
  const line = (name: string, small: SmallResult): string[] => [
    name,
    String(small.reads),
    percent(small.hitRatio),
    usText(small.p50Us),
    usText(small.p99Us),
  ];
  const head = ['reads of 100 B', 'reads', 'hits', 'p50 of 64, µs', 'p99 of 64, µs'];
  return table(head, [
    line('alone', result.alone),
    line(`beside ${result.mix.name}`, result.beside),
  ]);
}

/** A JSON array with one row per line. */
export function memoryJson(rows: readonly MemoryRow[]): string {
  return `[\n${rows.map((row) => `  ${JSON.stringify(row)}`).join(',\n')}\n]\n`;
}
