/**
 * Union, intersection and difference of sets and sorted sets. Each reads every input once and looks
 * its members up in a hash map, so the time is linear in the size of the inputs.
 */
import { chargeObjects } from '../../base/workBudget.js';
import { type Reply, ReplyError, SYNTAX_ERROR, set } from '../../protocol/resp/reply.js';
import { TYPE_SET, TYPE_SORTED_SET } from '../../protocol/wire.js';
import { argument, keyword, parseAtLeast, parseDouble, parseInteger } from './arguments.js';
import { readWhole, storePacked } from './collection.js';
import type { Keyspace } from './keyspace.js';
import { Cursor, countOf, pack } from './packed.js';
import { ALL_KEYS, type Arguments, type KeyspaceCommand } from './redisCommand.js';
import { compareEntries, EntryCursor, entriesReply, packEntries } from './sortedSetEntries.js';

type Operation = 'union' | 'inter' | 'diff';

/** As in Redis, a result that is not a number counts as 0. */
const orZero = (score: number): number => (Number.isNaN(score) ? 0 : score);
const sum = (total: number, score: number): number => orZero(total + score);

const AGGREGATES = {
  SUM: sum,
  MIN: (least: number, score: number) => (score < least ? score : least),
  MAX: (greatest: number, score: number) => (score > greatest ? score : greatest),
  /** The sum of the weights of the inputs that have the member. */
  COUNT: sum,
};
type Aggregate = keyof typeof AGGREGATES;

interface Input {
  readonly kind: number;
  readonly value: Buffer;
  weight: number;
}

interface Result {
  readonly member: Buffer;
  score: number;
  /** The number of inputs that have the member. */
  inputs: number;
}

function readInput(keyspace: Keyspace, key: Buffer, kind: number): Input {
  return { kind, value: readWhole(keyspace, key, kind).value, weight: 1 };
}

function combine(operation: Operation, inputs: readonly Input[], aggregate: Aggregate): Result[] {
  // Redis also starts with the smallest input, and the order decides how a sum is rounded.
  const ordered =
    operation === 'diff' ? inputs : inputs.toSorted((a, b) => countOf(a.value) - countOf(b.value));
  const results = new Map<string, Result>();
  for (const [position, { kind, value, weight }] of ordered.entries()) {
    const canAdd = position === 0 || operation === 'union';
    if (!canAdd && results.size === 0) break;
    const cursor = kind === TYPE_SORTED_SET ? new EntryCursor(value) : new Cursor(value);
    while (cursor.next()) {
      const hasScore = cursor instanceof EntryCursor && aggregate !== 'COUNT';
      const weighted = hasScore ? weight * cursor.score() : weight;
      const score = canAdd ? orZero(weighted) : weighted;
      const name = cursor.mapKey();
      const result = results.get(name);
      if (result !== undefined) {
        result.score = AGGREGATES[aggregate](result.score, score);
        result.inputs++;
      } else if (canAdd) {
        chargeObjects(2);
        results.set(name, { member: cursor.bytes(), score, inputs: 1 });
      }
    }
  }
  const all = [...results.values()];
  if (operation === 'union') return all;
  const wanted = operation === 'inter' ? inputs.length : 1;
  return all.filter((result) => result.inputs === wanted);
}

function combineSets(keyspace: Keyspace, operation: Operation, keys: Arguments): Buffer[] {
  const inputs = keys.map((key) => readInput(keyspace, key, TYPE_SET));
  return combine(operation, inputs, 'SUM').map(({ member }) => member);
}

function store(keyspace: Keyspace, args: Arguments, kind: number, packed: Buffer): Reply {
  return storePacked(keyspace, argument(args, 1), kind, packed);
}

/** Parses any number of `LIMIT n`, where 0 means none. */
function parseLimit(args: Arguments, firstAt: number): number {
  let limit = 0;
  for (let at = firstAt; at < args.length; at += 2) {
    if (keyword(args[at]) !== 'LIMIT' || at + 1 === args.length) throw new ReplyError(SYNTAX_ERROR);
    limit = parseAtLeast(argument(args, at + 1), 0, "ERR LIMIT can't be negative");
  }
  return limit || Infinity;
}

function sintercard(keyspace: Keyspace, args: Arguments): Reply {
  const end = 2 + parseAtLeast(argument(args, 1), 1, 'ERR numkeys should be greater than 0');
  if (end > args.length) {
    throw new ReplyError("ERR Number of keys can't be greater than number of args");
  }
  const limit = parseLimit(args, end);
  return Math.min(limit, combineSets(keyspace, 'inter', args.slice(2, end)).length);
}

/** Reads the keys after `numkeys`. A plain set counts as a sorted set whose scores are 1. */
function readScoredInputs(keyspace: Keyspace, args: Arguments, countAt: number): Input[] {
  const count = parseInteger(argument(args, countAt));
  if (count < 1) {
    const name = keyword(args[0]).toLowerCase();
    throw new ReplyError(`ERR at least 1 input key is needed for '${name}' command`);
  }
  if (countAt + count >= args.length) throw new ReplyError(SYNTAX_ERROR);
  return args.slice(countAt + 1, countAt + 1 + count).map((key) => {
    const isSet = keyspace.get(key)?.kind === TYPE_SET;
    return readInput(keyspace, key, isSet ? TYPE_SET : TYPE_SORTED_SET);
  });
}

function combineSortedSets(
  keyspace: Keyspace,
  args: Arguments,
  operation: Operation,
  isStore: boolean,
): Reply {
  const countAt = isStore ? 2 : 1;
  const inputs = readScoredInputs(keyspace, args, countAt);
  const hasScoring = operation !== 'diff';
  let aggregate: Aggregate = 'SUM';
  let withScores = false;
  for (let at = countAt + 1 + inputs.length; at < args.length; at++) {
    const option = keyword(args[at]);
    if (option === 'WEIGHTS' && hasScoring && at + inputs.length < args.length) {
      for (const input of inputs) {
        input.weight = parseDouble(argument(args, ++at), 'ERR weight value is not a float');
      }
    } else if (option === 'AGGREGATE' && hasScoring && keyword(args[at + 1]) in AGGREGATES) {
      aggregate = keyword(args[++at]) as Aggregate;
    } else if (option === 'WITHSCORES' && !isStore) withScores = true;
    else throw new ReplyError(SYNTAX_ERROR);
  }
  const packed = packEntries(combine(operation, inputs, aggregate).sort(compareEntries), isStore);
  if (isStore) return store(keyspace, args, TYPE_SORTED_SET, packed);
  return entriesReply(packed, withScores);
}

function zintercard(keyspace: Keyspace, args: Arguments): Reply {
  const inputs = readScoredInputs(keyspace, args, 1);
  return Math.min(parseLimit(args, 2 + inputs.length), combine('inter', inputs, 'SUM').length);
}

function setCommands(operation: Operation, noun: string): KeyspaceCommand[] {
  const common = { group: 'set', keys: ALL_KEYS } as const;
  return [
    {
      ...common,
      name: `s${operation}`,
      arity: -2,
      category: 'read',
      summary: `Returns the ${noun} of sets.`,
      run: (keyspace, args) => set(combineSets(keyspace, operation, args.slice(1))),
    },
    {
      ...common,
      name: `s${operation}store`,
      arity: -3,
      category: 'write',
      summary: `Stores the ${noun} of sets.`,
      run: (keyspace, args) =>
        store(keyspace, args, TYPE_SET, pack(combineSets(keyspace, operation, args.slice(2)))),
    },
  ];
}

function sortedSetCommands(operation: Operation, noun: string): KeyspaceCommand[] {
  return [
    {
      name: `z${operation}`,
      arity: -3,
      group: 'sorted-set',
      category: 'read',
      keys: { countAt: 1 },
      summary: `Returns the ${noun} of sorted sets.`,
      run: (keyspace, args) => combineSortedSets(keyspace, args, operation, false),
    },
    {
      name: `z${operation}store`,
      arity: -4,
      group: 'sorted-set',
      category: 'write',
      keys: { countAt: 2, hasDestination: true },
      summary: `Stores the ${noun} of sorted sets.`,
      run: (keyspace, args) => combineSortedSets(keyspace, args, operation, true),
    },
  ];
}

const CARDINALITY = { arity: -3, category: 'read', keys: { countAt: 1 } } as const;

export const SET_ALGEBRA_COMMANDS: readonly KeyspaceCommand[] = [
  ...[setCommands, sortedSetCommands].flatMap((commandsOf) => [
    ...commandsOf('union', 'union'),
    ...commandsOf('inter', 'intersection'),
    ...commandsOf('diff', 'difference'),
  ]),
  {
    ...CARDINALITY,
    name: 'sintercard',
    group: 'set',
    summary: 'Counts the members of the intersection of sets.',
    run: sintercard,
  },
  {
    ...CARDINALITY,
    name: 'zintercard',
    group: 'sorted-set',
    summary: 'Counts the members of the intersection of sorted sets.',
    run: zintercard,
  },
];
