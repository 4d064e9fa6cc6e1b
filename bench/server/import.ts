/**
 * The CPU time per key of `orlop import` and of the node that it fills, beside each `--baseline`.
 * The builds alternate, and each import starts a new process and a new node.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { createClient } from 'redis';
import { type Binary, baselineAt, findPeers, ORLOP } from '../lib/binaries.js';
import { cpuSecondsOf, cpuSecondsOfChildren } from '../lib/processCpu.js';
import { cpuRow, median, medianRatio, type Row, table, usText } from '../lib/report.js';
import { ORLOP_MAIN } from '../lib/runMetadata.js';
import { Server } from '../lib/servers.js';
import { isSelected, type Settings } from '../lib/settings.js';

/** Of `--keys`, so that an import takes seconds. */
const SHARE = 0.1;
const MEMORY_MB = 512;

/** Lua that writes `key`, whose number is `n`. Every second key then gets a TTL. */
const WORKLOADS = {
  'strings of 100 bytes': "redis.call('SET', key, string.rep('v', 100))",
  'hashes of 10 fields': "for f = 1, 10 do redis.call('HSET', key, 'field:' .. f, n * f) end",
};

type Build = Binary & { readonly flags?: readonly string[] };

interface Cost {
  readonly importerUs: number;
  readonly nodeUs: number;
}

async function fill(url: string, write: string, keys: number): Promise<void> {
  const client = await createClient({ url, commandOptions: { timeout: 600_000 } }).connect();
  const expire = "if n % 2 == 0 then redis.call('EXPIRE', key, 86400) end";
  await client.flushAll();
  await client.eval(`for n = 1, ${keys} do local key = 'key:' .. n ${write} ${expire} end`);
  client.destroy();
}

/** With `--follow`, it is stopped as soon as it has copied all keys. */
async function runImport(node: string, args: readonly string[]): Promise<string> {
  const result = promisify(execFile)(node, args);
  result.child.stderr?.on('data', (text: string) => {
    if (text.includes('safe to switch')) result.child.kill('SIGINT');
  });
  return (await result).stdout;
}

async function measure({ path, flags = [] }: Build, url: string, keys: number, settings: Settings) {
  const { threads, node } = settings;
  const server = await Server.start('orlop', { path, threads, node, memoryMb: MEMORY_MB });
  try {
    const main = path ?? ORLOP_MAIN;
    const args = [main, 'import', url, '--url', `127.0.0.1:${server.port}`, '--timeout', '60s'];
    const [importerBefore, nodeBefore] = [cpuSecondsOfChildren(), cpuSecondsOf(server.pid)];
    const output = await runImport(node ?? process.execPath, [...args, ...flags]);
    if (!output.startsWith(`imported ${keys} keys\n`))
      throw new Error(`orlop import printed "${output}"`);
    return {
      importerUs: ((cpuSecondsOfChildren() - importerBefore) * 1e6) / keys,
      nodeUs: ((cpuSecondsOf(server.pid) - nodeBefore) * 1e6) / keys,
    };
  } finally {
    await server.stop();
  }
}

const totalsOf = (costs: readonly Cost[]): number[] =>
  costs.map(({ importerUs, nodeUs }) => importerUs + nodeUs);

export async function benchImport(settings: Settings): Promise<Row[]> {
  const [redis] = await findPeers(settings, settings.print, ['redis']);
  if (redis === undefined) return [];
  const keys = Math.ceil(settings.keys * SHARE);
  const source = await Server.start(
    'redis',
    { path: redis.path, threads: 1, memoryMb: MEMORY_MB },
    settings.defer,
  );
  const url = `redis://127.0.0.1:${source.port}`;
  const following = { ...ORLOP, name: 'Orlop with --follow', flags: ['--follow'] };
  const binaries: Build[] = [ORLOP, following, ...settings.baseline.map(baselineAt)];
  const [rows, lines]: [Row[], string[][]] = [[], []];
  for (const [workload, write] of Object.entries(WORKLOADS)) {
    if (!isSelected(settings, workload)) continue;
    await fill(url, write, keys);
    const sides = binaries.map((binary) => ({ binary, costs: [] as Cost[] }));
    for (let round = 0; round < settings.rounds; round++)
      for (const { binary, costs } of sides) costs.push(await measure(binary, url, keys, settings));
    for (const { binary, costs } of sides) {
      const totalUs = median(totalsOf(costs));
      const parts = (['importerUs', 'nodeUs'] as const).map((part) =>
        median(costs.map((cost) => cost[part])),
      );
      const ratio = medianRatio(totalsOf(costs), totalsOf(sides.at(-1)?.costs ?? []));
      lines.push([workload, binary.name, ...[...parts, totalUs].map(usText), ratio.toFixed(2)]);
      const row = cpuRow(
        binary.id,
        ['import', ...(binary.flags ?? []), workload].join(' '),
        totalUs * 1000,
      );
      rows.push({ ...row, server: binary.name });
    }
  }
  const header = ['CPU µs per key', 'build', 'importer', 'node', 'both', '÷ the last'];
  settings.print(table(header, lines));
  return rows;
}
