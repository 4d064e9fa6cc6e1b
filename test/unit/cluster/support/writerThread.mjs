/** Worker thread that writes a key at the time in each message, as an I/O thread would. */
import { parentPort, workerData } from 'node:worker_threads';
import * as shared from '../../../../dist/src/cluster/shared/replicationProgress.js';
import { requestFrame } from '../../../../dist/src/protocol/request.js';
import { OP_SET } from '../../../../dist/src/protocol/wire.js';
import { CLIENT } from '../../../../dist/src/security/principal.js';
import { Store } from '../../../../dist/src/store/store.js';

const lane = Store.attach(workerData.store).openLane(workerData.lane);
const progress = new shared.ReplicationProgress(workerData.progress);
const frame = requestFrame({ id: 0, opcode: OP_SET, key: 'key', value: 'v' });

parentPort.on('message', (nowMs) => {
  lane.push(0, CLIENT.permissions, nowMs, frame);
  lane.execute(nowMs);
  progress.shares.leave(workerData.lane, lane.arenaLanes[0].feedHead);
  progress.wakeups.wakeIfAsleep();
  parentPort.postMessage('written');
});
