/** Reads CPU time from /proc: that of another process, and the machine's steal time. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';

/** `USER_HZ`, which is 100 on every Linux platform that Node.js supports. */
const TICKS_PER_SECOND = 100;
/** Indexes after the process name; `utime` and `stime` are fields 14 and 15 in proc(5). */
const UTIME_FIELD = 11;
const STIME_FIELD = 12;
/** `cutime` and `cstime` follow them. */
const CHILDREN_OFFSET = 2;

/** Parses `/proc/PID/stat`: user plus system seconds over all threads. */
export function cpuSecondsIn(stat: string, offset = 0): number {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const ticks = Number(fields[UTIME_FIELD + offset]) + Number(fields[STIME_FIELD + offset]);
  if (!Number.isFinite(ticks)) throw new Error(`malformed /proc/PID/stat: ${stat}`);
  return ticks / TICKS_PER_SECOND;
}

/** CPU seconds used by process `pid`. Throws if it does not exist. */
export function cpuSecondsOf(pid: number): number {
  return cpuSecondsIn(readFileSync(`/proc/${pid}/stat`, 'utf8'));
}

/** CPU seconds used by the children of this process that have exited. */
export function cpuSecondsOfChildren(): number {
  return cpuSecondsIn(readFileSync('/proc/self/stat', 'utf8'), CHILDREN_OFFSET);
}

/** The totals of one thread. */
export interface ThreadUsage {
  readonly cpuSeconds: number;
  /** Voluntary context switches: each is a sleep, and so a wake-up. */
  readonly wakeups: number;
}

/** The usage of each thread of `pid`, by thread id. More precise than `cpuSecondsOf`. */
export function threadUsageOf(pid: number): Map<string, ThreadUsage> {
  const usage = new Map<string, ThreadUsage>();
  for (const id of readdirSync(`/proc/${pid}/task`)) {
    const read = (file: string): string => readFileSync(`/proc/${pid}/task/${id}/${file}`, 'utf8');
    try {
      const cpuSeconds = Number.parseInt(read('schedstat'), 10) / 1e9;
      const wakeups = Number(/^voluntary_ctxt_switches:\s*(\d+)/m.exec(read('status'))?.[1]);
      usage.set(id, { cpuSeconds, wakeups });
    } catch (error) {
      // Only a thread that has just exited may be missing.
      if (existsSync(`/proc/${pid}/task/${id}`)) throw error;
    }
  }
  return usage;
}

/** `steal` is the 8th number after `cpu`. */
const STEAL_FIELD = 8;

/** Parses `/proc/stat`: steal time in seconds over all CPUs. */
function stolenSecondsIn(stat: string): number {
  const all = stat.slice(0, stat.indexOf('\n')).split(/ +/);
  return Number(all[STEAL_FIELD] ?? 0) / TICKS_PER_SECOND;
}

/** The time the hypervisor has given to other guests so far, in seconds. */
export function stolenSeconds(): number {
  return stolenSecondsIn(readFileSync('/proc/stat', 'utf8'));
}
