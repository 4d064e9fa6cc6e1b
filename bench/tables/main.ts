/**
 * `npm run bench -- tables`: publishes the latest local results to `docs/results`, then regenerates
 * the tables in the documentation and the peers chart. `--no-publish` only regenerates.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { packageFile } from '../../src/base/packageRoot.js';
import { runBench } from '../lib/commandLine.js';
import { drawPeersChart } from './chart.js';
import { PAGES, withTables } from './page.js';
import { outdatedResults, publishMeasured, readPublished } from './published.js';
import { drawTable } from './views.js';

async function main(): Promise<void> {
  const names = process.argv.includes('--no-publish') ? [] : publishMeasured();
  if (names.length > 0) process.stdout.write(`published: ${names.join(', ')}\n`);
  for (const page of PAGES) {
    const file = packageFile(page);
    writeFileSync(file, withTables(readFileSync(file, 'utf8'), drawTable));
  }
  const chart = drawPeersChart(readPublished('peers'));
  writeFileSync(packageFile('docs', 'results', 'peers.svg'), chart);
  for (const outdated of outdatedResults()) process.stdout.write(`measure again: ${outdated}\n`);
}

runBench('bench tables', main);
