/**
 * Every command on keys either charges for its work on stored data, or does a constant amount of
 * it. The stored values count every access, so neither is taken on trust.
 */
import { expect, it } from 'vitest';
import {
  COST,
  DEFAULT_WORK_LIMITS,
  OverBudgetError,
  WorkBudget,
} from '../../../../src/base/workBudget.js';
import type { Reply } from '../../../../src/protocol/resp/reply.js';
import { KEYSPACE_COMMANDS, runCommand } from '../../../../src/redis/engine/commandTable.js';
import type { Item } from '../../../../src/redis/datatypes/keyspace.js';
import {
  hasValidArity,
  type KeyspaceCommand,
} from '../../../../src/redis/engine/redisCommand.js';
import { argumentListsOf, fillCommand } from '../../../support/commandExamples.js';
import { MemoryKeyspace } from '../../../support/memoryKeyspace.js';

const MAX_WORK = 10;
const ELEMENTS = 5000;
/** A step over an element takes a few accesses. One pass takes far more than the budget pays. */
const ACCESSES_PER_UNIT = 8 / COST.step;
/** A call into the runtime handles about this many bytes in the time of one access. */
const BYTES_PER_ACCESS = 64;

const items = new Map<string, Item>();

function itemOf(group: string): Item {
  if (!items.has(group)) {
    const keyspace = new MemoryKeyspace();
    keyspace.run(...fillCommand(group, 'k', ELEMENTS));
    items.set(group, keyspace.items.get('k') as Item);
  }
  return items.get(group) as Item;
}

/** Counts each index that is read, and the bytes that each method returns or copies. */
function counting(value: Uint8Array, count: (accesses: number) => void): Uint8Array {
  return new Proxy(value, {
    get(target, property) {
      const member: unknown = Reflect.get(target, property);
      count(1);
      if (typeof member !== 'function') return member;
      return (...args: unknown[]): unknown => {
        const result: unknown = member.apply(target, args);
        if (typeof result === 'string') count(result.length / BYTES_PER_ACCESS);
        if (property === 'copy') count((result as number) / BYTES_PER_ACCESS);
        return result;
      };
    },
  });
}

const isError = (reply: Reply): boolean =>
  typeof reply === 'object' && reply !== null && 'type' in reply && reply.type === 'error';

function outcomeOf(command: KeyspaceCommand, args: Buffer[]): string {
  let accesses = 0;
  const item = itemOf(command.group);
  const keyspace = new MemoryKeyspace();
  keyspace.items.set('k', { ...item, value: counting(item.value, (n) => (accesses += n)) });
  try {
    const budget = new WorkBudget(DEFAULT_WORK_LIMITS, MAX_WORK);
    const reply = budget.run(() => runCommand(keyspace, args, command));
    if (accesses > budget.used * ACCESSES_PER_UNIT) return 'uncharged';
    return isError(reply) && accesses === 0 ? 'invalid' : 'constant';
  } catch (thrown) {
    if (!(thrown instanceof OverBudgetError)) throw thrown;
    return 'over budget';
  }
}

/** The outcomes for arguments that reach the end of the value, or elements that it lacks. */
function outcomesOf(command: KeyspaceCommand): Set<string> {
  const lists = argumentListsOf(command.name, 'k').map((words) => words.map((w) => Buffer.from(w)));
  const valid = lists.filter((args) => hasValidArity(command, args));
  return new Set(valid.map((args) => outcomeOf(command, args)));
}

it.each(KEYSPACE_COMMANDS)('$name is charged, or its work is constant', (command) => {
  const outcomes = outcomesOf(command);
  expect(outcomes).not.toContain('uncharged');
  // Otherwise `commandExamples.ts` needs arguments for it.
  expect(outcomes.has('over budget') || outcomes.has('constant')).toBe(true);
});

it('finds a command whose loop is not charged', () => {
  const [row] = KEYSPACE_COMMANDS as [KeyspaceCommand];
  const run: KeyspaceCommand['run'] = (keyspace, [, key]) => {
    const value = keyspace.get(key as Buffer)?.value ?? [];
    let sum = 0;
    for (let at = 0; at < value.length; at++) sum += value[at] as number;
    return sum;
  };
  expect(outcomesOf({ ...row, run })).toContain('uncharged');
});

it('limits the objects of a command, whatever its budget of work', () => {
  const keyspace = new MemoryKeyspace();
  keyspace.items.set('k', itemOf('set'));
  const run = (line: string): Reply => {
    const args = line.split(' ').map((word) => Buffer.from(word));
    const limits = { ...DEFAULT_WORK_LIMITS, maxHeapBytes: 64 * 1024 };
    return new WorkBudget(limits).run(() => runCommand(keyspace, args));
  };
  expect(() => run('sunion k k')).toThrow('budget of memory');
  expect(run('smembers k')).toMatchObject({ bounds: { length: 2 * ELEMENTS } });
});
