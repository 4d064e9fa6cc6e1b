/** Faults of UDP or TCP alone, of one direction, and of large packets. */
import { describe, test } from 'vitest';
import { loadScriptEngine } from '../../src/redis/scripting/evalCommands.js';
import { type LinkFault, LinkFaults } from './linksScenario.js';
import { testAllSeeds } from './seeds.js';
import { World } from './world.js';

test.each<LinkFault>([
  { protocol: 'TCP', extent: 'to a master' },
  { protocol: 'TCP', extent: 'from a master' },
  { protocol: 'large TCP packets', extent: 'from a master' },
  { protocol: 'UDP and TCP', extent: 'of a link of a master', restart: 'SIGTERM' },
  { protocol: 'UDP', extent: 'of all nodes', restart: 'SIGKILL' },
])('writes go on after the loss of $protocol $extent', async (fault) => {
  await loadScriptEngine();
  const faults = new LinkFaults(new World(1), 3);
  for (const id of faults.cluster.members) await faults.cluster.start(id);
  await faults.run(fault);
});

describe('random faults of paths', () => testAllSeeds('links'));

describe('the loss of a zone', () => testAllSeeds('zone'));
