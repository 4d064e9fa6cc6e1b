/**
 * Process exit codes. Scripts depend on them, so they must not change. `--help` and the command
 * line guide list them.
 */
export const EXIT = {
  ok: 0,
  /** A negative result: key not found, condition not met, or log verify found damage. */
  negative: 1,
  /** Invalid command, flag or configuration. */
  usage: 2,
  /** No node was reachable, or the request timed out. */
  connection: 3,
  /** The node rejected the request or failed. */
  server: 4,
  /** A bug in this program. */
  internal: 70,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

export const EXIT_CODES_HELP = `Exit codes:
  0   success
  1   negative result: key not found, condition not met, or log verify found damage
  2   invalid command, flag or configuration
  3   no node reachable, or the request timed out
  4   the node rejected the request or failed (token, size, memory, type)
  70  internal error`;
