/** Maps errors thrown by commands to exit codes and machine-readable error codes. */
import { InputError, messageOf } from '../base/errors.js';
import {
  ClosedError,
  DisconnectedError,
  InvalidArgumentError,
  OrlopError,
  TimeoutError,
} from '../protocol/errors.js';
import { type Shell, warn } from './context.js';
import { EXIT, type ExitCode } from './exitCodes.js';
import { jsonText } from './formatValue.js';

export interface Failure {
  readonly exitCode: ExitCode;
  /** A stable identifier for scripts, such as `TIMEOUT`. */
  readonly code: string;
  readonly message: string;
}

/** The codes of network errors, such as ECONNREFUSED. */
const SOCKET_ERROR = /^(E(CONN|HOST|NET|PIPE|AI|ADDR|TIMEDOUT)|ENOTFOUND|UND_ERR|DISCONNECTED)/;
/** File system errors are recognized by their system call. */
const FILE_CALL = /^(open|read|write|stat|scandir|rename)$/;

const LOCK_EXIT_CODES: ReadonlyMap<string, ExitCode> = new Map([
  ['LOCK_TIMEOUT', EXIT.lockNotAcquired],
  ['LOCK_LOST', EXIT.lockLost],
  ['PROGRAM_NOT_EXECUTABLE', EXIT.notExecutable],
  ['PROGRAM_NOT_FOUND', EXIT.notFound],
]);

function toExitCode(error: OrlopError): ExitCode {
  if (error instanceof InvalidArgumentError) return EXIT.usage;
  const connectionErrors = [TimeoutError, DisconnectedError, ClosedError];
  if (connectionErrors.some((kind) => error instanceof kind)) return EXIT.connection;
  return LOCK_EXIT_CODES.get(error.code) ?? EXIT.server;
}

export function printFailure({ code, message }: Omit<Failure, 'exitCode'>, shell: Shell): void {
  warn(shell, shell.flags.json ? jsonText({ error: { code, message } }) : `orlop: ${message}`);
}

export function classifyError(error: unknown): Failure {
  const message = messageOf(error);
  if (error instanceof InputError) return { exitCode: EXIT.usage, code: 'USAGE', message };
  const { code = '', syscall = '' } =
    error instanceof Error ? (error as NodeJS.ErrnoException) : {};
  if (error instanceof OrlopError) return { exitCode: toExitCode(error), code, message };
  if (code !== '' && FILE_CALL.test(syscall)) return { exitCode: EXIT.usage, code, message };
  if (SOCKET_ERROR.test(code)) return { exitCode: EXIT.connection, code, message };
  return { exitCode: EXIT.internal, code: 'INTERNAL', message };
}
