/**
 * Allocates fixed ports for nodes. A released ephemeral port can be reassigned at once to another
 * test's connection, so these ports lie below the ephemeral range (32768 and up on Linux), and each
 * Vitest worker has its own block.
 */
import { isPortFree } from '../../../src/server/listeners/freePort.js';

const FIRST = 12_000;
const PER_WORKER = 400;
const WORKERS = 50;

const worker = Number(process.env.VITEST_POOL_ID ?? process.pid) % WORKERS;
let allocated = 0;

/** Returns a free, non-ephemeral TCP port on 127.0.0.1. */
export async function freePort(): Promise<number> {
  for (let tried = 0; tried < PER_WORKER; tried++) {
    const port = FIRST + worker * PER_WORKER + (allocated++ % PER_WORKER);
    if (await isPortFree(port, 'tcp')) return port;
  }
  throw new Error(`no free port in the block starting at ${FIRST + worker * PER_WORKER}`);
}
