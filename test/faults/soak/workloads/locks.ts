/** Clients contend for one lock, and increment a counter that checks their fencing tokens. */
import { setTimeout as wait } from 'node:timers/promises';
import type { Client } from '../../../../src/client/index.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { FencedCounter, type Grant, problemsOfGrants } from '../../cluster/strong/fencedCounter.js';
import { apiKeyOf } from '../cluster.js';
import { TIMEOUT_MS } from '../protocols.js';
import { attempt, type Context, type Workload } from './workload.js';

const HOLDERS = 3;
const OPTIONS = { ttl: '3s', wait: '3s' };
/** One grant in ten lasts for this many samples, long enough to need renewals. */
const LONG_HOLD_SAMPLES = 60;
const SAMPLE_MS = 25;
const GRANTS = 'grants of the lock';

export class Locks implements Workload {
  readonly available = [GRANTS];
  readonly #context: Context;
  readonly #clients: readonly Client[];
  readonly #counter = new FencedCounter();
  #grants: Grant[] = [];

  private constructor(context: Context, clients: readonly Client[]) {
    this.#context = context;
    this.#clients = clients;
  }

  static async connect(context: Context): Promise<Locks> {
    const options = { token: apiKeyOf('app'), timeoutMs: TIMEOUT_MS };
    const clients = Array.from({ length: HOLDERS }, () => context.cluster.nodes.client(options));
    return new Locks(context, await Promise.all(clients));
  }

  start(callers: Callers): void {
    for (const client of this.#clients) callers.add(() => this.#hold(client));
  }

  async #hold(client: Client): Promise<void> {
    const granted = await attempt(this.#context, GRANTS, () => client.lock('lock', OPTIONS));
    if (granted.outcome !== 'ok') return;
    const lock = granted.value;
    const { token } = lock;
    const value = this.#counter.read(token);
    const heldNs: bigint[] = [];
    const samples = this.#context.random.below(10) === 0 ? LONG_HOLD_SAMPLES : 2;
    while (heldNs.length < samples) {
      // A signal stays aborted, so one that has not aborted had not at the earlier time either.
      const nowNs = process.hrtime.bigint();
      if (lock.signal.aborted) break;
      heldNs.push(nowNs);
      await wait(SAMPLE_MS);
    }
    if (value !== undefined) this.#counter.write(token, value + 1);
    const [fromNs, untilNs] = [heldNs[0], heldNs.at(-1)];
    if (fromNs && untilNs) this.#grants.push({ token, fromNs, untilNs });
    await lock.release();
  }

  check(): void {
    const { report } = this.#context;
    for (const problem of problemsOfGrants(this.#grants))
      report.violation('lock', problem, this.#grants);
    const { value, accepted } = this.#counter;
    if (value !== accepted) report.violation('lock', `${accepted} fenced increments made ${value}`);
    this.#grants = this.#grants.slice(-1);
  }
}
