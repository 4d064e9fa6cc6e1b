/** Random operations on strong keys, recorded for the linearizability checker. */
import type { Client } from '../../../../src/client/index.js';
import type { Comparison } from '../../../../src/protocol/transactionBuilder.js';
import {
  type Compare,
  checkLinearizable,
  type Input,
  type Operation,
  type Output,
  type Result,
} from '../../../support/linearizability.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { type Callers, mayBeApplied, type NamedClient, TAGS } from './callers.js';
import type { Progress } from './progress.js';

export const COUNTER = 'counter';

/** A client of another protocol. `send` rejects with an `OrlopError`. */
export interface StrongSender {
  readonly name: string;
  send(input: Input): Promise<Output>;
}

type Sender = NamedClient | StrongSender;

export function resultOf(ok: boolean, value?: unknown, version?: bigint): Result {
  return {
    ok,
    ...(ok && value !== undefined && { value: String(value) }),
    ...(ok && version !== undefined && { version: String(version) }),
  };
}

function comparisonOf({ key, version, value }: Compare): Comparison {
  if (version !== undefined) return { key, version: BigInt(version) };
  return value === undefined ? { key, absent: true } : { key, value };
}

async function send({ strong }: Client, input: Input): Promise<Output> {
  switch (input.op) {
    case 'get': {
      const item = await strong.getWithMeta(input.key);
      // `incr` returns no version, so the checker could not place the versions of a counter.
      const version = input.key.endsWith(COUNTER) ? undefined : item?.version;
      return resultOf(item !== undefined, item?.value, version);
    }
    case 'set': {
      const { key, value, ifAbsent, ifVersion } = input;
      const options = ifVersion === undefined ? { ifAbsent } : { ifVersion: BigInt(ifVersion) };
      const { stored, version } = await strong.setWithMeta(key, value, options);
      return resultOf(stored, undefined, version);
    }
    case 'del':
      return resultOf(await strong.del(input.key));
    case 'incr':
      return resultOf(true, await strong.incr(input.key, input.by));
    case 'txn': {
      const { onSuccess, onFailure } = input;
      const compare = input.compare.map(comparisonOf);
      const { succeeded, results } = await strong.txn({ compare, onSuccess, onFailure });
      return { succeeded, results: results.map((one) => resultOf(one.ok, one.value, one.version)) };
    }
  }
}

export class RandomOperations {
  readonly #context: ScenarioContext;
  readonly #clients: readonly Sender[];
  readonly #progress: Progress;
  readonly #history: Operation[] = [];
  /** The version that was last read, by key. */
  readonly #versions = new Map<string, string>();
  #nextValue = 0;
  #keySet = 0;

  constructor(context: ScenarioContext, clients: readonly Sender[], progress: Progress) {
    this.#context = context;
    this.#clients = clients;
    this.#progress = progress;
  }

  /** Adds a caller for each client and shard. A write counts as progress of its tag and client. */
  start(callers: Callers): void {
    for (const [n, client] of this.#clients.entries()) {
      for (const [shard, tag] of TAGS.entries()) {
        const caller = n * TAGS.length + shard;
        callers.add(() => this.#run(client, caller, tag));
      }
    }
  }

  /** Moves on to new keys, which bounds the operations with an unknown outcome in each group. */
  useNewKeys(): void {
    this.#keySet++;
  }

  #randomInput(prefix: string): Input {
    const { random } = this.#context;
    const [key, other] = random.below(2)
      ? [`${prefix}a`, `${prefix}b`]
      : [`${prefix}b`, `${prefix}a`];
    const counter = `${prefix}${COUNTER}`;
    const value = `v${this.#nextValue++}`;
    const version = this.#versions.get(key);
    const inputs: Input[] = [
      { op: 'get', key },
      { op: 'get', key },
      { op: 'get', key: counter },
      { op: 'set', key, value },
      { op: 'set', key, value, ...(version ? { ifVersion: version } : { ifAbsent: true }) },
      { op: 'del', key },
      { op: 'incr', key: counter, by: 1 },
      {
        op: 'txn',
        compare: [version ? { key, version } : { key, absent: true }],
        onSuccess: [key, other].map((one) => ({ op: 'set', key: one, value })),
        onFailure: [key, other].map((one) => ({ op: 'get', key: one })),
      },
    ];
    return inputs[random.below(inputs.length)] as Input;
  }

  async #run(sender: Sender, caller: number, tag: string): Promise<void> {
    const { results, name: scenario } = this.#context;
    const prefix = `${scenario}/${this.#keySet}/${tag}`;
    const input = this.#randomInput(prefix);
    // No transaction uses the counter, so it can be checked separately.
    const group = input.op !== 'txn' && input.key.endsWith(COUNTER) ? input.key : prefix;
    const call = { client: caller, group, start: performance.now(), input };
    results.calls++;
    try {
      const output = await ('send' in sender ? sender.send(input) : send(sender.client, input));
      this.#history.push({ ...call, end: performance.now(), outcome: 'ok', output });
      if ('ok' in output && input.op !== 'txn') {
        if (output.version === undefined) this.#versions.delete(input.key);
        else this.#versions.set(input.key, output.version);
      }
      if (input.op === 'get' || !('ok' in output ? output.ok : output.succeeded)) return;
      results.acked++;
      this.#progress.record(call.start, tag, sender.name);
    } catch (error) {
      const outcome = mayBeApplied(error, results) ? 'unknown' : 'failed';
      this.#history.push({ ...call, end: performance.now(), outcome });
    }
  }

  /** The number of operations that started and succeeded between two times. */
  countSuccesses(fromMs: number, toMs: number): number {
    const isWithin = ({ start, end }: Operation): boolean => start > fromMs && end < toMs;
    return this.#history.filter((one) => one.outcome === 'ok' && isWithin(one)).length;
  }

  /** Call after the callers have stopped. */
  check(): void {
    const { results, onHistory } = this.#context;
    const history = this.#history.sort((a, b) => a.start - b.start);
    onHistory?.(history);
    results.measurements.unknownOutcomes = history.filter((o) => o.outcome === 'unknown').length;
    const verdict = checkLinearizable(history);
    if (!verdict.ok)
      results.problems.push(`${verdict.group} is not linearizable: ${verdict.reason}`);
  }
}
