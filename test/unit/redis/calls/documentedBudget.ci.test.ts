/** The default budget allows what the table in docs/operating/security.md says. */
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { MIB } from '../../../../src/base/sizes.js';
import { DEFAULT_MAX_WORK } from '../../../../src/base/workBudget.js';
import { RESTORE_COLLECTION } from '../../../../src/protocol/collections.js';
import { encodeCall } from '../../../../src/protocol/resp/call.js';
import { OP_CALL, TYPE_LIST } from '../../../../src/protocol/wire.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { fillCommand } from '../../../support/commandExamples.js';
import { PipelineHarness } from '../../../support/pipelineHarness.js';
import { nightlyAfterFirst } from '../../../support/sets.js';

type Command = readonly (string | Buffer)[];

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `key:${n}`);

function emptyElements(count: number): Buffer {
  const packed = Buffer.alloc(4 + count);
  packed.writeUInt32LE(count);
  return packed;
}

const ROWS: Readonly<Record<string, (count: number) => Command[]>> = {
  'read, write or delete this many keys': (count) => [
    ['mset', ...keysOf(count).flatMap((key) => [key, 'v'])],
    ['mget', ...keysOf(count)],
    ['del', ...keysOf(count)],
  ],
  'list this many short elements, without scores': (count) => [
    [RESTORE_COLLECTION, 'k', `${TYPE_LIST}`, '0', emptyElements(count)],
    ['lrange', 'k', '0', '-1'],
  ],
  'add this many members to a set': (count) => [fillCommand('set', 'k', count)],
  'add this many fields to a hash': (count) => [fillCommand('hash', 'k', count)],
  'add this many members to a sorted set': (count) => [fillCommand('sorted-set', 'k', count)],
};

const lines = readFileSync(packageFile('docs', 'operating', 'security.md'), 'utf8').split('\n');
const CASES = Object.keys(ROWS).flatMap((row) => {
  const cells = lines.find((line) => line.startsWith(`| ${row} |`))?.split(' | ') ?? [];
  const [large, small] = cells.slice(1).map((cell) => Number(cell.replace(/[, |]/g, '')));
  const cases = [{ row, count: large, heapMib: 256 }];
  return Number.isNaN(small) ? cases : [...cases, { row, count: small, heapMib: 32 }];
});

it.each(nightlyAfterFirst(CASES))(
  '$row: $count with $heapMib MiB',
  async ({ row, count = 0, heapMib }) => {
    expect(count).toBeGreaterThan(0);
    const work = { maxWork: DEFAULT_MAX_WORK, maxHeapBytes: heapMib * MIB };
    const harness = new PipelineHarness(
      1,
      64 * MIB,
      16 * MIB,
      undefined,
      undefined,
      undefined,
      work,
    );
    const session = harness.session();
    for (const command of ROWS[row]?.(count) ?? []) {
      const commands = [command.map((word) => Buffer.from(word))];
      const value = encodeCall({ version: 2, commands, watched: [] });
      harness.pipeline.submit(session, frameOf({ id: 0, opcode: OP_CALL, key: 'k', value }));
      const respond = (): number => {
        harness.timers.runUntilIdle();
        return session.responses.length;
      };
      await expect.poll(respond, { interval: 5 }).toBe(1);
      const { status, body = [] } = session.responses.pop() ?? {};
      expect([status, Buffer.from(body.slice(0, 80)).toString()]).toEqual([
        0,
        expect.stringMatching(/^[+:*]/),
      ]);
    }
  },
);
