/** A key dropped by cleanup stays absent after recovery, unless it was received again. */
import { expect, test } from 'vitest';
import { encodeRecord, RecordCursor } from '../../../../src/persistence/format/record.js';
import { PurgeAndTieIndex } from '../../../../src/persistence/recovery/purgeAndTieIndex.js';
import { MIB, type Rig } from '../../../support/rig.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recoveryRig.js';

/** Small files, so that a purge and its neighbouring records are in different files. */
const SMALL = { fsync: 'never', fileBytes: 500 } as const;

function purge(rig: Rig, key: string): bigint {
  const { version = 0n } = rig.meta(key);
  expect(rig.call({ op: OP.PURGE, key, version }).status).toBe(STATUS.OK);
  return version;
}

/** The version of a key or of its tombstone. */
const versionOf = (rig: Rig, key: string): bigint | undefined =>
  rig.call({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).version;

async function restarted({ folder, rig: { nowMs } }: LogRig): Promise<Rig> {
  return (await recoverRig({ folder, memoryBytes: 16 * MIB, nowMs })).rig;
}

test('tells the tied versions of a hot key from its others, and purges none', () => {
  const ties = 50_000;
  const [key, value] = [Buffer.from('hot'), new Uint8Array(0)];
  const cursor = new RecordCursor();
  const recordAt = (timeMs: number): Uint8Array => {
    const version = BigInt(timeMs) << 22n;
    const bytes = encodeRecord({ kind: 'put', encoding: 0, version, expiryMs: 0, key, value });
    cursor.reset(bytes, 0, bytes.length);
    cursor.next();
    return bytes;
  };
  const index = PurgeAndTieIndex.create(ties);
  for (let n = 0; n < ties; n++) index.addTie(recordAt(2 * n), cursor);
  const wrong = Array.from({ length: 2 * ties }, (_, n) => n).filter((n) => {
    const bytes = recordAt(n);
    const isPurged = index.isPurged(bytes, cursor, { file: 0, at: 128 });
    return isPurged || index.isTied(bytes, cursor) !== (n % 2 === 0);
  });
  expect(wrong).toEqual([]);
});

test.each([{ fsync: 'never' } as const, SMALL])(
  'a purge covers only earlier records',
  async (options) => {
    const log = new LogRig(options);
    const { rig, writer } = log;
    const fill = (): void => {
      writer.commit();
      rig.set('fill', 'x'.repeat(600));
      writer.commit();
    };
    for (const key of ['away', 'back', 'newer']) {
      rig.set(key, 'old');
      rig.set(key, 'value');
    }
    fill();
    const versions = ['away', 'back', 'newer'].map((key) => purge(rig, key));
    fill();
    const merge = { op: OP.MERGE, key: 'back', value: 'value', version: versions[1] ?? 0n };
    expect(rig.call(merge).status).toBe(STATUS.OK);
    rig.set('newer', 'other');
    fill();
    const started = await restarted(log);
    for (const store of [rig, started]) {
      const found = ['away', 'back', 'newer'].map((key) => store.get(key));
      expect(found).toEqual([undefined, 'value', 'other']);
      // A purge is not a delete, so it leaves no tombstone.
      expect(versionOf(store, 'away')).toBeUndefined();
    }
    const next = new LogRig({ ...options, rig: started, folder: log.folder });
    purge(started, 'back');
    next.writer.commit();
    expect(versionOf(await restarted(next), 'back')).toBeUndefined();
  },
);
