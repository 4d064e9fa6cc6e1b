/** Ends a program that leads a session of its own, together with the processes that it started. */
import { readdirSync, readFileSync } from 'node:fs';
import { systemClock } from '../base/clock.js';
import { sleep, systemTimers } from '../base/timers.js';

export const HAS_GROUPS = process.platform !== 'win32';
const POLL_MS = 10;

type ProcessIds = Record<'pid' | 'parent' | 'group' | 'session', number>;

/** Returns false if no process of the group is left. Windows has only the process itself. */
export function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(HAS_GROUPS ? -group : group, signal);
  } catch {
    return false;
  }
}

/** Empty if the process has ended meanwhile. */
function idsOf(pid: string): ProcessIds[] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1');
    // The state and the ids follow the name, which is in parentheses and may contain any byte.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const [, parent = 0, group = 0, session = 0] = fields.map(Number);
    return [{ pid: Number(pid), parent, group, session }];
  } catch {
    return [];
  }
}

/** Empty on a system without `/proc`. */
function listProcesses(): ProcessIds[] {
  try {
    return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? idsOf(name) : []));
  } catch {
    return [];
  }
}

/**
 * Adds the groups of the session and of all descendants. A signal to the leader's group alone would
 * miss the children of `timeout`, of `setsid` and of a shell with job control.
 */
function addGroups(leader: number, groups: Set<number>): void {
  const all = listProcesses();
  const tree = new Set(all.filter(({ group, session }) => session === leader || groups.has(group)));
  for (const { pid, group } of tree) {
    groups.add(group);
    for (const child of all) if (child.parent === pid) tree.add(child);
  }
}

/** Sends SIGTERM, and SIGKILL to the processes that are left after `graceMs`. */
export async function terminateTree(leader: number, graceMs: number): Promise<void> {
  const deadlineMs = systemClock.monotonicMs() + graceMs;
  const groups = new Set([leader]);
  const signalAll = (signal: NodeJS.Signals | 0): void => {
    if (signal !== 0) addGroups(leader, groups);
    for (const group of groups) if (!signalGroup(group, signal)) groups.delete(group);
  };
  signalAll('SIGTERM');
  while (groups.size > 0 && systemClock.monotonicMs() + POLL_MS < deadlineMs) {
    await sleep(systemTimers, POLL_MS);
    signalAll(0);
  }
  signalAll('SIGKILL');
}
