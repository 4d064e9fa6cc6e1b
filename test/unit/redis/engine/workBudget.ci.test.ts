/**
 * Every command on keys either charges for its work on stored data, or does a constant amount of
 * it. The core counts the iterations of all its loops, so neither is taken on trust.
 */
import { readFileSync } from 'node:fs';
import binaryen from 'assemblyscript/binaryen';
import { beforeAll, describe, expect, it } from 'vitest';
import { packageFile } from '../../../../src/base/packageRoot.js';
import { DEFAULT_WORK_LIMITS } from '../../../../src/base/workBudget.js';
import { KEYSPACE_COMMANDS } from '../../../../src/redis/engine/commandTable.js';
import { fitsArity, type KeyspaceCommand } from '../../../../src/redis/engine/redisCommand.js';
import { MODE, OUTCOME, W } from '../../../../src/redis/engine/workspace.js';
import { Store } from '../../../../src/store/store.js';
import type { WasmModule } from '../../../../src/store/wasm.js';
import { argumentListsOf, fillCommand, storeCommand } from '../../../support/commandExamples.js';
import { encodeCommand } from '../../../support/respClient.js';
import { MIB, Rig } from '../../../support/rig.js';
import { nightlyAfterFirst } from '../../../support/sets.js';
import { TestKeyspace } from '../../../support/testKeyspace.js';

/** In the core's units, of which four are about a microsecond. */
const BUDGETS = [40, 2 ** 30];
const ELEMENTS = 5000;
/** An iteration takes a few nanoseconds. One pass takes far more than the smaller budget pays. */
const STEPS_PER_UNIT = 100;
/** An element that is too large for a leaf. */
const LONG = 'x'.repeat(20_000);

const addSteps = (count: string): string => `${count} global.get $steps i32.add global.set $steps`;
/** Copying 64 bytes takes about as long as an iteration. */
const COUNTED_COPY = `(func $countedCopy (param $to i32) (param $from i32) (param $bytes i32)
  ${addSteps('local.get $bytes i32.const 6 i32.shr_u')}
  local.get $to local.get $from local.get $bytes memory.copy)`;

/** The debug build, with the globals `steps`, and `charges`, without which all work is free. */
function countingCore(): WasmModule {
  const additions = `${COUNTED_COPY}
    (global $steps (export "steps") (mut i32) (i32.const 0))
    (global $charges (export "charges") (mut i32) (i32.const 1))`;
  const text = readFileSync(packageFile('build', 'core.debug.wat'), 'utf8')
    .replace(/^ *loop \S+$/gm, (line) => `${line} ${addSteps('i32.const 1')}`)
    .replace(/^ *memory\.copy$/gm, () => 'call $countedCopy')
    .replace(/global\.set \S+\/workBudget\/spent$/gm, (set) => `global.get $charges i32.mul ${set}`)
    .replace(/\)\s*$/, () => `${additions})`);
  const module = binaryen.parseText(text);
  try {
    const names = ['Atomics', 'BulkMemory', 'BulkMemoryOpt', 'MutableGlobals', 'SIMD128'] as const;
    module.setFeatures(names.reduce<number>((all, name) => all | binaryen.Features[name], 0));
    return new WebAssembly.Module(Uint8Array.from(module.emitBinary())) as WasmModule;
  } finally {
    module.dispose();
  }
}

let counting: WasmModule;

beforeAll(() => {
  counting = countingCore();
});

describe.each(
  nightlyAfterFirst([
    ['trees', { memoryBytes: 64 * MIB }],
    ['too few segments for trees', { memoryBytes: 160 * MIB, segmentBytes: MIB, lanes: 16 }],
  ]),
)('on a core that counts its steps, with %s', (_, options) => {
  let keyspace: TestKeyspace;
  let globals: Record<'steps' | 'charges', WebAssembly.Global>;

  beforeAll(() => {
    const { handle } = new Rig(options).arena;
    const store = Store.attach({ runId: '', arenas: [{ ...handle, module: counting }] });
    keyspace = new TestKeyspace(new Rig({}, 0, store));
    globals = keyspace.engine.current.core as unknown as typeof globals;
    // In place of a collection, the commands on strings get a long string and a number.
    for (const group of new Set(KEYSPACE_COMMANDS.map(({ group }) => group))) {
      const long = fillCommand(group, `long ${group}`, 1).map((w) => w.replace('element:', LONG));
      keyspace.reply(storeCommand(group, `short ${group}`, ELEMENTS));
      if (long[0] === 'set') keyspace.reply(['set', `long ${group}`, 1]);
      else keyspace.reply(storeCommand(group, `long ${group}`, ELEMENTS), long);
    }
  });

  /** Makes `k` a copy of a key. The first command that needs its tree has to pay for that. */
  function copy(source: string): void {
    keyspace.reply(['copy', source, 'k', 'replace'], 'del other');
  }

  function outcomeOf(words: string[], budget: number): string {
    const { engine } = keyspace;
    const bytes = encodeCommand(words);
    engine.begin(keyspace.newAttempt(keyspace.prepare([])), 0, keyspace.rig.nowMs);
    globals.steps.value = 0;
    // Nothing is committed, so the next command finds the same data.
    const outcome = engine.run(bytes, 0, bytes.length, MODE.WRITES, budget);
    const steps = Number(globals.steps.value);
    const units = engine.current.word(W.WORK);
    engine.end();
    if (steps > Math.max(units, BUDGETS[0] as number) * STEPS_PER_UNIT)
      return `uncharged: ${words.join(' ')} takes ${steps} steps for ${units} units`;
    if (outcome === OUTCOME.OVER_BUDGET) return 'over budget';
    return outcome === OUTCOME.DONE ? 'done' : 'invalid';
  }

  /** The outcomes for arguments that reach the end of the value, or elements that it lacks. */
  function outcomesOf(command: KeyspaceCommand): string[] {
    const lists = argumentListsOf(command.name, 'k').filter((w) => fitsArity(command, w.length));
    return ['short', 'long'].flatMap((form) => {
      copy(`${form} ${command.group}`);
      return lists.flatMap((words) =>
        BUDGETS.map((budget) => `${outcomeOf(words, budget)} (${form})`),
      );
    });
  }

  const uncharged = (outcomes: string[]) => outcomes.filter((text) => text.startsWith('uncharged'));

  it.each(KEYSPACE_COMMANDS)('$name is charged, or its work is constant', (command) => {
    const outcomes = outcomesOf(command);
    expect(uncharged(outcomes)).toEqual([]);
    // Otherwise `commandExamples.ts` needs arguments for it.
    expect(outcomes.some((text) => text.startsWith('done'))).toBe(true);
  });

  it('finds a command whose loop is not charged', () => {
    const smembers = KEYSPACE_COMMANDS.find(({ name }) => name === 'smembers') as KeyspaceCommand;
    globals.charges.value = 0;
    const outcomes = outcomesOf(smembers);
    globals.charges.value = 1;
    expect(uncharged(outcomes)).not.toEqual([]);
  });
});

it('limits the memory of a command, whatever its budget of work', () => {
  const keyspace = new TestKeyspace(new Rig(), { ...DEFAULT_WORK_LIMITS, maxHeapBytes: 64 * 1024 });
  const members = Array.from({ length: 100_000 }, (_, n) => `${n}`);
  for (let at = 0; at < members.length; at += 10_000)
    keyspace.reply(['sadd', 'k', ...members.slice(at, at + 10_000)]);
  expect(keyspace.reply('sunion k k')).toMatch(/^-ERR the keys and values of one call exceed/);
  expect(keyspace.reply('smembers k')).toMatch(/^\*100000\r\n/);
});
