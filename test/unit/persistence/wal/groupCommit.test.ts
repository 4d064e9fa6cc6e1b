import { MessageChannel } from 'node:worker_threads';
import { expect, onTestFinished, test, vi } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { systemDevice } from '../../../../src/persistence/disk/device.js';
import { encodeManifest } from '../../../../src/persistence/format/manifest.js';
import { runGroupCommitLoop } from '../../../../src/persistence/wal/groupCommit.js';
import { WalState } from '../../../../src/persistence/wal/walState.js';
import { MIB, Rig } from '../../../support/rig.js';
import { newFolder } from '../support/files.js';
import { startingManifest } from '../support/logRig.js';

interface Wait {
  readonly atMs: number;
  readonly timeoutMs: number;
  /** Whether a write would have woken the thread. */
  readonly isAsleep: boolean;
  readonly syncs: number;
}

/** Runs the loop for 6 s of virtual time, and writes a key in the first wait after 3 s. */
async function waitsAroundWrite(): Promise<Wait[]> {
  const rig = new Rig({ feedBytes: MIB, build: 'release' });
  rig.store.publish(true);
  const walState = WalState.create();
  const waits: Wait[] = [];
  let [atMs, isWritten] = [0, false];
  const wait = vi.spyOn(WalState.prototype, 'waitForWork').mockImplementation((_, timeoutMs) => {
    const isAsleep = walState.sleepFlag.take();
    waits.push({ atMs, timeoutMs, isAsleep, syncs: walState.counter('syncs') });
    if (atMs < 3_000 || isWritten) atMs += timeoutMs;
    else {
      rig.set('key', 'v');
      isWritten = true;
    }
  });
  onTestFinished(() => wait.mockRestore());
  const folder = newFolder();
  await runGroupCommitLoop(
    {
      store: rig.store.handle,
      walState: walState.buffer,
      folder,
      manifest: encodeManifest(startingManifest(folder)),
      fileBytes: 64 * MIB,
      existingBytes: 0,
      secrets: [],
      tierLane: undefined,
      commands: new MessageChannel().port1,
    },
    {
      // A sync beside the commits would take real time.
      device: {
        ...systemDevice,
        create: (path) => ({ ...systemDevice.create(path), startSync: undefined }),
      },
      clock: { nowMs: () => rig.nowMs, monotonicMs: () => atMs },
      random: seededRandom(1),
      notify: () => {},
      receive: () => (atMs > 6_000 ? { kind: 'close' } : undefined),
    },
  );
  return waits;
}

test('the log thread stops polling when all is synced, and then asks to be woken', async () => {
  const waits = await waitsAroundWrite();
  for (const { timeoutMs, isAsleep } of waits) expect(isAsleep).toBe(timeoutMs > 100);
  const [before, ...after] = waits.filter(({ atMs }) => atMs >= 3_000);
  expect(before?.isAsleep).toBe(true);
  // The write came just after a sync, so its own is due a second later.
  expect(after[0]).toMatchObject({ isAsleep: false, syncs: before?.syncs });
  expect(after.find(({ isAsleep }) => isAsleep)?.syncs).toBe((before?.syncs ?? 0) + 1);
});
