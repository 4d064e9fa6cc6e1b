#!/usr/bin/env node
/** Entry point of the `orlop` command: builds the CLI context, runs the command and exits. */
import { codeOf, messageOf } from './base/errors.js';
import type { Context } from './cli/context.js';
import { EXIT } from './cli/exitCodes.js';
import { releaseLargeBuffers } from './cli/mallocOptions.js';
import { run } from './cli/run.js';
import { detachClosedTerminals } from './cli/shutdown.js';
import { setV8Flags } from './cli/v8Flags.js';
import { isMemoryShort } from './config/processBudget.js';

// A closed pipe (`orlop scan | head -1`) is not an error. Others, like a full disk, are.
process.stdout.on('error', (error) => {
  if (codeOf(error) === 'EPIPE') process.exit(EXIT.ok);
  process.stderr.write(`orlop: cannot write output: ${messageOf(error)}\n`);
  process.exit(EXIT.usage);
});
// Ignore stderr errors: a node that is shutting down still has requests to finish.
process.stderr.on('error', () => {});

const context: Context = {
  stdin: process.stdin,
  stdout: process.stdout,
  stderr: process.stderr,
  environment: process.env,
  // Imported lazily, because client commands do not need the server.
  startNode: async (config) => {
    const isShort = isMemoryShort(config.budget);
    setV8Flags(isShort);
    if (isShort) releaseLargeBuffers();
    return (await import('./node/node.js')).startNode(config, { notifySystemd: true });
  },
  exit: (code) => process.exit(code),
};
const exitCode = await run(process.argv.slice(2), context);
/** Pipe writes are asynchronous, so exiting before they complete would truncate the output. */
const flush = (output: NodeJS.WriteStream): Promise<void> =>
  new Promise((resolve) => {
    output.write('', () => resolve());
  });
await Promise.all([flush(process.stdout), flush(process.stderr)]);
detachClosedTerminals(context);
process.exit(exitCode);
