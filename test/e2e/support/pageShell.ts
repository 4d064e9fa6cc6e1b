/**
 * Runs the commands of a page, and compares the outputs that it shows. Each page gets a shell in
 * network and PID namespaces of its own, where its fixed ports are free and no process outlives
 * the test.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished } from 'vitest';
import { type PageCommand, patternOf } from './pageCommands.js';
import { plainEnvironment, THREADS } from './server.js';

const NAMESPACES = ['-rn', '--pid', '--fork', '--kill-child', '--mount-proc'];
/** False where user namespaces are forbidden, as in most containers. */
export const hasNamespaces = spawnSync('unshare', [...NAMESPACES, 'true']).status === 0;

/** Runs a script in the shell, and returns its exit code and its output. */
type Shell = (script: string) => Promise<{ code: number; output: string }>;

/** Leaves out the variables of `npm run`, which would point npm at this repository. */
function readerEnvironment(folder: string): Record<string, string> {
  const inherited = Object.entries(plainEnvironment());
  return {
    ...Object.fromEntries(inherited.filter(([name]) => !/^(npm_|INIT_CWD$|.*_proxy$)/i.test(name))),
    npm_config_cache: join(folder, 'npm'),
    npm_config_offline: 'true',
    npm_config_audit: 'false',
    npm_config_update_notifier: 'false',
    XDG_STATE_HOME: join(folder, 'state'),
    ORLOP_THREADS: THREADS,
    NO_COLOR: '1',
  };
}

function openShell(folder: string): Shell {
  const child = spawn('unshare', [...NAMESPACES, 'bash'], {
    cwd: folder,
    env: readerEnvironment(folder),
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  const exitCodes = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  let count = 0;
  return async (script) => {
    // Each script has its own output file, because a background process keeps writing to it.
    const path = join(folder, `step-${count++}`);
    writeFileSync(path, script);
    child.stdin.write(`source ${path} < /dev/null > ${path}.out 2>&1; echo $?\n`);
    const code = Number((await exitCodes.next()).value);
    return { code, output: `${readFileSync(`${path}.out`, 'utf8').trimEnd()}\n` };
  };
}

/** Repeats a command until it does what the page says, as a reader does while a node starts. */
async function expectAsShown(shell: Shell, { script, output }: PageCommand): Promise<void> {
  const isError = output?.startsWith('orlop: ') === true;
  const attempt = async (): Promise<string> => {
    const result = await shell(script);
    if ((result.code !== 0) === isError) return result.output;
    throw new Error(`${script}\nexited with ${result.code}:\n${result.output}`);
  };
  const poll = expect.poll(attempt, { interval: 500, message: script });
  await poll.toMatch(patternOf(output ?? '…'));
}

export async function runPage(commands: readonly PageCommand[], folder: string): Promise<void> {
  const shell = openShell(folder);
  try {
    await expectAsShown(shell, { script: 'ip link set lo up', output: undefined });
    for (const command of commands) await expectAsShown(shell, command);
  } catch (error) {
    console.error(`${spawnSync('sh', ['-c', 'tail -n 30 *.log */*.log'], { cwd: folder }).stdout}`);
    throw error;
  }
}
