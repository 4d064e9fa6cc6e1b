/** The full mode: several times more data than memory and tier hold, with skewed reads. */
import { SkewedLoad } from '../../../support/skewedLoad.js';
import { SkewedClient } from '../../cluster/skewedClient.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { DATABASES } from '../cluster.js';
import { attempt, type Context, type Workload } from './workload.js';

const VALUE_BYTES = 8000;
const WARM_STEPS = 500;
const READS_PER_WARM_STEP = 40;
/** So few that a round does not refill what its fault has lost. */
const READS_PER_TICK = 10;
const TICKS_PER_UPDATE = 10;
const [READS, UPDATES] = ['reads of skewed keys', 'updates of skewed keys'];

export class SkewedKeys implements Workload {
  readonly available = [READS];
  readonly #context: Context;
  readonly #load: SkewedLoad;
  readonly #client: SkewedClient;
  #round = 0;

  private constructor(context: Context, load: SkewedLoad, client: SkewedClient) {
    this.#context = context;
    this.#load = load;
    this.#client = client;
  }

  /** Fills the cache, and measures its steady state. */
  static async warmUp(context: Context): Promise<SkewedKeys> {
    const { random, report, protocols } = context;
    const load = new SkewedLoad(random, VALUE_BYTES, (it) => report.violation('full', it));
    const library = await protocols.library({ database: DATABASES.evictable });
    const client = new SkewedClient(load, library);
    for (let step = 0; step < WARM_STEPS; step++)
      await attempt(context, READS, () => client.cacheAside(READS_PER_WARM_STEP));
    const workload = new SkewedKeys(context, load, client);
    await workload.check();
    return workload;
  }

  /** During a fault, only a quorum is sure to know of a delete. */
  start(callers: Callers, round: number): void {
    const [context, client] = [this.#context, this.#client];
    this.#round = round;
    callers.add(() =>
      context.random.below(TICKS_PER_UPDATE) === 0
        ? attempt(context, UPDATES, () => client.update('quorum'))
        : attempt(context, READS, () => client.cacheAside(READS_PER_TICK, 'quorum')),
    );
  }

  async check(): Promise<void> {
    const hits = await this.#client.measure();
    this.#context.report.print(`${hits.toFixed(1)} % of skewed reads hit`);
    this.#load.expectHits(`after ${this.#round} rounds`, hits);
  }
}
