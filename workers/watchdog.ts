/**
 * The process that ends the program of a killed `orlop lock` (`src/cli/processGroup.ts`). It reads
 * the program's process id from a pipe, which the system closes however the command ends.
 */
import { text } from 'node:stream/consumers';
import { terminateTree } from '../src/cli/processTree.js';

// Under this name it survives a `killall node` or `pkill orlop` that is meant for the command.
process.title = 'lock-watchdog';
const leader = Number(await text(process.stdin));
if (leader > 1) await terminateTree(leader, Number(process.argv[2]));
