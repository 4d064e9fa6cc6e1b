/** Entry point of an I/O thread; see `src/node/ioThread.ts`. */
import { parentPort, workerData } from 'node:worker_threads';
import { paceGarbage } from '../src/node/garbagePacer.js';
import { IoThread } from '../src/node/ioThread.js';
import type { IoThreadRole } from '../src/node/threadMessages.js';
import { SharedState } from '../src/pipeline/sharedState.js';

if (parentPort === null) throw new Error('this file must be run as a worker thread');
const [thread, data] = await IoThread.start(parentPort, workerData as IoThreadRole);
paceGarbage(new SharedState(data.sharedState).counters(data.lane));
process.on('uncaughtException', (error) => thread.fail(error));
process.on('unhandledRejection', (error) => thread.fail(error));
