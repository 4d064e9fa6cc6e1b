/**
 * Takes docs/console.png: the overview of three nodes with data logs, under a cache-aside load.
 * The picture shows latencies, so run it on an idle machine.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { zipfRanks } from '../dist/bench/lib/zipf.js';
import { packageFile } from '../dist/src/base/packageRoot.js';
import { seededRandom } from '../dist/src/base/random.js';
import { connect } from '../dist/src/client/index.js';
import { startMember } from '../dist/test/e2e/support/cluster.js';
import { freePorts } from '../dist/test/e2e/support/ports.js';

const { chromium } = createRequire(packageFile('tools', 'package.json'))('playwright-core');

/** The charts show a minute, and each latency covers the minute before, so the warm-up is past. */
const LOAD_MS = 140_000;
const START_MS = 60_000;
const VALUE = 'x'.repeat(1000);

async function waitUntilReady({ httpUrl }) {
  const signal = AbortSignal.timeout(START_MS);
  while (!(await fetch(`${httpUrl}/readyz`, { signal })).ok) await wait(200);
}

async function runLoad(client) {
  const nextRank = zipfRanks(100_000, 0.99, seededRandom(1));
  const read = async () => {
    const key = `product:${nextRank()}`;
    if ((await client.get(key)) === undefined) await client.set(key, VALUE);
  };
  const startMs = performance.now();
  for (let elapsedMs = 0; elapsedMs < LOAD_MS; elapsedMs = performance.now() - startMs) {
    const reads = Math.round(20 + 6 * Math.sin(elapsedMs / 6000));
    await Promise.all(Array.from({ length: reads }, read));
    await wait(2);
  }
}

const folder = mkdtempSync(join(tmpdir(), 'orlop-picture-'));
const servers = [];
const browser = await chromium.launch({ executablePath: '/usr/bin/chromium' });
let client;
try {
  const ports = await freePorts(3);
  for (const [n, port] of ports.entries()) {
    const name = `node-${n + 1}`;
    const flags = ['--memory', '64mb', '--replicas', '2', '--data-dir', join(folder, name)];
    servers.push(await startMember(name, port, ports, flags));
  }
  await Promise.all(servers.map(waitUntilReady));
  client = connect(servers.map(({ url }) => url));
  const page = await browser.newPage({ viewport: { width: 1280, height: 702 } });
  await runLoad(client);
  // The page opens only now, so that drawing it does not take the nodes' CPU.
  await page.goto(`${servers[0].httpUrl}/console`);
  await page.getByRole('radio', { name: '1 min' }).check();
  await page.getByText('The cluster is healthy').waitFor();
  await page.locator('canvas').first().waitFor();
  await page.screenshot({ path: packageFile('docs', 'console.png') });
} finally {
  await Promise.all([browser.close(), client?.close()]);
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  rmSync(folder, { recursive: true });
}
