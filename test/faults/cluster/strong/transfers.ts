/** Concurrent transfers between accounts, with one bank in each shard. */
import type { Client } from '../../../../src/client/index.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { type Callers, mayBeApplied, type NamedClient, TAGS } from './callers.js';
import type { Progress } from './progress.js';

export const ACCOUNTS = 4;
export const OPENING_BALANCE = 1000;
/** The names under which transfers count as progress. */
export const TRANSFERS = { applied: 'transfers', conflicting: 'conflicting transfers' };

interface Bank {
  readonly accounts: readonly string[];
  /** Each transfer increments it, which exposes one that is lost or applied twice. */
  readonly counter: string;
  acknowledged: number;
  unknown: number;
}

export class Transfers {
  readonly #context: ScenarioContext;
  readonly #progress: Progress;
  readonly #banks: readonly Bank[] = TAGS.map((tag) => ({
    accounts: Array.from({ length: ACCOUNTS }, (_, n) => `${tag}account/${n}`),
    counter: `${tag}transfers`,
    acknowledged: 0,
    unknown: 0,
  }));

  constructor(context: ScenarioContext, progress: Progress) {
    this.#context = context;
    this.#progress = progress;
  }

  /** Opens the accounts, and adds a caller for each client. In each tick, all use the same bank. */
  async start(callers: Callers, clients: readonly NamedClient[], admin: Client): Promise<void> {
    const accounts = this.#banks.flatMap((bank) => bank.accounts);
    await Promise.all(accounts.map((key) => admin.strong.set(key, OPENING_BALANCE)));
    for (const { client } of clients)
      callers.add((tick) => this.#transfer(client, this.#banks[tick % TAGS.length] as Bank));
  }

  /** Reads all accounts at one instant, and checks their total. */
  async #audit({ strong }: Client, { accounts }: Bank) {
    const { results } = await strong.txn({
      onSuccess: accounts.map((key) => ({ op: 'get', key })),
    });
    const items = accounts.map((key, n) => {
      return { key, balance: Number(results[n]?.value), version: results[n]?.version ?? 0n };
    });
    const total = items.reduce((sum, { balance }) => sum + balance, 0);
    if (total !== ACCOUNTS * OPENING_BALANCE)
      this.#context.results.problems.push(`${accounts.join(', ')} have a total of ${total}`);
    return items;
  }

  async #transfer(client: Client, bank: Bank): Promise<void> {
    const { random, results } = this.#context;
    const startMs = performance.now();
    results.calls++;
    const items = await this.#audit(client, bank).catch((error) => {
      mayBeApplied(error, results);
      return [];
    });
    const [from] = items.splice(random.below(ACCOUNTS), 1);
    const to = items[random.below(ACCOUNTS - 1)];
    if (from === undefined || to === undefined) return;
    const amount = 1 + random.below(100);
    results.calls++;
    try {
      const { succeeded } = await client.strong.txn({
        compare: [from, to].map(({ key, version }) => ({ key, version })),
        onSuccess: [
          { op: 'set', key: from.key, value: from.balance - amount },
          { op: 'set', key: to.key, value: to.balance + amount },
          { op: 'incr', key: bank.counter },
        ],
      });
      if (succeeded) bank.acknowledged++;
      this.#progress.record(startMs, succeeded ? TRANSFERS.applied : TRANSFERS.conflicting);
    } catch (error) {
      if (mayBeApplied(error, results)) bank.unknown++;
    }
  }

  /** Call after the callers have stopped. */
  async check(admin: Client): Promise<void> {
    const { results } = this.#context;
    for (const bank of this.#banks) {
      const { counter, acknowledged, unknown } = bank;
      await this.#audit(admin, bank);
      const applied = Number((await admin.strong.get(counter)) ?? 0);
      results.acked += acknowledged;
      results.lost += Math.max(0, acknowledged - applied);
      results.measurements.transfers = (results.measurements.transfers ?? 0) + applied;
      if (applied > acknowledged + unknown)
        results.problems.push(`${counter} is ${applied}, above ${acknowledged + unknown}`);
    }
  }
}
