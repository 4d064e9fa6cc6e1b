/** `orlop bench`: runs the benchmarks of a clone. The package leaves them out. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { InputError } from '../../base/errors.js';
import { packageFile } from '../../base/packageRoot.js';
import type { CliCommand, Shell } from '../context.js';
import { EXIT, type ExitCode } from '../exitCodes.js';

/** The default: a short load test on a small store, enough to reveal gross problems. */
const QUICK = ['load', '--keys', '100000', '--rounds', '1', '--seconds', '1'];

const EXAMPLES = `
Examples:
  orlop bench                                 a quick load test on a temporary node
  orlop bench --connections 200               the same, with more connections
  orlop bench load --connections 100 --seconds 5
  orlop bench scale --scale-threads 2
  orlop bench peers --json                    compare with Redis, Valkey and memcached
  orlop bench -- --help                       list all benchmarks and flags

Compare results within one run only, not across runs or machines.`;

/** Commander exits with 1 on a usage error. */
function toExitCode(code: number | null): ExitCode {
  if (code === 0) return EXIT.ok;
  return code === 1 ? EXIT.usage : EXIT.server;
}

/** Benchmarks run in a separate process, so that the CLI does not affect the results. */
async function bench(shell: Shell, args: readonly string[]): Promise<void> {
  const main = packageFile('dist', 'bench', 'main.js');
  if (!existsSync(main)) {
    throw new InputError('the benchmarks are not in the package: run this in a clone of Orlop');
  }
  const isNamed = args[0] !== undefined && !args[0].startsWith('-');
  const benchArgs = isNamed ? args : [...QUICK, ...args];
  const child = spawn(process.execPath, [main, ...benchArgs], { stdio: 'inherit' });
  const [code] = await once(child, 'exit');
  shell.setExitCode(toExitCode(code));
}

export function define(command: CliCommand): void {
  command
    .description('Starts a temporary node, runs a benchmark against it and prints the results.')
    .argument('[args...]', 'benchmark name and its flags')
    .allowUnknownOption()
    .addHelpText('after', EXAMPLES)
    .handle(bench);
}
