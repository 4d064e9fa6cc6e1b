/** Runs a command of the CLI in this process, for a tenth of the CPU time of a new one. */
import { Readable, Writable } from 'node:stream';
import { run } from '../../../src/cli/run.js';
import { type CliOptions, type CliResult, withLongTimeout } from './cli.js';

function collectInto(chunks: Buffer[]): Writable {
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(Buffer.from(chunk));
      done();
    },
  });
}

function needsProcess(): never {
  throw new Error('this command needs a process of its own');
}

/** Like `orlop`, for commands that neither serve nor handle signals. */
export async function orlopInProcess(
  args: readonly string[],
  { variables = {}, stdin = '' }: Pick<CliOptions, 'variables' | 'stdin'> = {},
): Promise<CliResult> {
  const [out, err]: [Buffer[], Buffer[]] = [[], []];
  const code = await run(withLongTimeout(args), {
    stdin: Readable.from([Buffer.from(stdin)], { objectMode: false }),
    stdout: collectInto(out),
    stderr: collectInto(err),
    environment: variables,
    startNode: needsProcess,
    exit: needsProcess,
  });
  const bytes = Buffer.concat(out);
  return { code, bytes, stdout: bytes.toString(), stderr: Buffer.concat(err).toString() };
}
