/**
 * Redis clients that show where writes are available. Each edits keys of its own through one node.
 * There is one for each node and each master, in the cache and in a durable database.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { slotOf } from '../../../src/base/slot.js';
import { isRefusal } from '../../support/queue/queueWorkload.js';
import type { ScenarioContext } from './faultUnderLoad.js';
import { addressOf } from './network.js';
import { nameOf } from './nodes.js';
import { isClusterDown } from './noMaster.js';
import { callOnce, masterOfSlot, PipelinedClient } from './pipelinedClient.js';

/** Durable and sharded under `QUEUE_SETTINGS`. */
const DURABLE_DATABASE = 3;
/** Takes several packets. */
const LARGE_VALUE = 'v'.repeat(4000);
const PAUSE_MS = 120;
/** A write that takes longer has waited for a master or for a link. */
const SLOW_MS = 2_000;
const TAGS_TRIED = 200;

/** A write that has failed or was slow. Times are from `performance.now`. */
export interface Disruption {
  readonly via: number;
  readonly sentMs: number;
  readonly endedMs: number;
  readonly hasFailed: boolean;
  readonly description: string;
}

interface Editor {
  readonly via: number;
  readonly database: number;
  readonly key: string;
  acked: number;
  unknown: number;
  /** When the last acknowledged write was sent. */
  ackedSentMs: number;
}

function labelOf({ via, database, key }: Editor): string {
  return `the edit of ${key} in database ${database} through ${nameOf(via)}`;
}

/** A hash tag for each node, in whose slot that node is the master. */
async function tagsOfMasters(nodes: readonly number[]): Promise<string[]> {
  const tags = new Map<string | undefined, string>();
  const isComplete = (): boolean => nodes.every((n) => tags.has(addressOf(n)));
  for (let n = 0; n < TAGS_TRIED && !isComplete(); n++)
    tags.set(await masterOfSlot(0, slotOf(Buffer.from(`{${n}}`))), `{${n}}`);
  if (!isComplete()) throw new Error('a node of a stable cluster is the master of no key');
  return nodes.map((n) => `${tags.get(addressOf(n))}of-${nameOf(n)}`);
}

export class Editors {
  readonly disruptions: Disruption[] = [];
  readonly #context: ScenarioContext;
  readonly #editors: readonly Editor[];
  readonly #loops: Promise<unknown>;
  #isRunning = true;

  private constructor(context: ScenarioContext, editors: readonly Editor[]) {
    this.#context = context;
    this.#editors = editors;
    this.#loops = Promise.all(editors.map((editor) => this.#run(editor)));
  }

  /** The cluster must be stable. */
  static async start(context: ScenarioContext): Promise<Editors> {
    const { running } = context.nodes;
    const counts = { acked: 0, unknown: 0, ackedSentMs: 0 };
    const editors = (await tagsOfMasters(running)).flatMap((tag) =>
      running.flatMap((via) =>
        [0, DURABLE_DATABASE].map((database) => ({
          via,
          database,
          key: `${tag}.${via}`,
          ...counts,
        })),
      ),
    );
    return new Editors(context, editors);
  }

  async #run(editor: Editor): Promise<void> {
    const { nodes, results, pauseFactor = 1 } = this.#context;
    const { via, database, key } = editor;
    const client = new PipelinedClient(via, database);
    for (let step = 0; this.#isRunning; step++) {
      const sentMs = performance.now();
      const reply = await (step % 2 === 0
        ? client.send(['INCR', key])
        : client.send(['MULTI'], ['INCR', key], ['SET', `${key}.value`, LARGE_VALUE], ['EXEC']));
      const endedMs = performance.now();
      const hasFailed = reply instanceof Error;
      results.calls++;
      results[hasFailed ? 'failed' : 'acked']++;
      if (!hasFailed) {
        editor.acked++;
        editor.ackedSentMs = sentMs;
      } else if (!isRefusal(reply)) editor.unknown++;
      if (isClusterDown(reply)) nodes.noMaster.judge(via, sentMs, reply.message);
      if (hasFailed || endedMs - sentMs > SLOW_MS) {
        const tookMs = Math.round(endedMs - sentMs);
        const description = `${labelOf(editor)} got "${reply}" after ${tookMs} ms`;
        this.disruptions.push({ via, sentMs, endedMs, hasFailed, description });
      }
      await wait(pauseFactor * PAUSE_MS);
    }
    client.close();
  }

  /** Describes a client of `nodes` with no acknowledged write that was sent after `sinceMs`. */
  findStalled(nodes: readonly number[], sinceMs: number): string | undefined {
    const stalled = this.#editors.find((it) => nodes.includes(it.via) && it.ackedSentMs < sinceMs);
    return stalled && `${labelOf(stalled)} is not acknowledged`;
  }

  /** Resolves when the writes in progress have their replies. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await this.#loops;
  }

  /** No counter may have run a write twice, and a durable one may not have lost any. */
  async check(): Promise<void> {
    const { results } = this.#context;
    for (const editor of this.#editors) {
      const { via, database, key, acked, unknown } = editor;
      const count = Number(await callOnce(via, ['INCRBY', key, 0], database));
      const least = database === DURABLE_DATABASE ? acked : 0;
      if (count < least) results.lost += least - count;
      if (count >= least && count <= acked + unknown) continue;
      const sent = `${acked} acknowledged and ${unknown} unknown writes`;
      results.problems.push(`${labelOf(editor)} has counted to ${count} after ${sent}`);
    }
  }
}
