/** Runs a program to its end. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

interface Options {
  readonly cwd?: string;
  readonly env?: NodeJS.ProcessEnv;
}

/** Resolves to the standard output. Rejects with all output if the exit code is not 0. */
export async function outputOf(
  [program = '', ...args]: readonly string[],
  options: Options = {},
): Promise<string> {
  const running = promisify(execFile)(program, args, { maxBuffer: 1 << 26, ...options });
  running.child.stdin?.end();
  try {
    return (await running).stdout;
  } catch (error) {
    const { code, message, stdout } = error as { code: unknown; message: string; stdout: string };
    throw new Error(`exit code ${code}: ${message}\n${stdout}`);
  }
}

/** Like `outputOf`, but trims the output. */
export async function execute(...command: string[]): Promise<string> {
  return (await outputOf(command)).trim();
}
