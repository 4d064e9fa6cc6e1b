/** The entry point of a replay thread, which owns one lane of the arena. */
import { parentPort, workerData } from 'node:worker_threads';
import { Arena, type ArenaHandle } from '../../../src/store/arena.js';
import { Replayer, type ReplayState } from './replayer.js';

export interface ThreadData {
  readonly arena: ArenaHandle;
  readonly lane: number;
  readonly shared: ReplayState;
}

const { arena: handle, lane, shared } = workerData as ThreadData;
const arena = Arena.attach(handle);
const replayer = new Replayer(arena.openLane(lane), arena.constant('PERMISSIONS_CLIENT'), shared);

// The first message signals readiness, and the second carries the result.
parentPort?.once('message', () => parentPort?.postMessage(replayer.run()));
parentPort?.postMessage(undefined);
