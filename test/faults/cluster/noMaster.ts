/**
 * Decides for all suites on real nodes when `NO_MASTER`, or `CLUSTERDOWN` on the Redis port, is a
 * correct reply: during a failover, and from a node that is cut off. The decision rests on what the
 * test has done to the nodes, because a node that is wrong about its state must not excuse itself.
 */
import { messageOf } from '../../../src/base/errors.js';

/** The documented time within which writes resume after a fault. */
const FAILOVER_MS = 10_000;
const BUSY_FAILOVER_MS = 2 * FAILOVER_MS;

export function failoverLimitMs(idleMachine: boolean): number {
  return idleMachine ? FAILOVER_MS : BUSY_FAILOVER_MS;
}

export function isClusterDown(reply: unknown): reply is Error {
  return reply instanceof Error && reply.message.startsWith('CLUSTERDOWN');
}

export interface NoMasterDeps {
  readonly limitMs: number;
  /** The nodes that belong to the cluster, whether they run or not. */
  readonly members: () => readonly number[];
  /** Whether two nodes run and can work together. A node that runs is linked with itself. */
  readonly areLinked: (m: number, n: number) => boolean;
  /** When the test last started, stopped or changed anything, from `performance.now`. */
  readonly changedMs: () => number;
  /** The name of a node and the issues of its status. */
  readonly explain: (n: number) => Promise<string>;
}

export class NoMasterOracle {
  readonly #deps: NoMasterDeps;
  /** One defect fails many requests, so each node is reported once after each change. */
  readonly #problems = new Map<string, Promise<string>>();

  constructor(deps: NoMasterDeps) {
    this.#deps = deps;
  }

  /**
   * Whether a node lacks a majority of the members, or of some key's three owners. Two missing
   * members are enough for the latter in a cluster of any size.
   */
  isCutOff(n: number): boolean {
    const members = this.#deps.members();
    const missing = members.filter((m) => !this.#deps.areLinked(m, n)).length;
    return missing >= Math.min(2, members.length / 2);
  }

  /**
   * Judges the refusal of a request that was sent at `sentMs`. `via` is undefined if a client has
   * chosen the node by itself, and then any node that runs may have refused.
   */
  judge(via: number | undefined, sentMs: number, reply: string): void {
    const { members, areLinked, changedMs, limitMs, explain } = this.#deps;
    const afterMs = sentMs - changedMs();
    // Otherwise nothing has changed since the request was sent, so the present state counts.
    if (afterMs < limitMs) return;
    const suspects = via === undefined ? members().filter((n) => areLinked(n, n)) : [via];
    const id = `${via} ${changedMs()}`;
    if (suspects.some((n) => this.isCutOff(n)) || this.#problems.has(id)) return;
    const finding =
      `a request got "${reply}" ${Math.round(afterMs / 1000)} s after the last fault, ` +
      'from a node that is not cut off';
    const reasons = Promise.all(suspects.map((n) => explain(n).catch(messageOf)));
    this.#problems.set(
      id,
      reasons.then((all) => [finding, ...all].join('\n    ')),
    );
  }

  /** Returns the wrong refusals since the last call, each with the reason that its node gives. */
  takeProblems(): Promise<string[]> {
    const problems = [...this.#problems.values()];
    this.#problems.clear();
    return Promise.all(problems);
  }
}
