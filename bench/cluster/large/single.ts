/** One large node is filled past eviction, restarted, killed and backed up. */
import type { Binary } from '../../lib/binaries.js';
import type { Defer } from '../../lib/cleanup.js';
import { call } from '../../lib/respCalls.js';
import type { Print } from '../benchmark.js';
import { DataSet } from './load.js';
import { launchNodes } from './nodes.js';

const VALUE_BYTES = 1000;
/** The values alone, as a multiple of the memory. */
const FILL = 1.05;

export async function measureSingleNode(
  binary: Binary,
  gib: number,
  print: Print,
  defer: Defer,
): Promise<void> {
  const options = { nodes: 1, memoryMb: Math.round(gib * 1024), isFull: true };
  const node = await launchNodes(binary, options, defer);
  const data = new DataSet(
    Math.ceil((FILL * gib * 2 ** 30) / VALUE_BYTES),
    false,
    false,
    VALUE_BYTES,
  );
  const measure = async (name: string, step: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now();
    await step();
    await node.waitUntilHealthy();
    const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
    const keys = await call(node.respPort(0), 'DBSIZE');
    print(`${binary.name}: ${name}: ${seconds} s; ${keys} keys`);
    await node.settle();
  };
  const restart = async (signal: 'SIGTERM' | 'SIGKILL'): Promise<void> => {
    await node.kill(0, signal);
    for (const line of node.at(0).output.split('\n'))
      if (/"(warn|error)"|"level":[45]0/.test(line)) print(line);
    await node.restart(0);
  };
  await measure(`load of ${data.count} keys`, () => data.load(node.respPort(0)));
  await measure('orderly restart', () => restart('SIGTERM'));
  await measure('kill -9 and restart', () => restart('SIGKILL'));
  await measure('backup', () => node.backUp());
}
