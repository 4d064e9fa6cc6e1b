#!/usr/bin/env node
/** The command `orlop`: hands the world to the command line, and ends the process. */
import { codeOf, messageOf } from './base/errors.js';
import type { Context } from './cli/context.js';
import { setEngineFlags } from './cli/engineFlags.js';
import { EXIT } from './cli/exitCodes.js';
import { run } from './cli/run.js';
import { leaveClosedTerminals } from './cli/terminals.js';

// `orlop scan | head -1` closes the pipe early; that is no fault. A full disk is one of the user's.
process.stdout.on('error', (error) => {
  if (codeOf(error) === 'EPIPE') process.exit(EXIT.ok);
  process.stderr.write(`orlop: the output can't be written: ${messageOf(error)}\n`);
  process.exit(EXIT.usage);
});
// What nobody reads is no reason to end: a node that is told to stop has requests to finish.
process.stderr.on('error', () => {});

const context: Context = {
  stdin: process.stdin,
  stdout: process.stdout,
  stderr: process.stderr,
  environment: process.env,
  // Loaded late: `orlop get` has no use for a server.
  startNode: async (config) => {
    setEngineFlags();
    return (await import('./node/node.js')).startNode(config);
  },
  exit: (code) => process.exit(code),
};
const exitCode = await run(process.argv.slice(2), context);
/** A pipe takes what its reader reads: to end before that would lose the rest without a word. */
const taken = (output: NodeJS.WriteStream): Promise<void> =>
  new Promise((resolve) => {
    output.write('', () => resolve());
  });
await Promise.all([taken(process.stdout), taken(process.stderr)]);
leaveClosedTerminals(context);
process.exit(exitCode);
