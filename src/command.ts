/** The `orlop` command: builds the CLI context, runs the command and exits. */
import { codeOf, messageOf } from './base/errors.js';
import { exitWithoutThreads, isResolvingName } from './base/exit.js';
import { sleep, systemTimers } from './base/timers.js';
import type { Context } from './cli/context.js';
import { EXIT } from './cli/exitCodes.js';
import { titleWithoutSecrets } from './cli/processTitle.js';
import { run } from './cli/run.js';
import { detachClosedTerminals } from './cli/shutdown.js';

const args = process.argv.slice(2);
const title = titleWithoutSecrets(args);
if (title !== undefined) process.title = title;

// A closed pipe (`orlop scan | head -1`) is not an error. Others, like a full disk, are.
process.stdout.on('error', (error) => {
  if (codeOf(error) === 'EPIPE') process.exit(EXIT.ok);
  process.stderr.write(`orlop: cannot write output: ${messageOf(error)}\n`);
  process.exit(EXIT.usage);
});
// Ignore stderr errors: a node that is shutting down still has requests to finish.
process.stderr.on('error', () => {});

/** How long a node waits at its exit for a reader of its output. Other commands wait for ever. */
const NODE_FLUSH_MS = 1000;
let isNode = false;

const context: Context = {
  stdin: process.stdin,
  stdout: process.stdout,
  stderr: process.stderr,
  environment: process.env,
  // Imported lazily, because client commands do not need the server.
  startNode: async (config) => {
    isNode = true;
    const { startNodeProcess } = await import('./nodeProcess.js');
    return startNodeProcess(config);
  },
  exit: (code) => process.exit(code),
};
const exitCode = await run(args, context);
/** Pipe writes are asynchronous, so exiting before they complete would truncate the output. */
const flush = (output: NodeJS.WriteStream): Promise<void> =>
  new Promise((resolve) => {
    output.write('', () => resolve());
  });
const flushed = Promise.all([flush(process.stdout), flush(process.stderr)]);
await (isNode ? Promise.race([flushed, sleep(systemTimers, NODE_FLUSH_MS)]) : flushed);
detachClosedTerminals(context);
if (isResolvingName()) process.once('exit', exitWithoutThreads);
process.exit(exitCode);
