/** Starts a node that has the process to itself, and so may change the process's settings. */
import { releaseFreeMemory, releaseLargeBuffers } from './cli/mallocOptions.js';
import { setV8Flags } from './cli/v8Flags.js';
import type { Config } from './config/config.js';
import { isMemoryShort } from './config/processBudget.js';
import { type Node, startNode } from './node/node.js';

export async function startNodeProcess(config: Config): Promise<Node> {
  const isShort = isMemoryShort(config.budget);
  if (isShort) releaseLargeBuffers();
  const node = await startNode(config, { notifySystemd: true, logCrashes: true });
  setV8Flags(isShort);
  releaseFreeMemory();
  return node;
}
