import type { World } from './world.js';

/** The result of running one seed. */
export interface Report {
  readonly seed: number;
  readonly nodes: number;
  /** Number of acknowledged operations. */
  readonly acked: number;
  /** How often each enabled kind of fault fired. */
  readonly faultsFired: Readonly<Record<string, number>>;
  readonly simulatedMs: number;
  readonly events: number;
  /** Hash of all delivered datagrams and their delivery times. */
  readonly hash: string;
  /** The run asserts its own progress, so it needs no number of operations. */
  readonly isScripted?: boolean;
  readonly violations: readonly string[];
}

/** Ends the processes of a run, and reports on it. */
export function reportOn(
  world: World,
  result: Pick<Report, 'acked' | 'faultsFired' | 'isScripted'>,
  violations: Iterable<string>,
): Report {
  const { seed, hosts, nowMs: simulatedMs, scheduler, trace } = world;
  const found = [...new Set(violations)];
  for (const host of hosts.values()) host.crash(false);
  const run = { seed, nodes: hosts.size, simulatedMs, events: scheduler.count, hash: trace.hash };
  return { ...run, ...result, violations: found };
}

/** Ends the processes of a run that has asserted its own progress, and reports on it. */
export function scriptedReport(
  world: World,
  result: Pick<Report, 'seed' | 'acked' | 'faultsFired' | 'violations'>,
): Report {
  const { hosts, nowMs: simulatedMs, scheduler, trace } = world;
  for (const host of hosts.values()) host.crash(false);
  const run = { nodes: hosts.size, simulatedMs, events: scheduler.count, hash: trace.hash };
  return { ...result, ...run, isScripted: true };
}

/** A run with fewer acknowledged operations proves too little and fails. */
export const ACKED_MIN = 1_000;

/** Lists the reasons why a run failed; empty if it passed. */
export function problemsOf({ acked, faultsFired, violations, isScripted }: Report): string[] {
  const unfired = Object.entries(faultsFired)
    .filter(([, times]) => times === 0)
    .map(([fault]) => `the fault ${fault} never fired`);
  const tooFew =
    acked < ACKED_MIN && !isScripted ? [`only ${acked} operations were acknowledged`] : [];
  return [...violations, ...unfired, ...tooFew];
}
