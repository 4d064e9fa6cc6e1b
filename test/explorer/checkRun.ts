/** Checks a completed run: its history must be linearizable and the arena must pass the audit. */
import { bytesOf, OP, type Request, textOf } from '../support/wire.js';
import { auditArena } from './audit.js';
import type { Fixture } from './fixture.js';
import { History, type Operation, type ScanOperation } from './history.js';
import { ABSENT, type KeyState, type RunContext, stateId, statesAfter } from './keyModel.js';
import { isLinearizable, type Step } from './linearizable.js';
import { isTransaction } from './requests.js';
import type { Scenario } from './scenario.js';
import type { Run } from './scheduler.js';
import { isStoreLinearizable } from './storeModel.js';

/** A failed check of a completed run. */
export class CheckError extends Error {
  override readonly name = 'Verdict';
}

const keyOf = ({ request }: Operation): string => textOf(bytesOf(request.key)) ?? '';

/** Models a full scan as an existence test of one key. */
function scanStep(scan: ScanOperation, key: string, context: RunContext): Step<KeyState> {
  const seen = scan.keys.includes(key);
  return {
    first: scan.span.first,
    last: scan.span.last,
    after: -1,
    apply: (state) => {
      const { item } = state;
      const expired = item !== undefined && item.expiryMs !== 0 && item.expiryMs <= scan.nowMs;
      const present = item !== undefined && !item.tombstone && !expired;
      const maybeEvicted = present && context.evicts && !seen;
      return present === seen ? [state] : maybeEvicted ? [{ ...state, item: undefined }] : [];
    },
  };
}

/** An optional second effect of a clear. */
function repeatedClear({ span }: Operation): Step<KeyState> {
  const apply = (state: KeyState): KeyState[] => [state, { ...state, item: undefined }];
  return { first: span.first, last: span.last, after: -1, apply };
}

/** Converts the operations on one key into steps of the linearizability search. */
function stepsOf(operations: readonly Operation[], context: RunContext): Step<KeyState>[] {
  const lastOfLane = new Map<number, number>();
  return operations.map((operation, index) => {
    const { lane, span } = operation;
    const after = lastOfLane.get(lane) ?? -1;
    lastOfLane.set(lane, index);
    return {
      first: span.first,
      last: span.done ? span.last : Number.POSITIVE_INFINITY,
      after,
      apply: (state) => statesAfter(operation, state, context),
    };
  });
}

function describe(operation: Operation): string {
  const { lane, request, response, span, replies = ['nothing'] } = operation;
  const head = `lane ${lane} [${span.first}, ${span.last}]`;
  if (isTransaction(request)) return `${head} ${request.commands.join('; ')} -> ${replies}`;
  const op = Object.entries(OP).find(([, code]) => code === request.op)?.[0] ?? request.op;
  const value = textOf(bytesOf(request.value)) ?? '';
  const got =
    response === undefined
      ? 'nothing'
      : `status ${response.status} version ${response.version} ttl ${response.ttlMs}` +
        ` value ${(textOf(response.value) ?? 'none').slice(0, 24)}`;
  return `${head} ${op} ${value.slice(0, 24)} -> ${got}`;
}

/** Throws if the operations on a key are not linearizable. */
function checkKey(
  key: string,
  operations: readonly Operation[],
  scans: readonly ScanOperation[],
  context: RunContext,
  clearRepeats: number,
): void {
  const keyOperations = operations.filter(
    (operation) => operation.request.op === OP.CLEAR || keyOf(operation) === key,
  );
  const clears = keyOperations.filter(({ request }) => request.op === OP.CLEAR);
  const steps = [
    ...stepsOf(keyOperations, context),
    ...Array.from({ length: clearRepeats }, () => clears.map(repeatedClear)).flat(),
    ...scans.map((scan) => scanStep(scan, key, context)),
  ];
  if (isLinearizable(steps, ABSENT, stateId)) return;
  throw new CheckError(
    `history of "${key}" is not linearizable:\n  ${keyOperations.map(describe).join('\n  ')}`,
  );
}

/** The run's operations, preceded by the setup operations and followed by the final reads. */
function fullHistory(fixture: Fixture, run: Run, finals: readonly Operation[]): Operation[] {
  const at = (operations: readonly Operation[], from: number): Operation[] =>
    operations.map((operation, index) => {
      const time = from + index;
      return { ...operation, span: { lane: operation.lane, first: time, last: time, done: true } };
    });
  const before = -fixture.setupOperations.length - 1;
  return [...at(fixture.setupOperations, before), ...run.history.operations, ...at(finals, 1e9)];
}

/** Throws if the operations on all keys together, and then `finalRead`, are not linearizable. */
function checkStore(fixture: Fixture, run: Run, reader: number, finalRead: Request): void {
  const finals = new History();
  const actor = fixture.actor(reader, finals);
  fixture.play(actor, actor.run(finalRead));
  const history = fullHistory(fixture, run, finals.operations);
  if (isStoreLinearizable(history)) return;
  throw new CheckError(`history is not linearizable:\n  ${history.map(describe).join('\n  ')}`);
}

/** Throws if a completed run fails any check. */
export function checkRun(fixture: Fixture, run: Run, scenario: Scenario): void {
  const { operations, scans } = run.history;
  const all = [...fixture.setupOperations, ...operations];
  const { finalRead } = scenario;
  const keys = finalRead ? [] : [...new Set(all.map(keyOf).filter((key) => key !== ''))];
  const latestMs = Math.max(...all.map(({ nowMs }) => nowMs), 0);
  const deaths = [...run.deaths, ...(scenario.dead ?? [])];
  const reader = fixture.world.fibers.findIndex((_, lane) => !deaths.includes(lane));
  const problems = auditArena(fixture.world, deaths);
  const evicts = scenario.evicts === true || fixture.evictionsSince() > 0;
  const clearRepeats = scenario.clearRepeats ?? 0;
  const clearVersion = clearRepeats > 0 ? undefined : fixture.long('H_CLEAR_VERSION');
  const finals = fixture.read(reader, latestMs, keys);
  const history = fullHistory(fixture, run, finals);
  for (const key of keys) {
    const evictable = evicts && !(scenario.retainedKeys ?? []).includes(key);
    checkKey(key, history, scans, { evicts: evictable, latestMs, clearVersion }, clearRepeats);
  }
  if (finalRead) checkStore(fixture, run, reader, finalRead);
  if (problems.length > 0) throw new CheckError(problems.join('\n'));
  scenario.check?.(fixture, run);
}
