/**
 * A schedule lists the deviations from the default scheduling, in which a lane runs until it
 * finishes or waits and the first ready lane runs next. Text format:
 *
 *   57-1    at tick 57 no lane is running; run lane 1
 *   120>1   at tick 120 preempt the running lane; run lane 1
 *   400x1   at tick 400 kill the running lane; run lane 1
 *
 * Ticks count the memory accesses of all lanes and the stops at which no lane was running.
 */

/** The kind of lane switch: free choice, preemption or kill. */
export type SwitchKind = '-' | '>' | 'x';

export interface Decision {
  readonly tick: number;
  readonly kind: SwitchKind;
  /** The lane to run next. */
  readonly lane: number;
}

export type Schedule = readonly Decision[];

/** The number of preemptions and kills in a schedule. */
export function preemptionsOf(schedule: Schedule): number {
  return schedule.filter(({ kind }) => kind !== '-').length;
}

/** Formats a schedule for failure messages. */
export function formatSchedule(schedule: Schedule): string {
  return schedule.map(({ tick, kind, lane }) => `${tick}${kind}${lane}`).join(' ');
}

/** Parses the output of `formatSchedule`. Throws on invalid input. */
export function parseSchedule(text: string): Schedule {
  return text
    .split(/\s+/)
    .filter((word) => word !== '')
    .map((word) => {
      const match = /^(\d+)([->x])(\d)$/.exec(word);
      if (match === null) throw new Error(`invalid schedule decision "${word}"`);
      return { tick: Number(match[1]), kind: match[2] as SwitchKind, lane: Number(match[3]) };
    });
}
