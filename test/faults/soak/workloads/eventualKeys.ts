/** Keys at `one`: reads return values that were written, and the owners converge on the newest. */
import { checkConvergence } from '../../cluster/convergence.js';
import { Histories, type History } from '../../cluster/history.js';
import { emptyResults } from '../../cluster/results.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { WAIT_LIMIT_MS } from '../cluster.js';
import { VERSIONED } from '../protocols.js';
import {
  attempt,
  type Context,
  pick,
  ROUND_TTL_MS,
  readerOf,
  setCall,
  uniqueValue,
  type Workload,
} from './workload.js';

/** Many, so that a later write seldom repairs what a fault has left behind. */
const KEYS_PER_ROUND = 32;
const [READS, WRITES] = ['reads at one', 'writes at one'];
const LEVEL = { level: 'one' } as const;

export class EventualKeys implements Workload {
  readonly available = [READS, WRITES];
  readonly #context: Context;
  #histories = new Histories();
  #startMs = 0;

  constructor(context: Context) {
    this.#context = context;
  }

  start(callers: Callers, round: number): void {
    const { random } = this.#context;
    this.#histories = new Histories();
    this.#startMs = performance.now();
    const any = (): History => this.#histories.of(`one/${round}/${random.below(KEYS_PER_ROUND)}`);
    callers.add(() => this.#write(pick(random, VERSIONED), any()));
    callers.add(() => this.#read(pick(random, VERSIONED), any()));
  }

  async #write(via: string, history: History): Promise<void> {
    const value = uniqueValue();
    history.send(value);
    const call = setCall(history.key, value, ROUND_TTL_MS);
    const send = () => this.#context.protocols.call(via, call, LEVEL);
    const write = await attempt(this.#context, WRITES, send);
    if (write.outcome === 'ok') history.acknowledge(write.value.version ?? 0n, 'one');
    if (write.outcome === 'failed') history.reject(value, `via ${via}`);
  }

  async #read(via: string, history: History): Promise<void> {
    const { key } = history;
    const read = await attempt(this.#context, READS, readerOf(this.#context, via, key, LEVEL));
    if (read.outcome !== 'ok') return;
    const { value } = read;
    if (history.checkRead({ version: 0n, value }, 0n) === 'ok') return;
    const reason = history.explainPhantom(value);
    this.#context.report.violation('one', `${key} is ${value} via ${via}, but ${reason}`);
  }

  async check(): Promise<void> {
    const { cluster, report } = this.#context;
    const [histories, results] = [this.#histories, emptyResults()];
    const limits = { idleMachine: false, timeoutMs: WAIT_LIMIT_MS };
    await checkConvergence({ nodes: cluster.nodes, histories, results, ...limits });
    for (const problem of results.problems) report.violation('one', problem);
    const lost = results.lost + results.stale;
    if (lost > 0 && cluster.hasKeptWritesSince(this.#startMs))
      report.violation('one', `${lost} keys lost a write, although no node was lost`);
  }
}
