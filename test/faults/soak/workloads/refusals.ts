/** Writes that a role or a quota forbids are refused over every protocol, and change nothing. */
import { OrlopError } from '../../../../src/client/index.js';
import type { Callers } from '../../cluster/strong/callers.js';
import { DATABASES, SMALL_QUOTA_BYTES } from '../cluster.js';
import { PROTOCOLS } from '../protocols.js';
import { attempt, type Context, pick, readerOf, setCall, type Workload } from './workload.js';

const KEY = 'refused';
const database = DATABASES.small;
/** A quota that is full would hold up migrations, so this one is too small for a single value. */
const CASES = [
  { code: 'FORBIDDEN', user: 'viewer', value: 'x' },
  { code: 'NO_SPACE', user: 'app', value: 'x'.repeat(2 * SMALL_QUOTA_BYTES) },
] as const;

export class Refusals implements Workload {
  readonly recovered = ['refusals'];
  readonly #context: Context;

  constructor(context: Context) {
    this.#context = context;
  }

  start(callers: Callers): void {
    callers.add(() => this.#write());
  }

  #write(): Promise<unknown> {
    const { random, protocols, report } = this.#context;
    const [via, { code, user, value }] = [pick(random, PROTOCOLS), pick(random, CASES)];
    return attempt(this.#context, 'refusals', async () => {
      try {
        await protocols.call(via, setCall(KEY, value), { user, database });
        report.violation('refusal', `a write via ${via} was not refused with ${code}`);
      } catch (error) {
        if (!(error instanceof OrlopError) || error.code !== code) throw error;
      }
    });
  }

  async check(): Promise<void> {
    const { random, report } = this.#context;
    const get = readerOf(this.#context, pick(random, PROTOCOLS), KEY, { user: 'viewer', database });
    const read = await attempt(this.#context, 'reads of a viewer', get);
    if (read.outcome === 'ok' && read.value !== undefined)
      report.violation('refusal', 'a refused write has been stored');
  }
}
