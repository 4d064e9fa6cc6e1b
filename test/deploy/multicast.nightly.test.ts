/** Real nodes that find each other by multicast on the loopback interface. */
import { it } from 'vitest';
import { freePort } from '../e2e/support/ports.js';
import { formRepeatedly } from './support/formation.js';

it('forms one cluster 20 times', async () => {
  const group = `239.255.77.1:${await freePort()}`;
  const flags = ['--discovery', 'multicast', '--multicast-group', group];
  await formRepeatedly('test/deploy/multicast', [...flags, '--multicast-interface', 'lo']);
}, 1_800_000);
