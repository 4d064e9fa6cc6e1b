/** Runs one command line and reports errors as text or JSON. */
import { CommanderError } from 'commander';
import { InputError } from '../base/errors.js';
import { type Context, type Shell, warn } from './context.js';
import { EXIT, type ExitCode } from './exitCodes.js';
import { classifyError, printFailure } from './failure.js';
import { buildProgram, wantsJson } from './program.js';

function reportError(error: unknown, asJson: boolean, context: Context): ExitCode {
  const { exitCode, ...failure } = classifyError(error);
  printFailure(failure, asJson, context);
  if (exitCode === EXIT.internal && error instanceof Error) warn(context, error.stack ?? '');
  return exitCode;
}

/** With `--json`, Commander's own error output is suppressed and reported through this instead. */
function usageError({ code, message }: CommanderError): InputError {
  const text = code === 'commander.help' ? 'missing command' : message;
  return new InputError(text.replace(/^error: /, ''));
}

/** `args` excludes the program name. Resolves to the exit code. */
export async function run(args: readonly string[], context: Context): Promise<number> {
  const shell: Shell = { ...context, exitCode: EXIT.ok };
  const asJson = wantsJson(args);
  try {
    await (await buildProgram(args, shell)).parseAsync(args, { from: 'user' });
    return shell.exitCode;
  } catch (error) {
    if (!(error instanceof CommanderError)) return reportError(error, asJson, context);
    if (error.exitCode === 0) return EXIT.ok;
    return asJson ? reportError(usageError(error), asJson, context) : EXIT.usage;
  }
}
