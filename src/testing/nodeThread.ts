/** The thread of a test node: a standalone node whose wall clock is the test's. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { systemClock } from '../base/clock.js';
import { InputError } from '../base/errors.js';
import { sleep, systemTimers } from '../base/timers.js';
import { configFromFlags, startNode } from '../node/node.js';
import type { Store } from '../store/store.js';
import type { StartMessage, ThreadData } from './threadMessages.js';

const { options, time } = workerData as ThreadData;
const parent = parentPort as MessagePort;

// Each thread has its own modules, so this changes the clock of the node alone.
systemClock.nowMs = () => Number(Atomics.load(time, 0));

/** An expiry is relative to its item's version, so a test must not inherit another's time. */
async function restartVersions(store: Store): Promise<void> {
  for (const arena of store.arenas) while (!arena.restartVersions()) await sleep(systemTimers, 1);
  parent.postMessage('restarted');
}

async function start(): Promise<StartMessage> {
  const given = Object.entries(options).filter(([, value]) => value !== undefined);
  const own = { port: 0, threads: 0, listener: 'portable', logLevel: 'silent' };
  try {
    const config = configFromFlags({ memory: '64mb', ...Object.fromEntries(given), ...own });
    // The member of a cluster would tell clients its address, and they would bypass the relay.
    const cluster = { ...config.cluster, gossipEnabled: false };
    const onStore = (store: Store): void => void parent.on('message', () => restartVersions(store));
    const node = await startNode({ ...config, cluster, hasHitRatioCurve: false }, { onStore });
    // The thread's error fails the test run.
    void node.failure.then((error) => Promise.reject(error));
    return { port: node.port };
  } catch (error) {
    if (error instanceof InputError) return { problem: error.message };
    throw error;
  }
}

parent.postMessage(await start());
