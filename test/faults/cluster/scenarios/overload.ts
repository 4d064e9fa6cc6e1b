/**
 * Overloads that must not be taken for failures.
 *
 * Sixteen nodes start at once, or 5,000 connections send `INFO` to one node. No member may be
 * declared dead, and the cluster must then stay healthy under writes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RespClient } from '../../../support/respClient.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { addressOf } from '../network.js';
import { nameOf, TOKEN, until } from '../nodes.js';
import { RESP_PORT } from '../pipelinedClient.js';

const CONNECTIONS = 5_000;
/** More would overflow the listen queue, which only delays them. */
const CONNECTING_MAX = 500;
const WRITES_PER_SECOND = 50;

/** Writes through all nodes for `seconds`. No member may ever have been declared dead. */
async function expectUndisturbed({ nodes, results, seconds }: ScenarioContext): Promise<void> {
  const { running } = nodes;
  for (let second = 0; second < seconds; second++) {
    for (let n = 0; n < WRITES_PER_SECOND; n++) {
      const version = await nodes.put(n % running.length, `${second} ${n}`, 'v', 'quorum');
      results.calls++;
      results[version === undefined ? 'failed' : 'acked']++;
    }
    const { overall, issues } = (await nodes.statusOf(second % running.length)).health;
    if (overall !== 'healthy') results.problems.push(`the cluster is ${overall}: ${issues}`);
    await sleep(1_000);
  }
  if (results.failed > 0) results.problems.push(`${results.failed} writes have failed`);
  for (const n of running)
    if (nodes.at(n).output().includes('member dead'))
      results.problems.push(`${nameOf(n)} has declared a member dead`);
}

async function untilHealthy({ nodes }: ScenarioContext): Promise<void> {
  const isHealthy = async () => (await nodes.statusOf(0)).health.overall === 'healthy';
  await until('the cluster is healthy', isHealthy);
}

/** The start of many nodes on one machine is the overload. */
export async function startMany(context: ScenarioContext): Promise<void> {
  context.results.faultsFired++;
  await untilHealthy(context);
  await expectUndisturbed(context);
}

/** A fleet of ioredis clients that reconnects sends INFO on every connection. */
export async function sendInfoAtOnce(context: ScenarioContext): Promise<void> {
  const { nodes, results } = context;
  const version = async () => (await nodes.viewOf(1)).topology?.version;
  await untilHealthy(context);
  const before = await version();
  const clients: RespClient[] = [];
  try {
    while (clients.length < CONNECTIONS) {
      const connect = () => RespClient.connect(RESP_PORT, 2, addressOf(0));
      clients.push(...(await Promise.all(Array.from({ length: CONNECTING_MAX }, connect))));
    }
    await Promise.all(clients.map((client) => client.call('AUTH', TOKEN)));
    const replies = await Promise.all(clients.map((client) => client.call('INFO')));
    results.faultsFired++;
    const wrong = replies.filter((reply) => !`${reply}`.includes('redis_version'));
    if (wrong.length > 0) results.problems.push(`${wrong.length} INFO have failed: ${wrong[0]}`);
  } finally {
    for (const client of clients) client.close();
  }
  await expectUndisturbed(context);
  if ((await version()) !== before) results.problems.push('a role has moved');
}
