/** What a node let go of because others own it stays away, unless it came back. */
import { expect, test } from 'vitest';
import { MIB, type Rig } from '../../../support/rig.js';
import { FLAG, OP, STATUS } from '../../../support/wire.js';
import { LogRig } from '../support/logRig.js';
import { recoverRig } from '../support/recovering.js';

/** Small files, so that a purge and what came before and after it lie in different ones. */
const SMALL = { fsync: 'never', fileBytes: 500 } as const;

function purge(rig: Rig, key: string): bigint {
  const { version = 0n } = rig.meta(key);
  const flags = FLAG.PEEK | FLAG.VERSION;
  expect(rig.one({ op: OP.DELETE, key, version, flags }).status).toBe(STATUS.OK);
  return version;
}

/** What is known of a key, also if that is only that it is gone. */
const traceOf = (rig: Rig, key: string): bigint | undefined =>
  rig.one({ op: OP.GET, key, flags: FLAG.PEEK | FLAG.WITH_META }).version;

async function restarted({ folder, rig: { nowMs } }: LogRig): Promise<Rig> {
  return (await recoverRig({ folder, memoryBytes: 16 * MIB, nowMs })).rig;
}

test.each([{ fsync: 'never' } as const, SMALL])('a purge counts up to its place', async (how) => {
  const log = new LogRig(how);
  const { rig, writer } = log;
  const fill = (): void => {
    writer.round();
    rig.set('fill', 'x'.repeat(600));
    writer.round();
  };
  for (const key of ['away', 'back', 'newer']) {
    rig.set(key, 'old');
    rig.set(key, 'value');
  }
  fill();
  const versions = ['away', 'back', 'newer'].map((key) => purge(rig, key));
  fill();
  const came = { op: OP.MERGE, key: 'back', value: 'value', version: versions[1] ?? 0n };
  expect(rig.one(came).status).toBe(STATUS.OK);
  rig.set('newer', 'other');
  fill();
  const started = await restarted(log);
  for (const lives of [rig, started]) {
    const found = ['away', 'back', 'newer'].map((key) => lives.get(key));
    expect(found).toEqual([undefined, 'value', 'other']);
    // Nobody is told that the key was deleted, for it was not.
    expect(traceOf(lives, 'away')).toBeUndefined();
  }
  const next = new LogRig({ ...how, rig: started, folder: log.folder });
  purge(started, 'back');
  next.writer.round();
  expect(traceOf(await restarted(next), 'back')).toBeUndefined();
});
