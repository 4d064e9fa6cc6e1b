/** `orlop lock`: runs a program while it holds a lock. */
import { once } from 'node:events';
import { parseDurationWithUnit } from '../../base/durations.js';
import { codeOf, InputError, messageOf } from '../../base/errors.js';
import type { Lock } from '../../client/lock.js';
import { OrlopError } from '../../protocol/errors.js';
import { addConnectionFlags, type ConnectionFlags } from '../connectionFlags.js';
import type { CliCommand, Shell } from '../context.js';
import { ProcessGroup } from '../processGroup.js';
import { startWatchdog, type Watchdog } from '../watchdog.js';
import { withClient } from '../withClient.js';

interface LockFlags extends ConnectionFlags {
  readonly ttl: string;
  readonly wait?: string;
}

const EXAMPLES = `
Examples:
  orlop lock migration -- ./migrate.sh        waits for its turn
  orlop lock nightly --wait 0 -- ./report.sh  exits with 75 if the lock is taken
  orlop lock export --ttl 1m -- sh -c 'export-data --fence "$ORLOP_LOCK_TOKEN"'

The program gets the fencing token in ORLOP_LOCK_TOKEN, and its exit code is passed on. If the
lock is lost, the program gets SIGTERM, then SIGKILL, and the exit code is 76. The same signals
end the program and its descendants if this command is killed, and SIGKILL if it is paused.`;

/** The lock's signal aborts a tenth of the lease before its end. The program gets half of that. */
const GRACE_SHARE = 0.05;

/** Resolves to the program's exit code. Throws `LockLostError` once the program has been ended. */
async function runHolding(
  lock: Lock,
  graceMs: number,
  watchdog: Watchdog | undefined,
  program: readonly string[],
  shell: Shell,
): Promise<number> {
  lock.signal.throwIfAborted();
  const aborted = once(lock.signal, 'abort');
  const env = { ...shell.environment, ORLOP_LOCK_TOKEN: String(lock.token) };
  let group: ProcessGroup;
  try {
    group = new ProcessGroup(program, env);
    if (group.pid !== undefined) watchdog?.watch(group.pid, lock);
    await Promise.race([group.exited, aborted]);
  } catch (error) {
    const code = codeOf(error) === 'ENOENT' ? 'PROGRAM_NOT_FOUND' : 'PROGRAM_NOT_EXECUTABLE';
    throw new OrlopError(code, `cannot run ${program[0]}: ${messageOf(error)}`);
  }
  // Also if the program has exited: it may have outlived the lease while this process was paused.
  if (!lock.signal.aborted) return group.exited;
  await group.terminate(graceMs);
  await group.exited;
  throw lock.signal.reason;
}

async function lock(shell: Shell<LockFlags>, name: string, program: string[]): Promise<void> {
  const { flags } = shell;
  const ttl = parseDurationWithUnit(flags.ttl);
  const wait = flags.wait === undefined ? undefined : parseDurationWithUnit(flags.wait);
  if (program[0] === '') throw new InputError('the name of the program is empty');
  await withClient(shell, async (client, keepReconnecting) => {
    const held = await client.lock(name, { ttl, wait });
    // From now on only the lease decides how long the program may run.
    keepReconnecting();
    const graceMs = GRACE_SHARE * ttl;
    let watchdog: Watchdog | undefined;
    try {
      watchdog = await startWatchdog(graceMs);
      shell.setExitCode(await runHolding(held, graceMs, watchdog, program, shell));
    } finally {
      watchdog?.dismiss();
      // A lost lock is gone or about to expire, and the cluster may be unreachable.
      if (!held.signal.aborted) await held.release();
    }
  });
}

export function define(command: CliCommand): void {
  addConnectionFlags(command)
    .description('Runs a program while holding a lock, and renews the lock until the program ends.')
    .usage('[options] <name> -- <program...>')
    .argument('<name>', 'the name of the lock, a strong key')
    .argument('<program...>', 'the program and its arguments')
    .option('--ttl <time>', 'how long the lock outlasts a holder that dies, 1s to 1d', '15s')
    .option('--wait <time>', 'how long to wait for the lock, or 0 to try once; by default forever')
    .addHelpText('after', EXAMPLES)
    .handle(lock);
}
