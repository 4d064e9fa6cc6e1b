/** Faults of one node. Each lasts as long as `during` runs, and is then undone. */
import type { ScenarioContext } from '../faultUnderLoad.js';
import { type Nodes, until } from '../nodes.js';

export type NodeFault = (
  context: ScenarioContext,
  victim: number,
  during: () => Promise<void>,
) => Promise<void>;

export function othersThan(nodes: Nodes, victim: number): number[] {
  return nodes.running.filter((n) => n !== victim);
}

/** Starts a stopped node and waits for `/readyz`, as an operator's script would. */
export async function restart(nodes: Nodes, n: number): Promise<void> {
  await nodes.launch(n);
  await until(`node ${n} is ready`, () => nodes.isReady(n));
}

export function heal({ nodes, results }: ScenarioContext): void {
  if (nodes.network.heal() === 0) results.problems.push('a partition dropped no packets');
  results.faultsFired++;
}

export const NODE_FAULTS = {
  kill: async ({ nodes, results }, victim, during) => {
    await nodes.stop(victim, 'SIGKILL');
    await during();
    await restart(nodes, victim);
    results.faultsFired++;
  },
  pause: async ({ nodes, results }, victim, during) => {
    await nodes.freeze(victim);
    await during();
    nodes.thaw(victim);
    results.faultsFired++;
  },
  partition: async (context, victim, during) => {
    context.nodes.network.partition([[victim], othersThan(context.nodes, victim)]);
    await during();
    heal(context);
  },
  'inbound partition': async (context, victim, during) => {
    context.nodes.network.block(othersThan(context.nodes, victim), [victim]);
    await during();
    heal(context);
  },
  'outbound partition': async (context, victim, during) => {
    context.nodes.network.block([victim], othersThan(context.nodes, victim));
    await during();
    heal(context);
  },
} satisfies Record<string, NodeFault>;
