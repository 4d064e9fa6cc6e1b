/** Flags that are empty or repeated. None of these commands gets as far as a node. */
import { PassThrough } from 'node:stream';
import { expect, it } from 'vitest';
import type { Context } from '../../../src/cli/context.js';
import { run } from '../../../src/cli/run.js';

async function orlop(line: string) {
  const output = () => new PassThrough({ encoding: 'utf8', highWaterMark: 1 << 20 });
  const streams = { stdout: output(), stderr: output() };
  const code = await run(line.split(' '), { ...streams, environment: {} } as unknown as Context);
  return { code, stdout: `${streams.stdout.read()}`, stderr: `${streams.stderr.read()}` };
}

it.each([
  ['restore absent --check --prefix=', '--prefix has an empty value'],
  ['warm --from absent --prefix=', '--prefix has an empty value'],
  ['export nowhere --match=', '--match has an empty value'],
  ['config --config=', '--config has an empty value'],
  ['warm --from absent --prefix a --prefix b', '--prefix is given twice'],
  ['import nowhere --match a --match b', '--match is given twice'],
  ['clear --database 1 --database 2', '--database is given twice'],
  ['config --firewall-file a --firewall-file b', '--firewall-file is given twice'],
])('"%s" is refused', async (line, reason) => {
  expect(await orlop(line)).toMatchObject({ code: 2, stderr: expect.stringContaining(reason) });
});

it('collects the values of a list, and takes the last of a number', async () => {
  const { stdout } = await orlop('config --join a:1 --port 1 --join b:1 --port 2');
  expect(stdout).toMatch(/^join +a:1,b:1 /m);
  expect(stdout).toMatch(/^port +2 /m);
});
