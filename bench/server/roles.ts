/** The cost of access control: server CPU per operation with and without key prefixes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashApiKey } from '../../src/security/credentialHashing.js';
import { ORLOP } from '../lib/binaries.js';
import { temporaryDirectory } from '../lib/cleanup.js';
import { medianRatio, type Row } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import { API_KEY } from '../lib/workload.js';
import { cpuUsOf, loadTable, measure, rowOf, withTargets } from './loadTest.js';
import { DEPTH_64, UNBATCHED_64 } from './scenarios.js';

const SCENARIOS = [DEPTH_64, UNBATCHED_64];
/** The keys match the last of three prefixes. */
const USERS = {
  roles: { app: [{ allow: ['read', 'write'], prefixes: ['cart:', 'session:', 'key:'] }] },
  users: { bench: { roles: ['app'], keys: [hashApiKey(API_KEY)] } },
};

export async function benchRoles(settings: Settings): Promise<Row[]> {
  const directory = temporaryDirectory(settings.defer);
  const file = join(directory, 'users.yaml');
  writeFileSync(file, JSON.stringify(USERS));
  const restricted = { ...ORLOP, name: 'Orlop with prefixes', usersFile: file };
  const results = await withTargets([ORLOP, restricted], settings, (targets) => {
    const order = SCENARIOS.flatMap((one) => targets.map((target) => [target, one] as const));
    return measure(targets, settings, order);
  });
  settings.print(loadTable(results));
  for (const scenario of SCENARIOS) {
    const [open = [], checked = []] = results
      .filter((result) => result.scenario === scenario)
      .map(({ rounds }) => rounds.map(cpuUsOf));
    const ratio = medianRatio(checked, open);
    settings.print(`CPU per operation, ${scenario.name}, prefixes / no users: ${ratio.toFixed(2)}`);
  }
  return results.map((result) => {
    const access = result.binary.usersFile === undefined ? 'open' : 'prefixes';
    return { ...rowOf(result), scenario: `roles ${access} ${result.scenario.name}` };
  });
}
