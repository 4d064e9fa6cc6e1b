/** Starts a node that has the process to itself, and so may change the process's settings. */
import { Module } from 'node:module';
import { setV8Flags } from './cli/v8Flags.js';
import type { Config } from './config/config.js';
import { isMemoryShort } from './config/processBudget.js';
import { enableGarbagePacing } from './node/garbagePacer.js';
import { releaseFreeMemory, releaseLargeBuffers } from './node/mallocOptions.js';
import { type Node, startNode } from './node/node.js';
import { lowerCompilerPriority } from './node/threadPriority.js';

/** Worker threads use the compile cache that `main.ts` enabled only if the environment names it. */
function shareCompileCache(): void {
  const { getCompileCacheDir } = Module as { getCompileCacheDir?(): string | undefined };
  const directory = getCompileCacheDir?.();
  if (directory !== undefined) process.env.NODE_COMPILE_CACHE ??= directory;
}

export async function startNodeProcess(config: Config): Promise<Node> {
  const isShort = isMemoryShort(config.budget);
  if (isShort) releaseLargeBuffers();
  shareCompileCache();
  enableGarbagePacing(config.budget.limitBytes);
  const node = await startNode(config, { notifySystemd: true, logCrashes: true });
  setV8Flags(isShort);
  lowerCompilerPriority();
  releaseFreeMemory();
  return node;
}
