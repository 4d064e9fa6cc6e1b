/**
 * More data than memory holds, which keeps eviction, the disk tier and compaction at work. Any of
 * these keys may be evicted, so a read may miss, but it must not return the bytes of another value.
 */
import { until } from '../../cluster/nodes.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { DATABASES, LONG_LIVED, WAIT_LIMIT_MS } from '../cluster.js';
import { LIBRARY, PROTOCOLS } from '../protocols.js';
import { attempt, type Context, pick, readerOf, setCall, type Workload } from './workload.js';

const KEYS = 4000;
const [SMALL_BYTES, LARGE_BYTES] = [400, 12_000];
const WRITES_PER_TICK = 16;
const [READS, WRITES] = ['reads of evictable keys', 'writes of evictable keys'];
const OPTIONS = { database: DATABASES.evictable };
/** The metrics that show that the load has had its effect. */
const EFFECTS = ['orlop_tier_hits_total', 'orlop_log_compactions_total'];

const keyOf = (n: number): string => `tier/${n}`;

function valueAt(n: number, generation: number): string {
  return ''.padEnd(n % 4 === 0 ? LARGE_BYTES : SMALL_BYTES, `${generation} ${n} `);
}

export class TierKeys implements Workload {
  readonly available = [READS, WRITES];
  readonly #context: Context;
  /** The number of values that have been sent for each key. */
  readonly #generations = new Uint32Array(KEYS);

  constructor(context: Context) {
    this.#context = context;
  }

  /** Writes every key. */
  async fill(): Promise<void> {
    for (let from = 0; from < KEYS; from += 100)
      await Promise.all(Array.from({ length: 100 }, (_, n) => this.#write(LIBRARY, from + n)));
  }

  start(callers: Callers): void {
    const { random } = this.#context;
    const write = () => this.#write(LIBRARY, random.below(KEYS));
    callers.add(() => Promise.all(Array.from({ length: WRITES_PER_TICK }, write)));
    callers.add(() => this.#write(pick(random, PROTOCOLS), random.below(KEYS)));
    callers.add(() => this.#read(pick(random, PROTOCOLS), random.below(KEYS)));
  }

  #write(via: string, n: number): Promise<unknown> {
    const generation = (this.#generations[n] ?? 0) + 1;
    this.#generations[n] = generation;
    const call = setCall(keyOf(n), valueAt(n, generation));
    return attempt(this.#context, WRITES, () => this.#context.protocols.call(via, call, OPTIONS));
  }

  async #read(via: string, n: number): Promise<void> {
    const { report } = this.#context;
    const read = await attempt(
      this.#context,
      READS,
      readerOf(this.#context, via, keyOf(n), OPTIONS),
    );
    if (read.outcome !== 'ok') return;
    const { value } = read;
    if (value === undefined) return report.count('misses of evictable keys');
    const generation = Number.parseInt(value, 10);
    if (generation <= (this.#generations[n] ?? 0) && value === valueAt(n, generation)) return;
    report.violation('tier', `${keyOf(n)} via ${via} has a value that was never written`, value);
  }

  /** Continues the load until the node with the longest life has used its tier and compacted. */
  async waitForEffects(): Promise<void> {
    const { cluster, random, report } = this.#context;
    const metric = (name: string) => cluster.nodes.metric(LONG_LIVED, name).catch(() => undefined);
    for (const name of EFFECTS) {
      const hasGrown = async (): Promise<boolean> => {
        report.count(name, (await metric(name)) ?? 0);
        if (report.countOf(name) > 0) return true;
        await this.fill();
        await Promise.all(
          Array.from({ length: 100 }, () => this.#read(LIBRARY, random.below(KEYS))),
        );
        return false;
      };
      await until(`${name} grows`, hasGrown, WAIT_LIMIT_MS);
    }
    const lost = await metric('orlop_tier_lost_total');
    if (lost) report.violation('tier', `${lost} values could not be read from an intact disk`);
  }
}
