/**
 * The cost of TLS: server CPU per operation with TLS, divided by that without, for Orlop and for
 * Redis. All four servers run at once, and alternate within each round.
 */
import { type Binary, findPeers, ORLOP } from '../lib/binaries.js';
import { writeCertificate } from '../lib/certificate.js';
import { temporaryDirectory } from '../lib/cleanup.js';
import { median, medianRatio, type Row, table, usText } from '../lib/report.js';
import type { Settings } from '../lib/settings.js';
import { cpuUsOf, type LoadResult, loadTable, measure, rowOf, withTargets } from './loadTest.js';
import { DEPTH_1, DEPTH_64 } from './scenarios.js';

const SCENARIOS = [DEPTH_1, DEPTH_64];

function ratioTable(results: readonly LoadResult[], binaries: readonly Binary[]): string {
  const lines = SCENARIOS.flatMap((scenario) =>
    binaries.map(({ id, name }) => {
      const [plain = [], tls = []] = results
        .filter((result) => result.scenario === scenario && result.binary.id === id)
        .map(({ rounds }) => rounds.map(cpuUsOf));
      const addedUs = median(tls) - median(plain);
      return [name, scenario.name, usText(addedUs), medianRatio(tls, plain).toFixed(2)];
    }),
  );
  return table(['server', 'scenario', 'added CPU µs per op', 'TLS / plain'], lines);
}

/** Redis must have been built with TLS. */
export async function benchTls(settings: Settings): Promise<Row[]> {
  const directory = temporaryDirectory(settings.defer);
  const tls = await writeCertificate(directory);
  const plain = [ORLOP, ...(await findPeers(settings, settings.print, ['redis']))];
  const binaries = plain.flatMap((one) => [one, { ...one, name: `${one.name} with TLS`, tls }]);
  const results = await withTargets(binaries, settings, (targets) => {
    const order = SCENARIOS.flatMap((one) => targets.map((target) => [target, one] as const));
    return measure(targets, settings, order);
  });
  settings.print(`${loadTable(results)}\n\n${ratioTable(results, plain)}`);
  return results.map((result) => {
    const transport = result.binary.tls === undefined ? 'plain' : 'encrypted';
    return { ...rowOf(result), scenario: `tls ${transport} ${result.scenario.name}` };
  });
}
