/**
 * All protocols read, write and delete the same keys at `quorum` and `all`. Each round has new
 * keys, and a sample of the old ones is read for the rest of the run.
 */
import type { Callers } from '../../cluster/strong/callers.js';
import { RegisterHistory } from '../oracles/register.js';
import { LIBRARY, PROTOCOLS } from '../protocols.js';
import {
  addToSample,
  attempt,
  type Context,
  checkRegisters,
  pick,
  readerOf,
  recordRead,
  recordWrite,
  setCall,
  uniqueValue,
  type Workload,
} from './workload.js';

const KEYS_PER_ROUND = 12;
const OLD_KEYS = 256;
const OLD = 'reads of old keys';

const readsOf = (via: string): string => `quorum reads via ${via}`;
const writesOf = (via: string): string => `quorum writes via ${via}`;

export class QuorumKeys implements Workload {
  readonly available = [...PROTOCOLS.map(readsOf), ...PROTOCOLS.map(writesOf), OLD];
  readonly #context: Context;
  readonly #old: RegisterHistory[] = [];
  #current: RegisterHistory[] = [];

  constructor(context: Context) {
    this.#context = context;
  }

  get histories(): RegisterHistory[] {
    return [...this.#current, ...this.#old];
  }

  start(callers: Callers, round: number): void {
    const { random } = this.#context;
    const keys = Array.from({ length: KEYS_PER_ROUND }, (_, n) => `quorum/${round}/${n}`);
    this.#current = keys.map((key) => new RegisterHistory(key));
    for (const via of PROTOCOLS) {
      callers.add(() => this.#write(via, pick(random, this.#current)));
      callers.add(() => this.#read(readsOf(via), via, pick(random, this.#current)));
    }
    callers.add(() => this.#read(OLD, pick(random, PROTOCOLS), pick(random, this.histories)));
  }

  #level(): 'quorum' | 'all' {
    return this.#context.random.below(10) === 0 ? 'all' : 'quorum';
  }

  #read(name: string, via: string, history: RegisterHistory): Promise<void> {
    const send = readerOf(this.#context, via, history.key, { level: this.#level() });
    return recordRead(this.#context, name, history, via, send);
  }

  #write(via: string, history: RegisterHistory): Promise<boolean> {
    const { random, protocols } = this.#context;
    const { key } = history;
    const value = random.below(8) === 0 ? undefined : uniqueValue();
    const call = value === undefined ? ({ kind: 'delete', key } as const) : setCall(key, value);
    const send = () => protocols.call(via, call, { level: this.#level() });
    return recordWrite(this.#context, writesOf(via), history.beginWrite({ via, value }), send);
  }

  async check(): Promise<void> {
    const { random, protocols } = this.#context;
    await Promise.all(this.histories.map((history) => this.#read(OLD, LIBRARY, history)));
    checkRegisters(this.#context, 'quorum', this.histories);
    for (const history of this.#current.splice(0)) {
      const { key } = addToSample(random, this.#old, OLD_KEYS, history) ?? {};
      // Deletes would pile up tombstones, until the nodes no longer protect them from eviction.
      if (key !== undefined)
        await attempt(this.#context, 'cleanups', () =>
          protocols.call(LIBRARY, setCall(key, '', 1)),
        );
    }
  }
}
