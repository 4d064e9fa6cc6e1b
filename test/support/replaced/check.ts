/**
 * Draws a run that tests the promise of `history.ts`. In each round some nodes are away, while keys
 * are replaced and pages evict the new values. Meanwhile other nodes may restart or join. Clients
 * read through every node, also right after its return.
 */
import type { Random } from '../../../src/base/random.js';
import { pick, QueueViolation } from '../queue/queueWorkload.js';
import {
  Clients,
  KEYS,
  LISTS,
  LONG_TTL_MS,
  SHORT_TTL_MS,
  STRINGS,
  WRITE_DRAWS,
} from './clients.js';
import type { Deployment } from './deployment.js';
import { type Fault, History, type Outage } from './history.js';
import { checkKeptKeys, type UnequalDeployment } from './keptKeys.js';

const TIMEOUT_MS = 120_000;
const PAGES_AT_ONCE = 10;
const MEMBERS_MAX = 4;

type FindWaitReason = () => string | undefined | Promise<string | undefined>;

export class ReplacedCheck {
  readonly history: History;
  /** How often each kind of event was drawn. */
  readonly events: Record<string, number> = {};
  readonly #deployment: Deployment;
  readonly #random: Random;
  readonly #clients: Clients;
  /** The nodes that take no connections. */
  readonly #down = new Set<string>();
  #isScanning = false;

  /** The nodes must have been started. */
  constructor(deployment: Deployment, random: Random) {
    this.#deployment = deployment;
    this.#random = random;
    this.history = new History(deployment, deployment.replicas);
    this.#clients = new Clients(deployment, this.history, random);
  }

  get #listening(): string[] {
    return this.#deployment.regions.flat().filter((id) => !this.#down.has(id));
  }

  #happens(probability: number): boolean {
    return this.#random.fraction() < probability;
  }

  #note(event: string, ids: readonly string[] = []): void {
    this.#deployment.note([event, ...ids].join(' '));
    this.events[event] = (this.events[event] ?? 0) + 1;
  }

  /** The pauses grow, so that a quick response is followed at once by the next request. */
  async #waitWhile(findReason: FindWaitReason): Promise<void> {
    const deployment = this.#deployment;
    const endMs = deployment.nowMs + TIMEOUT_MS;
    for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, 100)) {
      const reason = await findReason();
      if (reason === undefined) return;
      if (deployment.nowMs > endMs)
        throw new QueueViolation(`after ${TIMEOUT_MS / 1000} s, ${reason}`);
      await deployment.sleep(pauseMs);
    }
  }

  /** A request to a frozen node has no response before its thaw, so none is sent there. */
  #awaitResponses(): Promise<void> {
    return this.#waitWhile(() => (this.#clients.pending > 0 ? 'a request is open' : undefined));
  }

  async #await(change: Promise<unknown>): Promise<void> {
    let reason: string | undefined = 'a node is still starting or stopping';
    const done = change.finally(() => {
      reason = undefined;
    });
    await Promise.all([done, this.#waitWhile(() => reason)]);
  }

  /** Half of the time, all keys get the same kind of write. */
  async #writeAll(through: readonly string[]): Promise<void> {
    this.#note('write');
    const draw = this.#happens(0.5) ? this.#random.below(WRITE_DRAWS) : undefined;
    for (const key of KEYS) this.#clients.write(pick(this.#random, through), key, draw);
    await this.#awaitResponses();
  }

  #readAll(through: readonly string[]): void {
    for (const id of through) for (const key of KEYS) this.#clients.read(id, key);
  }

  /** Overlapping requests for a few keys, through all nodes. Some may be open afterwards. */
  async #race(steps: number, stepMs: number): Promise<void> {
    const random = this.#random;
    const keys = [pick(random, KEYS), pick(random, STRINGS), pick(random, STRINGS)];
    for (let step = 0; step < steps && this.#listening.length > 0; step++) {
      const key = pick(random, keys);
      for (let n = random.below(3); n > 0; n--)
        this.#clients.write(pick(random, this.#listening), key);
      this.#clients.read(pick(random, this.#listening), pick(random, keys));
      await this.#deployment.sleep(2 * stepMs * random.fraction());
    }
  }

  /** A clear is local to its region, so each gets one. The lists are edited meanwhile. */
  async #clear(through: readonly string[]): Promise<void> {
    this.#note('clear');
    for (const members of this.#deployment.regions) {
      const ids = members.filter((id) => through.includes(id));
      if (ids.length > 0) this.#clients.clear(pick(this.#random, ids));
    }
    for (let step = 0; step < 12; step++) {
      for (const key of LISTS.slice(0, 3)) this.#clients.append(pick(this.#random, through), key);
      await this.#deployment.sleep(1);
    }
    await this.#awaitResponses();
  }

  async #flood(through: readonly string[]): Promise<void> {
    this.#note('flood');
    const isRead = this.#happens(0.5);
    for (let sent = 0; sent < this.#deployment.floodPages; sent += PAGES_AT_ONCE) {
      for (let n = 0; n < PAGES_AT_ONCE; n++)
        this.#clients.writePage(pick(this.#random, through), isRead);
      await this.#awaitResponses();
    }
  }

  /** A node misses the responses to its writes, whose values other clients read and replace. */
  async #loseResponses(members: readonly string[]): Promise<void> {
    const [deployment, clients] = [this.#deployment, this.#clients];
    const origin = pick(this.#random, members);
    const others = members.filter((id) => id !== origin);
    const keys = STRINGS.slice(0, 12);
    if (deployment.resetLinksTo === undefined || others.length < 2) return;
    for (const key of keys) clients.set(origin, key);
    await deployment.sleep(1);
    await this.#inject('freeze', [origin]);
    await deployment.sleep(20);
    for (const key of keys) clients.read(pick(this.#random, others), key);
    await deployment.sleep(20);
    for (const key of keys) clients.set(pick(this.#random, others), key);
    await deployment.sleep(20);
    for (const id of others) deployment.resetLinksTo(id);
    await this.#undo('freeze', [origin]);
    await deployment.sleep(2 * deployment.lagMs);
    await this.#settle();
  }

  async #inject(fault: Fault, nodes: readonly string[]): Promise<Outage> {
    const { regions, nowMs: fromMs } = this.#deployment;
    const region = regions.findIndex((ids) => ids.includes(nodes[0] as string));
    const members = regions[region]?.length ?? 0;
    const open = { backMs: Number.POSITIVE_INFINITY, untilMs: Number.POSITIVE_INFINITY };
    const outage = { kind: fault, nodes, region, members, fromMs, ...open };
    this.#note(fault, nodes);
    this.history.outages.push(outage);
    if (fault !== 'cut') for (const id of nodes) this.#down.add(id);
    await this.#await(this.#deployment.inject(fault, nodes));
    return outage;
  }

  async #undo(fault: Fault, nodes: readonly string[]): Promise<void> {
    this.#note('return', nodes);
    await this.#await(this.#deployment.undo(fault, nodes));
    for (const id of nodes) this.#down.delete(id);
    const outage = this.history.outages.findLast((it) => it.nodes.join() === nodes.join());
    if (outage !== undefined) outage.backMs = this.#deployment.nowMs;
  }

  /** Reads a few keys all the time until the nodes have caught up, and then all of them. */
  async #settle(): Promise<void> {
    const deployment = this.#deployment;
    const readWhile = (findReason: FindWaitReason): Promise<void> =>
      this.#waitWhile(() => {
        for (const id of this.#listening) this.#clients.read(id, pick(this.#random, KEYS));
        return findReason();
      });
    await readWhile(() => deployment.findInstability());
    for (const outage of this.history.outages)
      outage.untilMs = Math.min(outage.untilMs, deployment.nowMs);
    await this.#awaitResponses();
    if (deployment.regions.length > 1) {
      await deployment.sleep(deployment.lagMs);
      await readWhile(() => deployment.findRegionLag());
      this.history.syncedMs.push(deployment.nowMs);
    }
    this.#note('settled');
    this.#readAll(this.#listening);
    await this.#awaitResponses();
  }

  /** At least one of the nodes, and often all. */
  #drawNodes(ids: readonly string[]): string[] {
    const [first, share] = [pick(this.#random, ids), pick(this.#random, [0.3, 1])];
    return ids.filter((id) => id === first || this.#happens(share));
  }

  async #restart(nodes: readonly string[]): Promise<Outage> {
    const fault = pick(this.#random, ['stop', 'kill'] as const);
    await this.#deployment.sleep(this.#deployment.lagMs);
    const outage = await this.#inject(fault, nodes);
    await this.#undo(fault, nodes);
    return outage;
  }

  /** Replaces the keys, and leaves as little trace of that as it can. */
  async #replace(through: readonly string[], isThorough = false): Promise<void> {
    if (this.#happens(0.3)) await this.#flood(through);
    await this.#writeAll(through);
    if (this.#happens(0.1)) await this.#clear(through);
    if (this.#happens(0.5)) await this.#writeAll(through);
    if (this.#happens(0.3)) await this.#deployment.sleep(SHORT_TTL_MS);
    if (isThorough || this.#happens(0.5)) await this.#flood(through);
    if (isThorough || this.#happens(0.2)) {
      this.#note('room');
      this.#clients.deletePages(pick(this.#random, through));
      await this.#awaitResponses();
    }
    if (this.#happens(isThorough ? 0.7 : 0.3))
      for (const id of through) await this.#deployment.compact?.(id);
  }

  async #takeAway(members: readonly string[]): Promise<{ fault: Fault; away: string[] }> {
    const [deployment, random] = [this.#deployment, this.#random];
    const fault = pick(random, deployment.faults);
    const hasCopies = members.length > 1;
    const isOne = fault === 'wipe' || this.#happens(0.75);
    const away = isOne ? [pick(random, members)] : this.#drawNodes(members);
    if (fault === 'wipe' && !hasCopies) return this.#takeAway(members);
    await this.#awaitResponses();
    // The fault then meets the doubts of a scan.
    if (this.#isScanning)
      for (const id of members) await this.#await(deployment.scan?.(id) ?? Promise.resolve());
    if (this.#happens(0.75)) await deployment.sleep(deployment.lagMs);
    await this.#inject(fault, away);
    // A master that is cut off goes on renewing until its lease ends.
    for (const key of fault === 'cut' ? [...STRINGS, ...STRINGS] : [])
      this.#clients.touch(pick(random, away), key, LONG_TTL_MS);
    if (this.#happens(0.5)) await this.#race(20, deployment.failoverMs / 40);
    else await deployment.sleep(deployment.failoverMs / 2);
    return { fault, away };
  }

  async #runRound(): Promise<void> {
    const deployment = this.#deployment;
    const members = pick(this.#random, deployment.regions);
    for (const key of STRINGS) this.#clients.set(pick(this.#random, this.#listening), key);
    for (const key of LISTS) this.#clients.append(pick(this.#random, this.#listening), key);
    await this.#race(25, 2);
    if (this.#happens(0.15)) await this.#clear(this.#listening);
    if (this.#happens(0.2)) await this.#loseResponses(members);
    // Keys that are read outlive the pages on a node that misses their next write.
    await this.#settle();
    const { fault, away } = await this.#takeAway(members);
    const others = this.#listening.filter((id) => !away.includes(id));
    const regions = deployment.regions.map((ids) => ids.filter((id) => others.includes(id)));
    // A minority refuses most writes, and takes its time to do so.
    const serving = regions.filter(
      (ids, n) => 2 * ids.length > (deployment.regions[n]?.length ?? 0),
    );
    // Independent draws would rarely take all the steps that erase a write.
    const isThorough = this.#happens(0.3);
    if (serving.length > 0) await this.#replace(serving.flat(), isThorough);
    if (serving.length > 0 && (isThorough || this.#happens(0.35))) {
      const ids = pick(this.#random, serving);
      const outage = await this.#restart(isThorough ? ids : this.#drawNodes(ids));
      // After a crash, a node is not ready until all other owners are back.
      if (outage.kind === 'stop' && this.#happens(0.7)) {
        await this.#waitWhile(() => deployment.findUnready(ids));
        outage.untilMs = deployment.nowMs;
      }
    }
    await this.#undo(fault, away);
    this.#readAll(away);
    await this.#settle();
    await this.#changeMembers();
  }

  /**
   * A node misses new values and their renewals, and only the renewals are left in its hints.
   * The independent draws of a round take all these steps too rarely.
   */
  async #evictRenewed(members: readonly string[]): Promise<void> {
    const [deployment, clients] = [this.#deployment, this.#clients];
    const away = [pick(this.#random, members)];
    const others = members.filter((id) => !away.includes(id));
    if (others.length < 2) return;
    const forAll = (send: (via: string, key: string) => void): Promise<void> => {
      for (const key of STRINGS) send(pick(this.#random, others), key);
      return this.#awaitResponses();
    };
    await forAll((via, key) => clients.set(via, key));
    await deployment.sleep(deployment.lagMs);
    await this.#inject('stop', away);
    await deployment.sleep(deployment.failoverMs);
    await forAll((via, key) => clients.set(via, key));
    await forAll((via, key) => clients.touch(via, key, LONG_TTL_MS));
    await this.#flood(others);
    // Pages that remain in the hints would evict the old values on the returning node.
    clients.deletePages(pick(this.#random, others));
    await this.#awaitResponses();
    await this.#undo('stop', away);
    await this.#settle();
  }

  /** A new member gets its keys from the others, and a restart reads the data log. */
  async #changeMembers(): Promise<void> {
    const deployment = this.#deployment;
    const { length } = deployment.regions[0] ?? [];
    if (length > 1 && length < MEMBERS_MAX && this.#happens(0.25)) {
      this.#note('join');
      const through = this.#listening;
      await this.#await(deployment.addNode());
      await this.#replace(through);
      await this.#settle();
    } else if (this.#happens(0.25)) {
      await this.#restart(this.#drawNodes(pick(this.#random, deployment.regions)));
      await this.#settle();
    }
  }

  async #checkKeptKeys(deployment: UnequalDeployment): Promise<void> {
    const events = await checkKeptKeys(deployment, this.#random, {
      until: (change) => this.#await(change),
      while: (findReason) => this.#waitWhile(findReason),
    });
    for (const event of events) this.events[event] = (this.events[event] ?? 0) + 1;
    this.#isScanning = this.#happens(0.5);
  }

  /** Returns the first and the last violations. Unequal nodes get the opposite check first. */
  async run(rounds: number, unequal?: UnequalDeployment): Promise<string[]> {
    const problems: string[] = [];
    try {
      await this.#settle();
      if (unequal !== undefined) await this.#checkKeptKeys(unequal);
      for (let round = 0; round < rounds; round++) await this.#runRound();
      if (this.#happens(0.3)) await this.#evictRenewed(this.#deployment.regions[0] ?? []);
    } catch (error) {
      if (!(error instanceof QueueViolation)) throw error;
      problems.push(error.message);
    }
    const violations = this.history.findViolations();
    return [...problems, ...violations.slice(0, 2), ...violations.slice(2).slice(-2)];
  }
}
