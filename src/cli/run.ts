/** Runs one command line and reports errors as text or JSON. */
import { CommanderError } from 'commander';
import { InputError } from '../base/errors.js';
import { type Context, type Shell, warn } from './context.js';
import { EXIT, type ExitCode } from './exitCodes.js';
import { classifyError, printFailure } from './failure.js';
import { buildProgram } from './program.js';

function reportError(error: unknown, shell: Shell): ExitCode {
  const { exitCode, ...failure } = classifyError(error);
  printFailure(failure, shell);
  if (exitCode === EXIT.internal && error instanceof Error) warn(shell, error.stack ?? '');
  return exitCode;
}

/** With `--json`, Commander's own error output is suppressed and reported through this instead. */
function usageError({ code, message }: CommanderError): InputError {
  const text = code === 'commander.help' ? 'missing command' : message;
  return new InputError(text.replace(/^error: /, ''));
}

/** `args` excludes the program name. Resolves to the exit code. */
export async function run(args: readonly string[], context: Context): Promise<number> {
  let exitCode: number = EXIT.ok;
  const setExitCode = (code: number): void => {
    exitCode = code;
  };
  // The arguments after `--` are not flags of this program.
  const json = args.find((arg) => arg === '--json' || arg === '--') === '--json';
  const shell: Shell = { ...context, flags: { json }, setExitCode };
  try {
    await (await buildProgram(args, shell)).parseAsync(args, { from: 'user' });
    return exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) return reportError(error, shell);
    if (error.exitCode === 0) return EXIT.ok;
    return json ? reportError(usageError(error), shell) : EXIT.usage;
  }
}
