/**
 * Scenarios in which the masters of keys change under Redis clients of the first node. The clients
 * pipeline `INCR`, `RPUSH` and `SADD` of unique elements at the default level, and reads of their
 * own writes. The other nodes' replication lags.
 *
 * No request may fail, and no write may be lost, doubled or reordered. A node that is cut off may
 * lose only what it had acknowledged as a master before it was declared dead.
 */
import { rmSync } from 'node:fs';
import { setTimeout as wait } from 'node:timers/promises';
import { slotOf } from '../../../../src/base/slot.js';
import { sumOf } from '../../../../src/base/sum.js';
import { NO_HANDOVER_MESSAGE } from '../../../../src/cluster/masters/failover.js';
import { plainValue, RespClient, type RespValue } from '../../../support/respClient.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { addressOf } from '../network.js';
import { type Nodes, nameOf, TOKEN, until, whenAnswered } from '../nodes.js';
import { isClusterDown } from '../noMaster.js';
import { CLUSTER_PORT, RESP_FLAGS, RESP_PORT } from '../pipelinedClient.js';
import { ACKED_MIN } from '../results.js';
import { StallMonitor } from '../stalls.js';

export const LAGGING = {
  flags: RESP_FLAGS,
  replicationDelayMs: 100,
} as const;

const CLIENTS = 4;
const KEYS_PER_CLIENT = 15;
const PIPELINE = 8;
const PAUSE_MS = 10;
/** Masters change until about this long after the cluster looks stable. */
const AFTERMATH_MS = 2_000;
const CUT_MS = { min: 2_000, max: 12_000, short: 4_500 };
/** A silent link is reset after this time. */
const LINK_TIMEOUT_MS = 8_000;
const COMMANDS = ['INCR', 'RPUSH', 'SADD', 'SET'] as const;
const PROBLEMS_SHOWN = 5;

interface Key {
  readonly name: string;
  readonly command: (typeof COMMANDS)[number];
  /** The element and the Unix time of each acknowledged write, in order. */
  readonly acked: { readonly element: string; readonly atMs: number }[];
  /** Writes that failed, and may have run. */
  unknown: number;
}

async function connect(port = RESP_PORT): Promise<RespClient> {
  const client = await RespClient.connect(port, 2, addressOf(0));
  await client.call('AUTH', TOKEN);
  return client;
}

/** The load during one event. It has keys of its own. */
class RedisLoad {
  readonly keys: Key[] = [];
  readonly failures: string[] = [];
  /** Reads that missed an earlier write of their connection. */
  staleReads = 0;
  readonly #context: ScenarioContext;
  readonly #loops: Promise<void>[];
  #elements = 0;
  #isRunning = true;

  constructor(context: ScenarioContext, event: string) {
    this.#context = context;
    this.#loops = Array.from({ length: CLIENTS }, (_, client) => {
      const keys = Array.from({ length: KEYS_PER_CLIENT }, (_, n) => n).flatMap((n) =>
        COMMANDS.map((command) => {
          return { name: `${event} ${command} ${client}.${n}`, command, acked: [], unknown: 0 };
        }),
      );
      this.keys.push(...keys);
      return this.#run(keys).catch((error) => void this.failures.push(`${error}`));
    });
  }

  async #run(keys: readonly Key[]): Promise<void> {
    const { nodes, random, results, pauseFactor = 1 } = this.#context;
    const client = await connect();
    while (this.#isRunning) {
      const writes = Array.from({ length: PIPELINE }, () => {
        return { key: keys[random.below(keys.length)] as Key, element: `${this.#elements++}` };
      });
      const commands = writes.flatMap(({ key: { command, name }, element }) => {
        if (command === 'INCR') return [[command, name]];
        return [[command, name, element], ...(command === 'SET' ? [['GET', name]] : [])];
      });
      const sentMs = performance.now();
      const replies = (await client.pipeline(commands)).map(plainValue);
      results.calls += replies.length;
      for (const { message } of replies.filter(isClusterDown))
        nodes.noMaster.judge(0, sentMs, message);
      for (const reply of replies) if (reply instanceof Error) this.failures.push(reply.message);
      for (const { key, element } of writes) {
        const hasFailed = replies.shift() instanceof Error;
        const read = key.command === 'SET' ? replies.shift() : element;
        if (hasFailed) key.unknown++;
        else key.acked.push({ element, atMs: Date.now() });
        if (!hasFailed && read !== element && !(read instanceof Error)) this.staleReads++;
      }
      await wait(pauseFactor * PAUSE_MS);
    }
    await client.close();
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }
}

const READS = {
  INCR: ['GET'],
  SET: ['GET'],
  RPUSH: ['LRANGE', 0, -1],
  SADD: ['SMEMBERS'],
} as const;

/** How many of the writes in `required` a key lacks, and whether it has one twice or misplaced. */
function compare(key: Key, required: Key['acked'], found: RespValue) {
  const sent = key.acked.length + key.unknown;
  if (key.command === 'INCR')
    return { lost: Math.max(0, required.length - Number(found)), isWrong: Number(found) > sent };
  if (key.command === 'SET')
    return { lost: Number(Number(found) < Number(required.at(-1)?.element ?? 0)), isWrong: false };
  const elements = found as string[];
  const has = new Set(elements);
  const isSorted = elements.every((it, n) => n === 0 || Number(elements[n - 1]) < Number(it));
  const lost = required.filter(({ element }) => !has.has(element)).length;
  return { lost, isWrong: key.command === 'RPUSH' && !isSorted };
}

/** Checks and deletes the keys. `mayLoseUntilMs` is the Unix time up to which loss is allowed. */
async function checkKeys(
  { results }: ScenarioContext,
  keys: readonly Key[],
  mayLoseUntilMs = (_key: string) => 0,
): Promise<string[]> {
  const problems: string[] = [];
  const client = await connect();
  for (const key of keys) {
    const [command, ...args] = READS[key.command];
    const found = await whenAnswered(async () => {
      const reply = await client.call(command, key.name, ...args);
      if (reply instanceof Error) throw new Error(`${command} ${key.name}: ${reply.message}`);
      return reply;
    });
    const required = key.acked.filter(({ atMs }) => atMs > mayLoseUntilMs(key.name));
    const { lost, isWrong } = compare(key, required, found);
    results.acked += key.acked.length;
    results.lost += lost;
    if (lost > 0) problems.push(`${key.name} has lost ${lost} writes`);
    if (isWrong) problems.push(`${key.name} has writes that were doubled or reordered`);
  }
  await client.pipeline(keys.map(({ name }) => ['DEL', name]));
  await client.close();
  return problems.slice(0, PROBLEMS_SHOWN);
}

/** The Unix times at which a node has logged a message. */
function timesOf(nodes: Nodes, n: number, message: string): number[] {
  const lines = nodes.at(n).output().split('\n');
  const matching = lines.filter((line) => line.includes(`"${message}"`));
  return matching.map((line) => new Date((JSON.parse(line) as { time: string }).time).getTime());
}

/**
 * Runs a change that must lose no write and fail no request. Only if `stalls` has seen a stall, a
 * master may have been declared dead, and then it is enough that no write is doubled or reordered.
 */
async function withoutLoss(
  context: ScenarioContext,
  event: string,
  change: () => Promise<void>,
  stalls?: StallMonitor,
): Promise<void> {
  const { nodes, results } = context;
  const startMs = Date.now();
  const load = new RedisLoad(context, event);
  const hasEnough = (): boolean => sumOf(load.keys, ({ acked }) => acked.length) >= ACKED_MIN;
  await change()
    .then(() => until('writes succeed', hasEnough))
    .finally(() => wait(AFTERMATH_MS).then(() => load.stop()));
  results.faultsFired++;
  if (stalls?.stop()) {
    results.problems.push(...(await checkKeys(context, load.keys, () => Infinity)));
    return;
  }
  const hasLogged = (message: string): boolean =>
    nodes.running.some((n) => timesOf(nodes, n, message).some((atMs) => atMs > startMs));
  const { failures, staleReads } = load;
  const problems = await checkKeys(context, load.keys);
  if (failures.length > 0) problems.push(`${event}: ${failures.length} failed: ${failures[0]}`);
  if (staleReads > 0) problems.push(`${event}: ${staleReads} reads missed the client's write`);
  if (hasLogged(NO_HANDOVER_MESSAGE)) problems.push(`${event}: a node logged a missed hand-over`);
  results.failed += failures.length;
  if (hasLogged('member dead')) problems.push(`${event}: a running node was declared dead`);
  results.problems.push(...problems);
}

/** In each round a node joins, one restarts in order, and one leaves. */
export async function changeMasters(context: ScenarioContext): Promise<void> {
  const { nodes, random, seconds: rounds } = context;
  let spare = 3;
  for (let round = 1; round <= rounds; round++) {
    await withoutLoss(context, `join ${round}`, async () => {
      await nodes.launch(spare);
      await nodes.waitUntilStable(4);
    });
    await withoutLoss(context, `restart ${round}`, async () => {
      const n = 1 + random.below(3);
      await nodes.stop(n, 'SIGTERM');
      await nodes.launch(n);
      await nodes.waitUntilStable(4);
    });
    spare = 1 + random.below(3);
    await withoutLoss(context, `leave ${round}`, async () => {
      await nodes.request(spare, `/cache/cluster/nodes/${nameOf(spare)}`, { method: 'DELETE' });
      await nodes.waitForExit(spare);
      await nodes.waitUntilStable(3);
    });
    rmSync(nodes.dataDirOf(spare), { recursive: true, force: true });
  }
}

/** Returns a test of whether node `n` is now the master of a key. */
async function keysOfMaster(n: number): Promise<(key: string) => boolean> {
  const client = await connect(CLUSTER_PORT);
  const ranges = (await client.call('CLUSTER', 'SLOTS')) as [number, number, [string]][];
  await client.close();
  const own = ranges.filter(([, , [host]]) => host === addressOf(n));
  return (key) => {
    const slot = slotOf(Buffer.from(key));
    return own.some(([first, last]) => first <= slot && slot <= last);
  };
}

/** A node without clients is cut off, and only what it had acknowledged itself may be lost. */
export async function cutOff(context: ScenarioContext): Promise<void> {
  const { nodes, random, results, seconds: rounds } = context;
  results.measurements.declaredDead = 0;
  for (let round = 1; round <= rounds; round++) {
    const victim = 1 + random.below(2);
    await until('all nodes are masters', async () => {
      const isMasterOf = await keysOfMaster(victim);
      return Array.from({ length: 100 }, (_, n) => `${n}`).some(isMasterOf);
    });
    const wasMasterOf = await keysOfMaster(victim);
    const load = new RedisLoad(context, `cut ${round}`);
    await wait(500);
    const startMs = Date.now();
    nodes.network.isolate(victim);
    // The first cut ends after the node is declared dead, and before it notices that it is alone.
    await wait(round === 1 ? CUT_MS.short : CUT_MS.min + random.below(CUT_MS.max - CUT_MS.min));
    if (nodes.network.heal() > 0) results.faultsFired++;
    await wait(AFTERMATH_MS);
    await nodes.waitUntilStable(3);
    await until('the node is a master again', async () => {
      const isMasterOf = await keysOfMaster(victim);
      return load.keys.some(({ name }) => isMasterOf(name));
    }).finally(() => wait(AFTERMATH_MS).then(() => load.stop()));
    const deadMs = timesOf(nodes, 0, 'member dead').find((atMs) => atMs > startMs);
    if (deadMs !== undefined) results.measurements.declaredDead++;
    const mayLoseUntilMs = (key: string): number => (wasMasterOf(key) ? (deadMs ?? 0) : 0);
    results.problems.push(...(await checkKeys(context, load.keys, mayLoseUntilMs)));
    results.failed += load.failures.length;
  }
}

/** The first node cannot reach another, but both reach the third. */
export async function breakLink(context: ScenarioContext): Promise<void> {
  const { nodes, random, results, seconds } = context;
  const stalls = context.idleMachine ? undefined : new StallMonitor(nodes);
  nodes.network.partition([[0], [1 + random.below(2)]]);
  await wait(LINK_TIMEOUT_MS);
  await withoutLoss(context, 'broken link', () => wait(1000 * seconds), stalls);
  if (nodes.network.heal() === 0) results.problems.push('the broken link dropped no packets');
}
