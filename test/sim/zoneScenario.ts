/**
 * The `zone` scenario: a cluster of three zones loses one at once. The seed selects how. Within
 * 10 s, every survivor must have taken up its roles, and must serve edits of any key. Seed 1 has 12
 * nodes, and the others have 96.
 */

import { STATUS } from '../../src/protocol/status.js';
import { OP_INCR } from '../../src/protocol/wire.js';
import { Cluster } from './cluster.js';
import type { FullNode } from './fullNode.js';
import type { Host } from './host.js';
import { DEFAULT_PROFILE } from './hostProfile.js';
import { addressOf } from './memberNode.js';
import { type Report, reportOn } from './report.js';
import { World } from './world.js';

const ZONES = 'xyz';
const FAULTS = ['crash', 'partition', 'loss of TCP'] as const;
const RESUME_MS = 10_000;
const REPLY_MS = 500;
const START_MAX_MS = 300_000;
const STEP_MS = 100;
/** The limit of the setting. The bootstrap also takes the further nodes that it finds. */
const BOOTSTRAP_MAX = 64;
const EDITS_PER_NODE = 20;
/** Gossip declares the members dead one by one, and the controller waits only briefly for more. */
const CHANGES_MAX = 3;

function startNodes(world: World, size: number): Map<Host, FullNode> {
  const hosts = world.addHosts(size);
  const join = hosts.slice(0, 3).map(addressOf).join();
  const cluster = new Cluster(world, { join, 'bootstrap-expect': Math.min(size, BOOTSTRAP_MAX) });
  return new Map(hosts.map((host) => [host, cluster.launch(host)]));
}

function fail(world: World, fault: (typeof FAULTS)[number], host: Host, other: Host): void {
  const { network } = world;
  const [here, there] = [addressOf(host), addressOf(other)];
  if (fault === 'crash') host.crash(false);
  else if (fault === 'partition') world.cut(host, other);
  else {
    network.fail('connections', here, there);
    network.fail('connections', there, here);
  }
}

/** Runs until exactly these nodes are in sync and serve, or for `forMs`. True if they do. */
function runUntilServing(world: World, nodes: readonly FullNode[], forMs: number): boolean {
  const serves = ({ view, isReady }: FullNode): boolean =>
    isReady &&
    view.hasConfirmedRoles &&
    view.inSyncMembers.length === nodes.length &&
    !view.isDemoted;
  return world.runUntil(() => nodes.every(serves), STEP_MS, forMs);
}

export function runZone(seed: number): Report {
  let index = 0;
  const world = new World(seed, () => ({ ...DEFAULT_PROFILE, zone: ZONES.charAt(index++ % 3) }));
  Object.assign(world.network.conditions, { delayMs: 1, jitterMs: 1 });
  const nodes = startNodes(world, seed === 1 ? 12 : 96);
  const violations: string[] = [];
  if (!runUntilServing(world, [...nodes.values()], START_MAX_MS))
    violations.push('the cluster has not started');
  world.run(3_000 + world.random.below(1_000));
  const lost = [...nodes.keys()].filter(({ profile }) => profile.zone === ZONES.charAt(seed % 3));
  const survivors = new Map([...nodes].filter(([host]) => !lost.includes(host)));
  const [first] = survivors.values();
  const version = (): number => first?.view.topology?.version ?? 0;
  const [startMs, before] = [world.nowMs, version()];
  const fault = FAULTS[(seed - 1) % FAULTS.length] ?? 'crash';
  for (const host of lost) for (const other of survivors.keys()) fail(world, fault, host, other);
  if (!runUntilServing(world, [...survivors.values()], RESUME_MS - REPLY_MS))
    violations.push('not all survivors serve', ...(first?.healthIssues() ?? []));
  const tookMs = Math.round(world.nowMs - startMs);
  let acked = 0;
  for (const [{ id }, node] of survivors)
    for (let n = 0; n < EDITS_PER_NODE; n++)
      node.send({ opcode: OP_INCR, key: `${id} ${n}` }, ({ status }) => {
        if (status === STATUS.OK) acked++;
      });
  world.run(REPLY_MS);
  const [failed, changes] = [survivors.size * EDITS_PER_NODE - acked, version() - before];
  if (failed > 0) violations.push(`${failed} edits have failed`);
  if (changes > CHANGES_MAX) violations.push(`the topology has changed ${changes} times`);
  return reportOn(
    world,
    {
      acked,
      isScripted: true,
      faultsFired: { [`${fault}; served after ${tookMs} ms and ${changes} changes`]: 1 },
    },
    violations,
  );
}
