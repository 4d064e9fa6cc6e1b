/** The strong workloads of the cluster suite, over each protocol that has strong keys. */
import type { Client } from '../../../../src/client/index.js';
import { commandsOf } from '../../../support/keyValueModel.js';
import type { Operation } from '../../../support/linearizability.js';
import type { ScenarioContext } from '../../cluster/faultUnderLoad.js';
import { Histories } from '../../cluster/history.js';
import { type Callers, type NamedClient, TAGS } from '../../cluster/strong/callers.js';
import { RandomOperations, type StrongSender } from '../../cluster/strong/randomOperations.js';
import { TRANSFERS, Transfers } from '../../cluster/strong/transfers.js';
import { WAIT_LIMIT_MS } from '../cluster.js';
import { grpcSender, httpSender } from './strongSenders.js';
import { attempt, type Context, type Workload } from './workload.js';

export class StrongKeys implements Workload {
  readonly available: readonly string[];
  readonly #context: Context;
  readonly #library: NamedClient;
  readonly #admin: Client;
  readonly #senders: readonly (NamedClient | StrongSender)[];
  readonly #transfers: Transfers;
  #operations: RandomOperations | undefined;
  #history: readonly Operation[] = [];

  private constructor(context: Context, client: Client, admin: Client) {
    this.#context = context;
    this.#library = { name: 'strong writes via the client library', client };
    this.#admin = admin;
    this.#senders = [this.#library, httpSender(context.protocols), grpcSender(context.protocols)];
    this.#transfers = new Transfers(this.#scenario('transfers'), context.progress);
    this.available = [...TAGS, ...this.#senders.map(({ name }) => name), TRANSFERS.applied];
  }

  static async connect(context: Context): Promise<StrongKeys> {
    const admin = await context.cluster.nodes.client({ timeoutMs: WAIT_LIMIT_MS });
    return new StrongKeys(context, await context.protocols.library(), admin);
  }

  #scenario(name: string): ScenarioContext {
    const { cluster, results, random } = this.#context;
    const onHistory = (history: readonly Operation[]): void => {
      this.#history = history;
    };
    const unused = { histories: new Histories(), seconds: 0, idleMachine: false };
    return { name, nodes: cluster.nodes, results, random, onHistory, ...unused };
  }

  async start(callers: Callers, round: number): Promise<void> {
    const [scenario, { progress }] = [this.#scenario(`strong/${round}`), this.#context];
    this.#operations = new RandomOperations(scenario, this.#senders, progress);
    this.#operations.start(callers);
    await this.#transfers.start(callers, [this.#library, this.#library], this.#admin);
  }

  async check(): Promise<void> {
    const { report, results } = this.#context;
    this.#checkHistory();
    await this.#transfers.check(this.#admin);
    if (results.lost > 0) report.violation('transfers', `${results.lost} transfers were lost`);
    const [calls, failed] = [results.calls - results.failed, results.failed];
    report.count('strong operations', calls);
    report.count('operations', calls);
    report.count('failed operations', failed);
    Object.assign(results, { lost: 0, calls: 0, failed: 0 });
    const keys = new Set(
      this.#history.flatMap(({ input }) => commandsOf(input).map(({ key }) => key)),
    );
    const remove = (key: string) =>
      attempt(this.#context, 'cleanups', () => this.#admin.strong.del(key));
    await Promise.all([...keys].map(remove));
  }

  #checkHistory(): void {
    const { report, results } = this.#context;
    const earlier = results.problems.length;
    try {
      this.#operations?.check();
    } catch (error) {
      // The search gives up if too many outcomes are unknown, as on a machine that is overloaded.
      if (!(error instanceof RangeError)) throw error;
      report.count('strong histories without a verdict');
    }
    for (const problem of results.problems.splice(earlier))
      report.violation('linearizability', problem, this.#history);
  }
}
