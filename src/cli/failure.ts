/** Maps errors thrown by commands to exit codes and machine-readable error codes. */
import { InputError, messageOf } from '../base/errors.js';
import {
  ClosedError,
  DisconnectedError,
  InvalidArgumentError,
  OrlopError,
  TimeoutError,
} from '../protocol/errors.js';
import { type Context, warn } from './context.js';
import { EXIT, type ExitCode } from './exitCodes.js';
import { jsonText } from './formatValue.js';

export interface Failure {
  readonly exitCode: ExitCode;
  /** A stable identifier for scripts, such as `TIMEOUT`. */
  readonly code: string;
  readonly message: string;
}

/** Network errors, such as ECONNREFUSED. */
function isSocketError(error: unknown): error is Error & { readonly code: string } {
  if (!(error instanceof Error) || !('code' in error)) return false;
  return /^(E(CONN|HOST|NET|PIPE|AI|ADDR|TIMEDOUT)|ENOTFOUND|UND_ERR|DISCONNECTED)/.test(
    String(error.code),
  );
}

/** File system errors, recognized by their system call. */
function isFileError(error: unknown): error is Error & { readonly code: string } {
  if (!(error instanceof Error) || !('code' in error) || !('syscall' in error)) return false;
  return /^(open|read|write|stat|scandir|rename)$/.test(String(error.syscall));
}

const LOCK_EXIT_CODES: ReadonlyMap<string, ExitCode> = new Map([
  ['LOCK_TIMEOUT', EXIT.lockNotAcquired],
  ['LOCK_LOST', EXIT.lockLost],
  ['PROGRAM_NOT_EXECUTABLE', EXIT.notExecutable],
  ['PROGRAM_NOT_FOUND', EXIT.notFound],
]);

function toExitCode(error: OrlopError): ExitCode {
  if (error instanceof InvalidArgumentError) return EXIT.usage;
  const connectionErrors = [TimeoutError, DisconnectedError, ClosedError];
  return connectionErrors.some((kind) => error instanceof kind) ? EXIT.connection : EXIT.server;
}

export function printFailure(
  { code, message }: Omit<Failure, 'exitCode'>,
  asJson: boolean,
  context: Context,
): void {
  warn(context, asJson ? jsonText({ error: { code, message } }) : `orlop: ${message}`);
}

export function classifyError(error: unknown): Failure {
  const message = messageOf(error);
  if (error instanceof InputError) return { exitCode: EXIT.usage, code: 'USAGE', message };
  if (error instanceof OrlopError) {
    return {
      exitCode: LOCK_EXIT_CODES.get(error.code) ?? toExitCode(error),
      code: error.code,
      message,
    };
  }
  if (isFileError(error)) return { exitCode: EXIT.usage, code: error.code, message };
  if (isSocketError(error)) return { exitCode: EXIT.connection, code: error.code, message };
  return { exitCode: EXIT.internal, code: 'INTERNAL', message };
}
