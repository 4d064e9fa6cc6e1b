/**
 * Runs random commands on collections around the size at which they become trees. The model is a
 * store of one arena that keeps every collection packed, and so has no trees or edit records.
 */

import { expect, it } from 'vitest';
import { seededRandom } from '../../../../src/base/random.js';
import { encodeCall } from '../../../../src/protocol/resp/call.js';
import { OP_CALL } from '../../../../src/protocol/wire.js';
import { keyspaceCommandOf } from '../../../../src/redis/engine/commandTable.js';
import { loadScriptEngine } from '../../../../src/redis/scripting/evalCommands.js';
import { Comparison } from '../../../compat/differential/comparison.js';
import { LargeDraw } from '../../../compat/differential/draw.js';
import { drawCommand } from '../../../compat/differential/workload.js';
import { frameOf } from '../../../e2e/support/rawSocket.js';
import { CallFixture } from '../../../support/callFixture.js';
import { parseFrame, type RespCommand, type RespFrame } from '../../../support/respClient.js';
import { MIB, Rig } from '../../../support/rig.js';
import { DRAWS_MAX, effort, replayLine, seed } from '../../../support/seed.js';
import { bySet } from '../../../support/sets.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

const FILE = 'test/unit/redis/calls/treesModel.ci.test.ts';
const ROUNDS = effort * bySet({ quick: 5, nightly: 150 });
const GROUPS = ['hash', 'list', 'set', 'sorted-set'];
const OTHERS = ['del', 'rename', 'copy', 'type', 'persist', 'pttl'];
/** Each command in `ARGV` follows the number of its words. */
const SCRIPT = `local replies, at = {}, 1
  while at <= #ARGV do
    replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 1, at + ARGV[at]))
    at = at + ARGV[at] + 1
  end
  return replies`;

const bytesOf = (command: RespCommand): Buffer[] =>
  command.map((word) => Buffer.from(word instanceof Uint8Array ? word : String(word)));

/** Sorted by key, so that the commands of one call see each other's changes. */
function drawRound(draw: LargeDraw): RespCommand[] {
  const commands = draw
    .some(() => drawCommand(draw)[0], 500, 500)
    .filter((command) => {
      const { name = '', group = '' } = keyspaceCommandOf(bytesOf(command)) ?? {};
      // The model would pop other members.
      return name !== 'spop' && (GROUPS.includes(group) || OTHERS.includes(name));
    });
  for (let n = 0; n < 10; n++)
    commands.splice(draw.between(0, commands.length), 0, ['pexpire', draw.key(), 1_000_000 + n]);
  return commands.sort((a, b) => String(a[1]).localeCompare(String(b[1])));
}

function framesOf(replies: Uint8Array, count: number): readonly RespFrame[] {
  return parseFrame(`*${count}\r\n${Buffer.from(replies).toString('latin1')}`)?.items ?? [];
}

function runOnStore(f: CallFixture, commands: Buffer[][]): readonly RespFrame[] {
  const value = encodeCall({ version: 2, commands, watched: [] });
  f.pipeline.submit(f.client, frameOf({ id: 0, opcode: OP_CALL, key: 'k', value }));
  f.timers.runUntilIdle();
  const { status, body = Buffer.alloc(0) } = f.client.responses.pop() ?? {};
  expect([status, f.failures]).toEqual([0, []]);
  return framesOf(body, commands.length);
}

function runOnModel(model: TestKeyspace, commands: Buffer[][]): readonly RespFrame[] {
  return framesOf(Buffer.from(model.reply(...commands), 'latin1'), commands.length);
}

it.each([
  ['one by one', 1, false],
  ['in transactions', 20, false],
  ['in scripts', 20, true],
])('commands on trees reply like the model, %s', async (_, most, isScript) => {
  const f = await CallFixture.start(undefined, []);
  const feeds = f.store.openFeeds(0);
  f.store.publish(true);
  let edits = 0;
  const scriptOf = (commands: RespCommand[]): Buffer[] =>
    bytesOf(['eval', SCRIPT, 0, ...commands.flatMap((command) => [command.length, ...command])]);
  await loadScriptEngine();
  const draw = new LargeDraw(seededRandom(seed + most + Number(isScript)));
  // It has too few segments for trees.
  const model = new TestKeyspace(new Rig({ memoryBytes: 160 * MIB, segmentBytes: MIB, lanes: 16 }));
  model.rig.nowMs = f.timers.nowMs();
  const comparison = new Comparison(true);
  for (let round = 0; round < (edits > ROUNDS ? 1 : DRAWS_MAX) * ROUNDS; round++) {
    for (const left = drawRound(draw); left.length > 0; ) {
      const commands = left.splice(0, draw.between(1, most));
      const sent = isScript ? [scriptOf(commands)] : commands.map(bytesOf);
      const [actual, expected] = [runOnStore(f, sent), runOnModel(model, sent)].map((frames) =>
        isScript ? frames[0]?.items : frames,
      );
      for (const feed of feeds) {
        while (feed.next()) edits += Number(feed.kind === 'edit');
        feed.release();
      }
      for (const [n, command] of commands.entries()) {
        const [ours, theirs] = [actual?.[n], expected?.[n]];
        if (ours && theirs && comparison.isEqual(command, ours, theirs)) continue;
        const lines = [...commands.slice(0, n + 1), ours?.raw, theirs?.raw, replayLine(FILE)];
        expect.fail(lines.join('\n').replace(/x{20,}/g, '…'));
      }
    }
  }
  expect(edits, replayLine(FILE)).toBeGreaterThan(ROUNDS);
  expect(model.rig.store.stats().trees.built).toBe(0);
});
