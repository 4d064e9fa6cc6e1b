import { PassThrough } from 'node:stream';
import { expect, it, vi } from 'vitest';
import { print, reportOmissions, type Shell, warn } from '../../../src/cli/context.js';

function shellOf(isTTY: boolean, json = false) {
  const output = () => Object.assign(new PassThrough({ encoding: 'utf8' }), { isTTY });
  const parts = { stdout: output(), stderr: output(), flags: { json }, setExitCode: vi.fn() };
  return { ...parts, shell: parts as unknown as Shell };
}

it.each([
  [true, '\\x1b[31mred\n'],
  [false, '\x1b[31mred\n'],
])('escape sequences reach only a pipe for results; terminal: %s', (isTTY, result) => {
  const { shell, stdout, stderr } = shellOf(isTTY);
  for (const write of [print, warn]) write(shell, '\x1b[31mred');
  expect([stdout.read(), stderr.read()]).toEqual([result, '\\x1b[31mred\n']);
});

it.each([
  [false, 'orlop: incomplete: a\norlop: incomplete: b\n'],
  [true, '{"incomplete":["a","b"]}\n'],
])('omissions are reported, and set the exit code; JSON: %s', (json, text) => {
  const { shell, stderr, setExitCode } = shellOf(false, json);
  reportOmissions(shell, []);
  reportOmissions(shell, ['a', 'b']);
  expect([stderr.read(), setExitCode.mock.calls]).toEqual([text, [[1]]]);
});
