/** Entry point of an I/O thread; see `src/node/ioThread.ts`. */
import { getEnvironmentData, parentPort, workerData } from 'node:worker_threads';
import { PACES_GARBAGE, paceGarbage } from '../src/node/garbagePacer.js';
import { IoThread } from '../src/node/ioThread.js';
import type { IoThreadData } from '../src/node/threadMessages.js';

if (parentPort === null) throw new Error('this file must be run as a worker thread');
const thread = await IoThread.start(parentPort, workerData as IoThreadData);
const busyAt = getEnvironmentData(PACES_GARBAGE);
if (busyAt instanceof Int32Array) paceGarbage(busyAt);
process.on('uncaughtException', (error) => thread.fail(error));
process.on('unhandledRejection', (error) => thread.fail(error));
