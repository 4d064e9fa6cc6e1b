/**
 * The opposite of the promise of `history.ts`: a key that no lost write can have touched, and that
 * its master has not evicted, is still there. One region writes more than the small nodes can hold.
 * Then nobody writes, while nodes of any region fail and join.
 */
import type { Random } from '../../../src/base/random.js';
import { pick, QueueViolation } from '../queue/queueWorkload.js';
import { type Deployment, PAGE_BYTES } from './deployment.js';
import type { Fault } from './history.js';

export interface UnequalDeployment extends Deployment {
  /** The nodes that cannot hold all pages. They are a whole region, or a part of the only one. */
  isSmall(id: string): boolean;
  masterOf(via: string, key: string): string | undefined;
}

export interface Waits {
  until(change: Promise<unknown>): Promise<void>;
  while(findReason: () => Promise<string | undefined>): Promise<void>;
}

const PAGES = Array.from({ length: 100 }, (_, n) => `{${n % 6}}kept${n}`);
const PAGE = 'k'.repeat(PAGE_BYTES);
/** After this time, the nodes know that they have each other's last writes. */
const QUIET_MS = 15_000;

/** Needs nodes that have had no write. Returns the events that it has drawn. */
export async function checkKeptKeys(
  deployment: UnequalDeployment,
  random: Random,
  waits: Waits,
): Promise<string[]> {
  const { regions } = deployment;
  const active = regions.find((ids) => ids.some((id) => !deployment.isSmall(id))) ?? [];
  const standby = regions.find((ids) => ids !== active);
  const via = pick(random, active);
  const events: string[] = [];
  const run = (event: string, change: Promise<unknown>): Promise<void> => {
    deployment.note(event);
    events.push(event.split(' ')[0] as string);
    return waits.until(change);
  };
  const settle = async (): Promise<void> => {
    await deployment.sleep(deployment.failoverMs);
    await waits.while(() => deployment.findInstability());
    await waits.while(() => deployment.findRegionLag());
  };
  const during = async (fault: Fault, ids: readonly string[], body?: () => Promise<void>) => {
    await run(`${fault} ${ids}`, deployment.inject(fault, ids));
    await deployment.sleep(pick(random, [100, deployment.failoverMs]));
    await body?.();
    await run(`return ${ids}`, deployment.undo(fault, ids));
  };
  const mayJoin = (): boolean => regions[0]?.length === 3 && random.below(2) === 0;

  for (const key of PAGES) await waits.until(deployment.command(via, ['SET', key, PAGE]));
  await settle();
  await deployment.sleep(QUIET_MS);
  const masters = PAGES.map((key) => deployment.masterOf(via, key) ?? '');
  if (standby === undefined) await during(pick(random, ['stop', 'kill', 'freeze', 'cut']), [via]);
  else
    await during(pick(random, ['stop', 'cut']), [...active], async () => {
      const faults: Fault[] = standby.length > 1 ? ['kill', 'wipe'] : ['kill'];
      await during(pick(random, faults), [pick(random, standby)]);
      if (standby === regions[0] && mayJoin()) await run('join', deployment.addNode());
      await deployment.sleep(QUIET_MS);
    });
  await settle();
  if (mayJoin()) await run('join', deployment.addNode()).then(settle);

  const lost: string[] = [];
  for (const [n, key] of PAGES.entries()) {
    // Among unequal nodes, a new master may have got its keys from a small one.
    const master = masters[n] as string;
    const isKept = !deployment.isSmall(master) && deployment.masterOf(via, key) === master;
    if (standby === undefined && !isKept) continue;
    const read = deployment.command(via, ['STRLEN', key]);
    await waits.until(read);
    if ((await read) !== PAGE_BYTES) lost.push(key);
  }
  if (lost.length > 0) throw new QueueViolation(`no write was lost, but these keys are: ${lost}`);
  return events;
}
