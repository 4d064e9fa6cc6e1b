/**
 * Allocates fixed ports for nodes. A released ephemeral port can be reassigned at once to another
 * test's connection, so these ports lie below the ephemeral range (32768 and up on Linux), and each
 * Vitest worker has its own block.
 */
import { isPortFree } from '../../../src/server/listeners/freePort.js';

const FIRST = 12_000;
const PER_WORKER = 400;
const WORKERS = 50;
/** The end of a block is left to the further nodes of `orlop serve --nodes`. */
const USED = PER_WORKER - 20;

// Several runs of Vitest can overlap, and each numbers its workers from 1.
const worker = (4 * process.ppid + Number(process.env.VITEST_POOL_ID ?? process.pid)) % WORKERS;
let allocated = process.pid;

/** Returns a non-ephemeral port on 127.0.0.1 that is free for TCP and for UDP. */
export async function freePort(): Promise<number> {
  for (let tried = 0; tried < PER_WORKER; tried++) {
    // Only even ports, because a node's gossip port defaults to its client port plus one.
    const port = FIRST + worker * PER_WORKER + ((2 * allocated++) % USED);
    if ((await isPortFree(port, 'tcp')) && (await isPortFree(port, 'udp'))) return port;
  }
  throw new Error(`no free port in the block starting at ${FIRST + worker * PER_WORKER}`);
}

export function freePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, freePort));
}
