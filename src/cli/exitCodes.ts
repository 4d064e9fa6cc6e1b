/**
 * Process exit codes. Scripts depend on them, so they must not change. `--help` and the command
 * line guide list them.
 */
export const EXIT = {
  ok: 0,
  /** A negative result: key not found, condition not met, a job partly done, or damage. */
  negative: 1,
  /** Invalid command, flag or configuration. */
  usage: 2,
  /** No node was reachable, or the request timed out. */
  connection: 3,
  /** The node rejected the request or failed. */
  server: 4,
  /** A bug in this program. */
  internal: 70,
  /** `lock`: another owner held the lock for the whole wait. The program did not run. */
  lockNotAcquired: 75,
  /** `lock`: the lock was lost while the program ran. */
  lockLost: 76,
  /** `lock`: the program could not be started. These two are as in a shell. */
  notExecutable: 126,
  notFound: 127,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_CODES_HELP = `Exit codes:
  0   the whole job is done
  1   negative result: key not found, condition not met, a job partly done, or damage found
  2   invalid command, flag or configuration
  3   no node reachable, or the request timed out
  4   the node rejected the request or failed (token, size, memory, type)
  70  internal error
  75  lock: not acquired in time
  76  lock: lost while the program ran
  126 lock: the program is not executable
  127 lock: the program was not found`;
