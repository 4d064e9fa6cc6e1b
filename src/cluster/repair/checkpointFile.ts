/** The file of the repair checkpoints: the scope, and then `id,run,checkpoint` for each peer. */
import type { Device } from '../../persistence/disk/device.js';
import { REPAIR_CHECKPOINTS } from '../../persistence/disk/fileNames.js';
import { readLine, writeLine } from '../../persistence/disk/lineFile.js';
import type { CheckpointStore } from './checkpoints.js';

const PEER = / (\S+),([0-9a-f]{16}),(\d{1,10})/g;

export function checkpointFile(device: Device, folder: string): CheckpointStore {
  return {
    load() {
      const line = readLine(device, folder, REPAIR_CHECKPOINTS);
      if (!line) return undefined;
      const peers = [...line.matchAll(PEER)].map(([, id = '', run = '', time]) => ({
        id,
        run,
        checkpoint: Number(time),
      }));
      // Damage ends up in the scope, which then matches no topology.
      return { scope: line.replace(PEER, ''), peers };
    },
    save({ scope, peers }) {
      const fields = peers.map(({ id, run, checkpoint }) => `${id},${run},${checkpoint}`);
      writeLine(device, folder, REPAIR_CHECKPOINTS, [scope, ...fields].join(' '));
    },
  };
}
