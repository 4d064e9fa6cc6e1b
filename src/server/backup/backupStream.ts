/** A backup of the cluster as a stream, for a reader in the node itself. */
import { Readable } from 'node:stream';
import type { Random } from '../../base/random.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import { Backup } from './backup.js';
import { type PlanDeps, planBackup } from './backupPlan.js';

const BUFFER_BYTES = 1024 * 1024;

/** Starts at the first read, and throws if the backup would lack keys. */
export async function* streamBackup(
  deps: PlanDeps & { readonly random: Random; readonly keys: DataKeys },
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const { pipeline, clock, timers, random, keys } = deps;
  const plan = await planBackup(deps, 'cluster');
  if ('reason' in plan) throw new Error(plan.reason);
  signal.throwIfAborted();
  let backup: Backup | undefined;
  const output = new Readable({
    highWaterMark: BUFFER_BYTES,
    signal,
    read: () => backup?.onDrain(),
  });
  const stream = {
    write: (bytes: Uint8Array) => bytes.length === 0 || output.push(Buffer.from(bytes)),
    end: () => void output.push(null),
    abort: () => void output.destroy(),
  };
  const done = (failure: Error | undefined): void => void (failure && output.destroy(failure));
  const salt = random.bytes(SALT_BYTES);
  backup = new Backup({ ...plan, pipeline, clock, timers, salt, keys, stream, done });
  void backup.run();
  try {
    yield* output;
  } finally {
    backup.stop('the reader has stopped');
  }
}
