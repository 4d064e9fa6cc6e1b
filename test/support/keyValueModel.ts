/** The sequential specification that linearizability.ts checks histories against. */

export type Write =
  | { op: 'set'; key: string; value: string; ifVersion?: string; ifAbsent?: boolean }
  | { op: 'del'; key: string }
  | { op: 'incr'; key: string; by: number };
export type Read = { op: 'get'; key: string };
/** Without `absent`, the key must exist, and have the version and the value that are given. */
export type Compare = { key: string; version?: string; value?: string; absent?: true };
export type Input =
  | Read
  | Write
  | { op: 'txn'; compare: Compare[]; onSuccess: (Read | Write)[]; onFailure: (Read | Write)[] };

export interface Result {
  /** `get`: found. `set`: stored. `del`: existed. `incr`: true. */
  ok: boolean;
  /** Of a `get` that found the key, and the new count of an `incr`. */
  value?: string;
  /** A 64-bit number in decimal: of a `get` that found the key, a stored `set`, and an `incr`. */
  version?: string;
}
export type Output = Result | { succeeded: boolean; results: Result[] };

/** Stands for a version or a value that the history never mentions. */
export const HIDDEN = '(unobserved)';

export type Store = ReadonlyMap<string, { value: string; version: string }>;

/**
 * Runs `input` on a copy of `before`; all of its writes get `version`. Returns undefined if it
 * increments a value that is not an integer.
 */
export function execute(before: Store, input: Input, version: string) {
  const succeeded = input.op !== 'txn' || input.compare.every((one) => holds(before, one));
  const commands = input.op !== 'txn' ? [input] : succeeded ? input.onSuccess : input.onFailure;
  const store = new Map(before);
  const results: Result[] = [];
  for (const command of commands) {
    const result = executeCommand(store, command, version);
    if (result === undefined) return undefined;
    results.push(result);
  }
  const output: Output = input.op === 'txn' ? { succeeded, results } : (results[0] as Result);
  return { store: store as Store, output };
}

function holds(store: Store, { key, version, value, absent }: Compare): boolean {
  const item = store.get(key);
  if (item === undefined || absent) return item === undefined && absent === true;
  return (version ?? item.version) === item.version && (value ?? item.value) === item.value;
}

function executeCommand(
  store: Map<string, { value: string; version: string }>,
  command: Read | Write,
  version: string,
): Result | undefined {
  const item = store.get(command.key);
  if (command.op === 'get') return { ok: item !== undefined, ...item };
  if (command.op === 'del') return { ok: store.delete(command.key) };
  if (command.op === 'incr') {
    if (item !== undefined && !/^-?\d+$/.test(item.value)) return undefined;
    const value = String(BigInt(item?.value ?? 0) + BigInt(command.by));
    store.set(command.key, { value, version });
    return { ok: true, value, version };
  }
  if (command.ifAbsent && item !== undefined) return { ok: false };
  if (command.ifVersion !== undefined && command.ifVersion !== item?.version) return { ok: false };
  store.set(command.key, { value: command.value, version });
  return { ok: true, version };
}

/**
 * Whether `actual` has every field of the model's output. It may have more. A hidden version is
 * left out: the client's `incr` returns none.
 */
export function matches(model: Output, actual: Output | undefined): boolean {
  if (actual === undefined) return false;
  if (!('results' in model)) {
    const expected = model.version === HIDDEN ? { ...model, version: undefined } : model;
    return Object.entries(expected).every(([name, value]) => Reflect.get(actual, name) === value);
  }
  return (
    'results' in actual &&
    model.succeeded === actual.succeeded &&
    model.results.length === actual.results.length &&
    model.results.every((result, index) => matches(result, actual.results[index]))
  );
}

/** The commands of both branches of a transaction, or the single command. */
export function commandsOf(input: Input): (Read | Write)[] {
  return input.op === 'txn' ? [...input.onSuccess, ...input.onFailure] : [input];
}

/** The comparisons of a transaction, and each `ifVersion` as a comparison. */
export function conditionsOf(input: Input): Compare[] {
  const ofSets = commandsOf(input).flatMap((one) =>
    one.op === 'set' && one.ifVersion !== undefined ? { key: one.key, version: one.ifVersion } : [],
  );
  return input.op === 'txn' ? [...input.compare, ...ofSets] : ofSets;
}

/** The commands that ran and succeeded, each with its result. */
export function successesOf(input: Input, output: Output) {
  const results = 'results' in output ? output.results : [output];
  const succeeded = 'results' in output && output.succeeded;
  const commands = input.op !== 'txn' ? [input] : succeeded ? input.onSuccess : input.onFailure;
  return commands.map((command, index) => ({ ...command, ...results[index] })).filter((r) => r.ok);
}
