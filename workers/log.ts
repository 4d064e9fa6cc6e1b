/** Entry point of the write-ahead log thread; see `src/persistence/wal/groupCommit.ts`. */
import { getPriority } from 'node:os';
import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads';
import { systemClock } from '../src/base/clock.js';
import { systemRandom } from '../src/base/random.js';
import { trySetPriority } from '../src/node/threadPriority.js';
import { encryptedDevice } from '../src/persistence/disk/device.js';
import { watchedDevice } from '../src/persistence/disk/diskWatchdog.js';
import { DataKeys } from '../src/persistence/disk/encryption.js';
import {
  runGroupCommitLoop,
  type WalThreadCommand,
  type WalThreadOptions,
} from '../src/persistence/wal/groupCommit.js';
import { WalState } from '../src/persistence/wal/walState.js';

/** Nice value of this thread. The default is 0, and lower values are scheduled first. */
const HIGH_PRIORITY = -10;
const NORMAL_PRIORITY = getPriority();

if (parentPort === null) throw new Error('this module must run in a worker thread');
const port = parentPort;
const options = workerData as WalThreadOptions;
const { diskActivity, syncActivity } = new WalState(options.walState);
await runGroupCommitLoop(options, {
  device: watchedDevice(encryptedDevice(new DataKeys(options.secrets)), diskActivity, syncActivity),
  clock: systemClock,
  random: systemRandom,
  notify: (message) => port.postMessage(message),
  // Every write waits for this thread in that mode.
  onSyncAlways: (isOn) => trySetPriority(isOn ? HIGH_PRIORITY : NORMAL_PRIORITY),
  receive: () => receiveMessageOnPort(options.commands)?.message as WalThreadCommand | undefined,
});
