/** Runs the code blocks of the README and the tutorial, and compares the outputs that they show. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { packageFile, packageRoot } from '../../src/base/packageRoot.js';
import { tempDir } from '../support/tempDir.js';
import { commandsOf, type PageCommand, patternOf } from './support/pageCommands.js';
import { hasNamespaces, runPage } from './support/pageShell.js';

/** The commands that cannot run here, each with the file that covers it. */
const COVERED_ELSEWHERE: Readonly<Record<string, string>> = {
  'npm install': '.ci/run',
  'npm test': '.ci/run',
  'npm run bench': 'test/e2e/bench.test.ts',
  'npx orlop import redis://redis.internal:6379': 'test/compat/import.test.ts',
};

const readme = commandsOf(readFileSync(packageFile('README.md'), 'utf8'));
const tutorial = commandsOf(readFileSync(packageFile('docs', 'tutorial.md'), 'utf8'));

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

  it.runIf(hasNamespaces)('of the tutorial run in an empty folder @nightly', async () => {
    const commands = tutorial.map(({ script, output }) => ({
      script: script.replace('/path/to/orlop', `'${packageRoot()}'`),
      output,
    }));
    await runPage(commands, tempDir());
  });
});
