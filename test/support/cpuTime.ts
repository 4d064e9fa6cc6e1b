/**
 * A setup file of Vitest that records the CPU time of each test and file, with that of the
 * processes that they start. Their wall time mostly measures what runs beside them.
 */
import { readFileSync } from 'node:fs';
import { afterAll, aroundEach } from 'vitest';

declare module 'vitest' {
  interface TaskMeta {
    cpuSeconds?: number;
  }
}

/** `USER_HZ` of proc(5). */
const TICKS_PER_SECOND = 100;

/** Counts the process and its descendants, running or ended. Returns 0 where there is no /proc. */
function cpuTicks(pid: number | string): number {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The fields utime, stime, cutime and cstime. The name before them may contain spaces.
    const own = stat.slice(stat.lastIndexOf(')')).split(' ').slice(12, 16).map(Number);
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
    return [...own, ...children.map(cpuTicks)].reduce((sum, ticks) => sum + ticks);
  } catch {
    return 0;
  }
}

function startCpuTimer(): () => number {
  const start = cpuTicks(process.pid);
  return () => (cpuTicks(process.pid) - start) / TICKS_PER_SECOND;
}

aroundEach(async (runTest, { task }) => {
  const elapsed = startCpuTimer();
  await runTest();
  task.meta.cpuSeconds = elapsed();
});

const elapsedInFile = startCpuTimer();
// biome-ignore lint/correctness/noEmptyPattern: Vitest requires a pattern here.
afterAll(({}, file) => {
  file.meta.cpuSeconds = elapsedInFile();
});
