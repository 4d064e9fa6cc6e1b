/**
 * WAIT. An owner has the connection's writes once it has everything that their executors have
 * executed so far, so only those nodes are asked (`cluster/requests/delivery/delivery.ts`).
 */
import { withResolvers } from '../../../base/promises.js';
import type { Timer } from '../../../base/timers.js';
import type { Verdict } from '../../../cluster/requests/delivery/delivery.js';
import { ReplyError } from '../../../protocol/resp/reply.js';
import type { ProtocolHost } from '../../../server/ports/protocolServer.js';
import type { Member } from '../../../topology/topology.js';
import { argument, parseInteger } from '../../engine/arguments.js';
import type { Arguments } from '../../engine/redisCommand.js';
import type { ConnectionState } from '../connectionState.js';
import { NO_REPLY, type Outcome } from '../serverCommand.js';
import { WriteSet } from '../writeSet.js';

/** How often owners that lack writes are checked again. */
const POLL_MS = 50;

/** Whether one owner has the writes of one executor. */
interface Check {
  readonly writer: string;
  readonly run: string;
  readonly holder: string;
  state: Verdict | 'running';
}

/** The writes that earlier WAITs have confirmed, and the lowest of their results. */
const CONFIRMED = new WeakMap<ConnectionState, { writes: WriteSet; replicas: number }>();

/** The run ids by node id. Local writes are not noted, so this node counts if it is an owner. */
function executorsOf(thread: ProtocolHost, writes: WriteSet, holders: (readonly Member[])[]) {
  const { view, progress } = thread;
  const executors = new Map(writes.peers);
  const mayOwn =
    writes.hasNewEpoch ||
    view.previousPlacement !== undefined ||
    holders.some((owners) => owners.some(({ id }) => id === view.self));
  if (progress && mayOwn) executors.set(view.self, progress.runId);
  return executors;
}

/** One WAIT. */
class ReplicaCount {
  /** Undefined if some of the writes may be lost. */
  readonly result = withResolvers<number | undefined>();
  readonly #client: ConnectionState;
  readonly #writes: WriteSet;
  readonly #wanted: number;
  readonly #deadlineMs: number;
  #version: number | undefined;
  #holders: (readonly Member[])[] = [];
  #checks: Check[] = [];
  #timer: Timer | undefined;

  constructor(client: ConnectionState, writes: WriteSet, wanted: number, deadlineMs: number) {
    this.#client = client;
    this.#writes = writes;
    this.#wanted = wanted;
    this.#deadlineMs = deadlineMs;
    this.#poll();
    this.#finishIfDecided();
  }

  #plan(): void {
    const { thread } = this.#client.host;
    this.#version = thread.view.topology?.version;
    this.#holders = this.#writes.holders();
    const owners = new Set<string>();
    for (const holders of this.#holders) for (const { id } of holders) owners.add(id);
    this.#checks = [];
    for (const [writer, run] of executorsOf(thread, this.#writes, this.#holders))
      for (const holder of owners)
        if (holder !== writer) this.#checks.push({ writer, run, holder, state: 'pending' });
  }

  #poll(): void {
    const { view, clock, timers, delivery } = this.#client.host.thread;
    if (view.topology?.version !== this.#version) this.#plan();
    for (const check of this.#checks) {
      if (check.state !== 'pending' || !view.isAlive(check.holder)) continue;
      check.state = 'running';
      delivery?.confirm(check, (verdict) => {
        check.state = verdict;
        if (this.#timer !== undefined) this.#finishIfDecided();
      });
    }
    const delayMs = Math.min(POLL_MS, Math.ceil(this.#deadlineMs - clock.monotonicMs()));
    this.#timer = timers.after(delayMs, () => this.#onTimer());
  }

  #onTimer(): void {
    const client = this.#client;
    const { clock, isDraining } = client.host.thread;
    const isOver = clock.monotonicMs() >= this.#deadlineMs || client.isClosing || isDraining;
    if (this.#finishIfDecided(isOver || this.#wanted <= 0)) return;
    client.onBlocked();
    this.#poll();
  }

  #finishIfDecided(isOver = false): boolean {
    const replicas = this.#mayBeLost() ? undefined : this.#count();
    // With 0, a client asks how many replicas there are, and not for the first of them.
    const isCounting = this.#wanted <= 0 && this.#checks.some(({ state }) => state === 'running');
    if (!isOver && replicas !== undefined && (replicas < this.#wanted || isCounting)) return false;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.result.resolve(replicas);
    return true;
  }

  /** It is unknown which writes a stopped node had replicated, and which a new primary has. */
  #mayBeLost(): boolean {
    const { view } = this.#client.host.thread;
    if (view.hasPrimaries && this.#writes.hasNewEpoch) return true;
    for (const id of this.#writes.peers?.keys() ?? [])
      if (!view.isAlive(id) || view.memberOf(id) === undefined) return true;
    return this.#checks.some(({ state }) => state === 'ended');
  }

  #count(): number {
    const { view } = this.#client.host.thread;
    const lacking = new Set(view.down);
    for (const { holder, state } of this.#checks) if (state !== 'met') lacking.add(holder);
    let fewest = this.#holders[0]?.length ?? 0;
    for (const holders of this.#holders) {
      let copies = 0;
      for (const { id } of holders) if (!lacking.has(id) && view.countsCopyOf(id)) copies++;
      fewest = Math.min(fewest, copies);
    }
    return Math.max(0, fewest - 1);
  }
}

/** Writes that may be lost make one WAIT return 0, and are then forgotten. */
export async function wait(client: ConnectionState, args: Arguments): Promise<Outcome> {
  const wanted = parseInteger(argument(args, 1));
  const timeoutMs = parseInteger(
    argument(args, 2),
    'ERR timeout is not an integer or out of range',
  );
  if (timeoutMs < 0) throw new ReplyError('ERR timeout is negative');
  const { session, host } = client;
  const { clock, view } = host.thread;
  const deadlineMs = clock.monotonicMs() + (timeoutMs || Number.POSITIVE_INFINITY);
  let confirmed = CONFIRMED.get(client);
  CONFIRMED.delete(client);
  // The earlier writes are checked again only if their result does not answer this WAIT.
  if (confirmed && (confirmed.replicas < wanted || wanted <= 0 || session.writes.isEmpty)) {
    confirmed.writes.addLater(session.writes);
    session.writes = confirmed.writes;
    confirmed = undefined;
  }
  const { writes } = session;
  const count = await new ReplicaCount(client, writes, wanted, deadlineMs).result.promise;
  // Only a close or a shutdown has ended this wait, whose caller need not check the result.
  if (timeoutMs === 0 && count !== undefined && count < wanted) {
    client.close();
    return NO_REPLY;
  }
  const replicas = Math.min(count ?? 0, confirmed?.replicas ?? Number.POSITIVE_INFINITY);
  if (count === undefined || count >= wanted) session.writes = new WriteSet(view);
  if (count !== undefined && count >= wanted) {
    confirmed?.writes.addLater(writes);
    confirmed = { writes: confirmed?.writes ?? writes, replicas };
  }
  if (confirmed !== undefined && count !== undefined) CONFIRMED.set(client, confirmed);
  return replicas;
}
