/**
 * Ten processes contend for one lock. This process is the resource that they update, so it can
 * inject a fault exactly between a holder's read and its write. Each holder runs in the network
 * namespace of a node, and is cut off together with it.
 *
 * Tokens must grow, no two holders may overlap, and a counter that checks tokens must reject the
 * write of each overtaken holder.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as wait } from 'node:timers/promises';
import { packageFile } from '../../../../src/base/packageRoot.js';
import type { ScenarioContext } from '../faultUnderLoad.js';
import { TOKEN, until } from '../nodes.js';
import { FencedCounter, type Grant, problemsOfGrants } from '../strong/fencedCounter.js';
import { NODE_FAULTS } from '../strong/nodeFaults.js';
import { Progress } from '../strong/progress.js';

const HOLDERS = 10;
const TTL_MS = 2000;
const SCRIPT = packageFile('test', 'faults', 'cluster', 'strong', 'lockHolder.mjs');
const WRITES = 'writes';
const WRITES_PER_PHASE = 20;

type Message =
  | { readonly op: 'read'; readonly token: bigint }
  | { readonly op: 'write'; readonly token: bigint; readonly value: number }
  | ({ readonly op: 'report' } & Partial<Grant>);

interface Holder {
  readonly name: string;
  readonly node: number;
  readonly child: ChildProcess;
  readonly exited: Promise<unknown>;
}

/** A holder that has read the counter, and waits for the response. */
interface Detained {
  readonly holder: Holder;
  readonly token: bigint;
  readonly respond: () => void;
}

class Contention {
  readonly counter = new FencedCounter();
  readonly grants: Grant[] = [];
  readonly progress = new Progress();
  readonly holders: readonly Holder[];
  readonly #detainable = new Set<Holder>();
  #detained: Detained | undefined;

  constructor({ nodes, results }: ScenarioContext) {
    const urls = nodes.running.map((n) => nodes.at(n).url);
    const settings = JSON.stringify({ urls, token: TOKEN, ttl: TTL_MS });
    this.holders = Array.from({ length: HOLDERS }, (_, n) => {
      const node = n % urls.length;
      const [file = '', ...args] = [
        ...nodes.network.enter(node),
        process.execPath,
        SCRIPT,
        settings,
      ];
      const stdio = ['ignore', 'ignore', 'inherit', 'ipc'] as const;
      const child = spawn(file, args, { stdio: [...stdio], serialization: 'advanced' });
      const holder = { name: `holder ${n}`, node, child, exited: once(child, 'exit') };
      child.on('message', (message) => this.#onMessage(holder, message as Message));
      child.once(
        'exit',
        (code) => code === null || results.problems.push(`a holder exited: ${code}`),
      );
      return holder;
    });
  }

  #onMessage(holder: Holder, message: Message): void {
    // The callback ignores the error of a holder that has just been killed.
    const send = (response: object): void => void holder.child.send(response, () => {});
    if (message.op === 'read') {
      const { token } = message;
      const value = this.counter.read(token);
      const respond = (): void => send({ value });
      if (value !== undefined && this.#detainable.has(holder)) {
        this.#detainable.clear();
        this.#detained = { holder, token, respond };
      } else respond();
      return;
    }
    if (message.op === 'report') {
      if (message.fromNs !== undefined) this.grants.push(message as Grant);
    } else if (this.counter.write(message.token, message.value)) {
      this.progress.record(performance.now(), WRITES, holder.name);
    }
    send({});
  }

  /** Waits until a holder beside `node` has the lock and has read the counter. */
  async detain(node: number): Promise<Detained> {
    this.#detained = undefined;
    for (const holder of this.holders) if (holder.node === node) this.#detainable.add(holder);
    await until('a holder has the lock', () => this.#detained !== undefined);
    return this.#detained as unknown as Detained;
  }

  waitForWrites(phase: string): Promise<void> {
    return this.progress.waitFor(phase, [WRITES], WRITES_PER_PHASE);
  }

  /** Lets a holder continue that others have overtaken. */
  async expectRejection({ token, respond }: Detained): Promise<void> {
    respond();
    await until('a late write is rejected', () => this.counter.rejected.includes(token));
  }

  async stop(): Promise<void> {
    for (const { child } of this.holders) child.kill('SIGKILL');
    await Promise.all(this.holders.map(({ exited }) => exited));
  }
}

async function pauseHolder(context: ScenarioContext, contention: Contention): Promise<void> {
  const detained = await contention.detain(context.random.below(3));
  detained.holder.child.kill('SIGSTOP');
  await contention.waitForWrites('while a holder is paused');
  detained.holder.child.kill('SIGCONT');
  await contention.expectRejection(detained);
  context.results.faultsFired++;
}

/** The holder keeps running, so its signal must abort before another gets the lock. */
async function isolateHolder(context: ScenarioContext, contention: Contention, node: number) {
  const detained = await contention.detain(node);
  await NODE_FAULTS.partition(context, node, async () => {
    await contention.waitForWrites('while a holder is cut off');
    await contention.expectRejection(detained);
  });
}

/** The holder may keep the lock or lose it, depending on whether the node leads. */
async function pauseNode(context: ScenarioContext, contention: Contention, node: number) {
  const { respond } = await contention.detain(node);
  await NODE_FAULTS.pause(context, node, async () => {
    await wait(TTL_MS / 2);
    respond();
    await contention.waitForWrites('while a node is paused');
  });
}

export async function contendForLock(context: ScenarioContext): Promise<void> {
  const { nodes, results, random, seconds } = context;
  const contention = new Contention(context);
  const { counter, grants, progress, holders } = contention;
  const names = holders.map(({ name }) => name);
  try {
    await progress.waitFor('of every holder', names, 1);
    const endMs = performance.now() + seconds * 1000;
    let next = random.below(3);
    do {
      await pauseHolder(context, contention);
      // Every node has its turn, so the leader of the lock's shard is affected.
      for (const node of nodes.running) await pauseNode(context, contention, node);
      await isolateHolder(context, contention, next++ % 3);
    } while (performance.now() < endMs);
    await progress.waitFor('of every holder after the faults', names, 1);
  } finally {
    await contention.stop();
    results.acked = counter.accepted;
    results.calls = counter.accepted + counter.rejected.length;
    results.lost = counter.accepted - counter.value;
    results.measurements.grants = grants.length;
    results.measurements.rejectedWrites = counter.rejected.length;
    results.problems.push(...problemsOfGrants(grants));
  }
}
