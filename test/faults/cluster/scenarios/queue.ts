/**
 * The rounds of `queueFaults.ts` on real nodes, with Redis clients beside each.
 *
 * After each round, every node must take writes to every queue, and no write may have run twice. A
 * durable queue must have every acknowledged write. One in the cache may lack only the last writes
 * of a master that has failed.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { maskOf } from '../../../../src/base/databases.js';
import { messageOf } from '../../../../src/base/errors.js';
import { routingSlotOfName } from '../../../../src/base/slot.js';
import { STATUS, statusName } from '../../../../src/protocol/status.js';
import { FLAG_NO_VALUE, FLAG_WITH_META, LEVEL_ONE, OP_GET } from '../../../../src/protocol/wire.js';
import { RawSocket } from '../../../e2e/support/rawSocket.js';
import { type QueueCluster, QueueFaults, ROUNDS } from '../../../support/queue/queueFaults.js';
import { formatTime } from '../../../support/queue/queueHistory.js';
import { isRefusal, type QueueWorkload } from '../../../support/queue/queueWorkload.js';
import {
  type Command,
  labelOf,
  QUEUE_SETTINGS,
  type Queue,
} from '../../../support/queue/transactions.js';
import type { RespValue } from '../../../support/respClient.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { addressOf } from '../network.js';
import { type Nodes, type NodesOptions, nameOf, TOKEN, until } from '../nodes.js';
import { isClusterDown } from '../noMaster.js';
import { callOnce, masterOfSlot, PipelinedClient, RESP_FLAGS } from '../pipelinedClient.js';
import type { Results } from '../results.js';

export const WITH_QUEUES: NodesOptions = {
  persistent: true,
  flags: [...RESP_FLAGS, ...Object.entries(QUEUE_SETTINGS).map(([name, it]) => `--${name}=${it}`)],
};
/** Of each node, in the report of a failure. */
const LOG_LINES = 20;
const UNSHARDED = maskOf([Number(QUEUE_SETTINGS['unsharded-databases'])]);

export class RealQueueCluster implements QueueCluster {
  readonly stepMs = 40;
  /** Allows for a busy machine. */
  readonly lagMs = 1_000;
  readonly members: readonly string[];
  readonly events: string[] = [];
  droppedPackets = 0;
  readonly #nodes: Nodes;
  readonly #startMs = performance.now();
  readonly #clients = new Map<string, PipelinedClient>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
    this.members = this.listening;
    this.note(new Date().toISOString());
  }

  get nowMs(): number {
    return performance.now() - this.#startMs;
  }

  get listening(): string[] {
    return this.#nodes.running.map(nameOf);
  }

  #indexOf(node: string): number {
    return this.members.indexOf(node);
  }

  note(event: string): void {
    this.events.push(`${formatTime(this.nowMs)}: ${event}`);
  }

  sleep(ms: number): Promise<void> {
    return wait(ms);
  }

  start(node: string): Promise<void> {
    return this.#nodes.launch(this.#indexOf(node));
  }

  stop(node: string, signal: NodeJS.Signals): Promise<void> {
    return this.#nodes.stop(this.#indexOf(node), signal);
  }

  freeze(node: string): Promise<void> {
    return this.#nodes.freeze(this.#indexOf(node));
  }

  thaw(node: string): void {
    this.#nodes.thaw(this.#indexOf(node));
  }

  cutOff(nodes: readonly string[]): void {
    const sides = [nodes, this.members.filter((node) => !nodes.includes(node))];
    this.#nodes.network.partition(sides.map((side) => side.map((node) => this.#indexOf(node))));
  }

  heal(): void {
    this.droppedPackets += this.#nodes.network.heal();
  }

  call(node: string, queue: Queue, commands: Command[], done: (reply: RespValue) => void): void {
    const name = `${node} ${labelOf(queue)}`;
    const client =
      this.#clients.get(name) ?? new PipelinedClient(this.#indexOf(node), queue.database);
    this.#clients.set(name, client);
    const all = commands.length > 1 ? [['MULTI'], ...commands, ['EXEC']] : commands;
    const sentMs = performance.now();
    void client.send(...all).then((reply) => {
      if (isClusterDown(reply))
        this.#nodes.noMaster.judge(this.#indexOf(node), sentMs, reply.message);
      done(reply);
    });
  }

  async masterOf({ database, prefix }: Queue, node: string): Promise<string | undefined> {
    const slot = routingSlotOfName(UNSHARDED, database, Buffer.from(prefix));
    const address = await masterOfSlot(this.#indexOf(node), slot);
    return this.members.find((_, n) => addressOf(n) === address);
  }

  findInstability(): Promise<string | undefined> {
    return this.#nodes.findInstability();
  }

  /** At level `one`, an owner reads its own copy. */
  async findDisagreement(queue: Queue, keys: readonly string[]): Promise<string | undefined> {
    const get = { opcode: OP_GET, flags: FLAG_WITH_META | FLAG_NO_VALUE, level: LEVEL_ONE };
    const copies = keys.map((): string[] => []);
    for (const n of this.#nodes.running) {
      const socket = await RawSocket.connectRouting(this.#nodes.at(n).url, TOKEN);
      socket.send(...keys.map((key, id) => ({ ...get, id, key, database: queue.database })));
      for (const { id, status, version } of await socket.take(keys.length))
        copies[id]?.push(status === STATUS.OK ? `version ${version}` : statusName(status));
      await socket.close();
    }
    if (!copies[0]?.[0]?.startsWith('version')) return `${keys[0]} cannot be read: ${copies[0]}`;
    const at = copies.findIndex((versions) => new Set(versions).size > 1);
    if (at < 0) return undefined;
    return `the owners of the ${labelOf(queue)} differ in ${keys[at]}: ${copies[at]}`;
  }

  /** The error, followed by the events of the run, and each node's issues and last log lines. */
  async describeFailure(error: unknown): Promise<string> {
    const nodes = this.#nodes;
    const logs = nodes.running.flatMap((n) => nodes.at(n).output().split('\n').slice(-LOG_LINES));
    const issues = await Promise.all(nodes.awake.map((n) => nodes.explain(n).catch(messageOf)));
    return [messageOf(error), ...this.events, ...issues, ...logs].join('\n    ');
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

/** A node that restarts without its peers serves plain commands of the cache, and no others. */
async function restartAlone({ nodes, results }: ScenarioContext): Promise<void> {
  await Promise.all(nodes.running.map((n) => nodes.stop(n, 'SIGKILL')));
  await nodes.launch(0);
  await until(
    'a node alone takes a SET',
    async () => (await callOnce(0, ['SET', 'n', 1])) === 'OK',
  );
  const replies = await Promise.all([callOnce(0, ['INCR', 'n']), callOnce(0, ['SET', 'n', 1], 2)]);
  if (!replies.every(isRefusal))
    results.problems.push(`a node alone has answered INCR and a durable SET with ${replies}`);
  const value = await callOnce(0, ['GET', 'n']);
  if (value !== '1') results.problems.push(`a node alone has answered GET with ${value}`);
}

/** Runs each kind of round in turn. Each turn has new queues, so that the checks stay cheap. */
export async function failUnderQueues(context: ScenarioContext): Promise<void> {
  const { nodes, random, results, seconds: rounds } = context;
  const cluster = new RealQueueCluster(nodes);
  const turns: QueueFaults[] = [];
  try {
    while (results.faultsFired < rounds) {
      const faults = new QueueFaults(cluster, random, `q${random.below(1e6)}`);
      turns.push(faults);
      for (const round of ROUNDS.slice(0, rounds - results.faultsFired)) {
        results.faultsFired++;
        await faults.run(round);
        for (const { fault, queue, ms } of faults.pauses.splice(0))
          results.measurements[`${fault}${results.faultsFired}.db${queue.database}.pauseMs`] =
            Math.round(ms);
      }
    }
    for (const { workload } of turns.slice(0, -1)) await workload.check();
    if (cluster.droppedPackets === 0) results.problems.push('the cuts dropped no packets');
    // With more nodes, one alone lacks some of the keys.
    if (cluster.members.length === 3) await restartAlone(context);
  } catch (error) {
    results.problems.push(await cluster.describeFailure(error));
  }
  cluster.close();
  countWrites(
    results,
    turns.map(({ workload }) => workload),
  );
}

export function countWrites(results: Results, workloads: readonly QueueWorkload[]): void {
  results.measurements.lostInCache = 0;
  for (const workload of workloads) {
    results.acked += workload.count('acknowledged');
    results.failed += workload.count('refused') + workload.count('unknown');
    for (const { queue, lost } of workload.histories) {
      if (queue.isDurable) results.lost += lost;
      else results.measurements.lostInCache += lost;
    }
  }
  results.calls = results.acked + results.failed;
}
