/** The watchdog process of `orlop lock`. */
import { runWatchdog } from '../src/cli/watchdog.js';

// Under this name it survives a `killall node` or `pkill orlop` that is meant for the command.
process.title = 'lock-watchdog';
await runWatchdog(process.stdin, Number(process.argv[2]));
