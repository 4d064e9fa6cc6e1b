/**
 * Runs the code blocks of the README and the tutorial, and compares the outputs that they show.
 * Each page gets a shell in network and PID namespaces of its own, where its fixed ports are free
 * and no process outlives the test.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, it, onTestFinished } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import { tempDir } from '../support/tempDir.js';
import { VARIANT } from '../support/tier.js';
import { commandsOf, type PageCommand, patternOf } from './support/pageCommands.js';
import { plainEnvironment, THREADS } from './support/server.js';

/** The commands that cannot run here, each with the file that covers it. */
const COVERED_ELSEWHERE: Readonly<Record<string, string>> = {
  'npm install': '.ci/run',
  'npm test': '.ci/run',
  'npx orlop import redis://redis.internal:6379': 'test/compat/import.test.ts',
  'docker build --tag orlop .': 'test/deploy/image.test.ts',
  'docker compose --file deploy/compose.yaml up --detach': 'test/deploy/static/compose.test.ts',
};

const NAMESPACES = ['-rn', '--pid', '--fork', '--kill-child', '--mount-proc'];
/** False where user namespaces are forbidden, as in most containers. */
const hasNamespaces = spawnSync('unshare', [...NAMESPACES, 'true']).status === 0;
const readme = commandsOf(readFileSync(packageFile('README.md'), 'utf8'));
const tutorial = commandsOf(readFileSync(packageFile('docs', 'guides', 'tutorial.md'), 'utf8'));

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

async function runPage(commands: readonly PageCommand[], folder: string): Promise<void> {
  const shell = openShell(folder);
  try {
    await expectAsShown(shell, { script: 'ip link set lo up', output: undefined });
    for (const command of commands) await expectAsShown(shell, command);
  } catch (error) {
    console.error(`${spawnSync('sh', ['-c', 'tail -n 30 *.log */*.log'], { cwd: folder }).stdout}`);
    throw error;
  }
}

/** Runs `npm start` as if in a second terminal, in place of the previous one. */
function inSecondTerminal(script: string, log: string): PageCommand[] {
  return [
    'if [ -n "$node" ]; then kill -KILL -- -$node; while kill -0 -- -$node; do sleep 0.1; done; fi',
    `setsid ${script} > ${log} 2>&1 & node=$!`,
    'curl --fail --silent http://127.0.0.1:7700/readyz',
  ].map((line) => ({ script: line, output: undefined }));
}

describe('the documented commands', () => {
  it('that do not run here are in the README, and covered elsewhere', () => {
    for (const [script, suite] of Object.entries(COVERED_ELSEWHERE)) {
      expect(readme.map((command) => command.script)).toContain(script);
      expect(existsSync(packageFile(suite)), suite).toBe(true);
    }
  });

  it('include every block, and are compared with all of an output', () => {
    expect(() => commandsOf('```python\nprint(1)\n```\n')).toThrow('cannot run');
    expect(commandsOf('```sh\na\nb  # → 1\nc\n```\n\n```text\n2\n```\n')).toEqual([
      { script: 'a', output: undefined },
      { script: 'b', output: '1' },
      { script: 'c', output: '2\n' },
    ]);
    const matches = (output: string): boolean => patternOf('a.  b …\n…\nc').test(output);
    expect(['a. b 1\nc\n', 'a. b 1\n\nx\nc\n'].filter(matches)).toHaveLength(2);
    expect(['ax b 1\nc\n', 'a. b 1\nc\nd\n', 'x\na. b 1\nc\n'].filter(matches)).toEqual([]);
  });

  it.runIf(hasNamespaces)('of the README run in a clone', async () => {
    const folder = tempDir();
    const { bin } = JSON.parse(readFileSync(packageFile('package.json'), 'utf8'));
    // npx would spend a second on each command to find the same file.
    const npx = `npx() { [ "$1" = orlop ] && node ${bin.orlop} "\${@:2}"; }`;
    const setup = { script: `cd '${packageRoot()}'; ${npx}`, output: undefined };
    const commands = readme.flatMap((command) => {
      if (command.script in COVERED_ELSEWHERE) return [];
      const isServer = command.script.startsWith('npm start');
      return isServer ? inSecondTerminal(command.script, join(folder, 'node.log')) : [command];
    });
    await runPage([setup, ...commands], folder);
  });

  it.runIf(hasNamespaces)('of the tutorial run in an empty folder', VARIANT, async () => {
    const commands = tutorial.map(({ script, output }) => ({
      script: script.replace('/path/to/orlop', `'${packageRoot()}'`),
      output,
    }));
    await runPage(commands, tempDir());
  });
});
