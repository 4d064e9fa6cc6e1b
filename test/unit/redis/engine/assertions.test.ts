/** A failed `assert` of the debug core must reach the fuzzer as an exception. */
import { expect, it } from 'vitest';
import { keyspaceCommandOf } from '../../../../src/redis/engine/commandTable.js';
import { constant } from '../../../../src/redis/engine/tableCore.js';
import { MODE, OUTCOME, WORK_SLICE } from '../../../../src/redis/engine/workspace.js';
import { LaneTrap } from '../../../../src/store/lane.js';
import { Driver } from '../../../model/support/redisFuzz/driver.js';
import { encodeCommand } from '../../../support/respClient.js';
import { MIB } from '../../../support/rig.js';

/** Runs a command after inverting these flags of its row. */
function serve(line: string, flags: number): number {
  const driver = new Driver({ memoryBytes: 16 * MIB });
  const workspace = driver.engine.current;
  const args = line.split(' ').map((word) => Buffer.from(word));
  const index = keyspaceCommandOf(args)?.index ?? 0;
  const flagsAt = constant('W_ROWS') + index * constant('ROW_BYTES') + constant('ROW_FLAGS');
  workspace.setWord(flagsAt, workspace.word(flagsAt) ^ flags);
  return driver.serve(encodeCommand(args), MODE.READS | MODE.WRITES, WORK_SLICE).outcome;
}

it.each([
  ['SET a 1', 'WRITES'],
  ['SUNION a b', 'OPENS_ONCE'],
])('%s traps if its row is wrong about %s', (line, flag) => {
  expect(serve(line, 0)).toBe(OUTCOME.DONE);
  expect(() => serve(line, constant(flag))).toThrow(LaneTrap);
});
