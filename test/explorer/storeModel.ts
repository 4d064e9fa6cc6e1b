/**
 * Checks that a history with transactions is linearizable over all keys together. It knows a few
 * commands on strings, and takes a list for its length. Nothing may expire or be evicted.
 */
import { bytesOf, OP, STATUS, textOf } from '../support/wire.js';
import type { Operation } from './history.js';
import { isLinearizable, type Step } from './linearizable.js';
import { isTransaction } from './requests.js';

type State = Readonly<Record<string, string | undefined>>;
type Draft = Record<string, string | undefined>;

/** Returns the reply, in the form of `Operation.replies`. */
function runCommand(keys: Draft, [name, key = '', ...rest]: readonly string[]): string {
  const add = (delta: number): string => {
    keys[key] = String(Number(keys[key] ?? 0) + delta);
    return keys[key];
  };
  switch (name) {
    case 'GET':
    case 'MGET':
      return [key, ...rest].map((it) => keys[it] ?? 'nil').join();
    case 'LLEN':
      return keys[key] ?? '0';
    case 'INCRBY':
      return add(Number(rest[0]));
    case 'RPUSH':
      return add(rest.length);
    case 'SET':
      keys[key] = rest[0];
      return 'OK';
    case 'DEL': {
      const existed = keys[key] !== undefined;
      keys[key] = undefined;
      return String(Number(existed));
    }
    default:
      throw new Error(`the model has no command ${name}`);
  }
}

/** Returns whether the operation can have had its response. */
function run(keys: Draft, { request, response, replies }: Operation): boolean {
  if (isTransaction(request)) {
    const expected = request.commands.map((command) => runCommand(keys, command.map(String)));
    return replies === undefined || replies.join(' ') === expected.join(' ');
  }
  const key = textOf(bytesOf(request.key)) ?? '';
  const isFound = keys[key] !== undefined;
  if (request.op === OP.CLEAR) for (const name of Object.keys(keys)) keys[name] = undefined;
  else if (request.op === OP.SET) keys[key] = textOf(bytesOf(request.value));
  else if (request.op === OP.DELETE) keys[key] = undefined;
  else if (request.op === OP.INCR) runCommand(keys, ['INCRBY', key, String(request.delta)]);
  if (response === undefined) return true;
  if (request.op === OP.GET || request.op === OP.INCR) return textOf(response.value) === keys[key];
  return (response.status === STATUS.OK) === (request.op !== OP.DELETE || isFound);
}

export function isStoreLinearizable(operations: readonly Operation[]): boolean {
  const lastOfLane = new Map<number, number>();
  const steps = operations.map((operation, index): Step<State> => {
    const { lane, span } = operation;
    const after = lastOfLane.get(lane) ?? -1;
    lastOfLane.set(lane, index);
    const apply = (state: State): State[] => {
      const keys = { ...state };
      return run(keys, operation) ? [keys] : [];
    };
    return { first: span.first, last: span.done ? span.last : Infinity, after, apply };
  });
  return isLinearizable<State>(steps, {}, (state) => JSON.stringify(state));
}
