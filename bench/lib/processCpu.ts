/** Reads CPU time from /proc: that of another process, and the machine's steal time. */
import { readFileSync } from 'node:fs';

/** `USER_HZ`, which is 100 on every Linux platform that Node.js supports. */
const TICKS_PER_SECOND = 100;
/** Indexes after the process name; `utime` and `stime` are fields 14 and 15 in proc(5). */
const UTIME_FIELD = 11;
const STIME_FIELD = 12;

/** Parses `/proc/PID/stat`: user plus system seconds over all threads. */
export function cpuSecondsIn(stat: string): number {
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const ticks = Number(fields[UTIME_FIELD]) + Number(fields[STIME_FIELD]);
  if (!Number.isFinite(ticks)) throw new Error(`malformed /proc/PID/stat: ${stat}`);
  return ticks / TICKS_PER_SECOND;
}

/** CPU seconds used by process `pid`. Throws if it does not exist. */
export function cpuSecondsOf(pid: number): number {
  return cpuSecondsIn(readFileSync(`/proc/${pid}/stat`, 'utf8'));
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
