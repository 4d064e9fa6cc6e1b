import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../../src/base/random.js';
import { HintStore } from '../../../../../src/cluster/replication/hints/hintedHandoff.js';
import { HINT_FILE } from '../../../../../src/cluster/replication/hints/hintFile.js';
import { systemDevice } from '../../../../../src/persistence/disk/device.js';
import { ManualTimers } from '../../../../support/manualTimers.js';
import { tempDir } from '../../../../support/tempDir.js';

const QUIET = { trace() {}, debug() {}, info() {}, warn() {}, error() {}, fatal() {} };

test('a corrupt hint file makes only the first peers repair, and only once', () => {
  const folder = tempDir();
  writeFileSync(join(folder, HINT_FILE), 'not a hint file');
  const store = new HintStore({
    limits: { bytes: 1000, ageMs: 10_000 },
    location: { device: systemDevice, folder },
    clock: new ManualTimers(),
    random: seededRandom(1),
    log: QUIET,
  });
  const marked = (): string[] => ['b', 'c'].filter((id) => store.hints.needsRepair(id));
  store.onPeers([]);
  store.onPeers(['b']);
  expect(marked()).toEqual(['b']);
  store.hints.clearNeedsRepair('b');
  store.onPeers(['b', 'c']);
  expect(marked()).toEqual([]);
  store.close();
});
