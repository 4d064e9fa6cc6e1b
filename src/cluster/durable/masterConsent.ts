/**
 * The consent of the durable masters to the two topology changes that give owners a say in writes:
 * the restoration of a demoted node, and the end of a migration.
 */
import * as field from '../../base/fieldCodec.js';
import type { ReplicaSet } from '../../topology/replicaSets.js';
import type { Topology } from '../../topology/topology.js';
import type { Forwarder } from '../transport/forwarder.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import type { DurableContext } from './context.js';
import type { TermState } from './durableStatus.js';
import type { Master } from './master.js';
import { restorationCodec } from './messages.js';
import { askAll } from './unanimousVote.js';

/** The state of one topology version from which consent is decided. */
export interface ConsentTerm extends Pick<TermState, 'own'> {
  readonly topology: Topology;
  readonly distinctSets: readonly ReplicaSet[];
  /** Whether this node has given up the partitions of which it is no longer the master. */
  readonly isSettled: boolean;
  /** Whether each master consents to this node's restoration; see `askAll`. */
  readonly promises: Map<string, boolean>;
}

export interface ConsentDeps extends Pick<DurableContext, 'view' | 'progress'> {
  readonly rpc: Rpc;
  readonly forwarder: Pick<Forwarder, 'runOf'>;
  readonly term: () => ConsentTerm;
}

const RPC_TIMEOUT_MS = 500;

export class MasterConsent {
  readonly #deps: ConsentDeps;
  readonly #master: Master;

  constructor(deps: ConsentDeps, master: Master) {
    this.#deps = deps;
    this.#master = master;
  }

  /**
   * Whether the masters consent to the restoration of this demoted node. It asks those that have
   * not, and they make a promise when they consent. So call it only when about to propose that.
   */
  hasCaughtUp(): boolean {
    const { view, progress, rpc } = this.#deps;
    const { topology, distinctSets, promises } = this.#deps.term();
    const joined = distinctSets.filter((set) => this.#needsConsent(set));
    const request = field.encode(restorationCodec, { ...topology, runId: progress.runId });
    return askAll(
      promises,
      joined.map(({ master }) => master),
      (id, answer) => {
        if (id === view.self) answer(this.mayRestore(id, request));
        else
          rpc.request(id, RPC_TOPICS.durable, request, RPC_TIMEOUT_MS, (body) =>
            answer(body?.[0] === 1),
          );
      },
    );
  }

  /**
   * Whether this node's restoration needs the consent of a set's master. The consent shows that the
   * node has caught up, so that it does not become a master that writes have to wait for.
   *
   * If all owners are demoted and their master is down, nothing is being written, and a majority
   * may be restored without that master. There are two exceptions, which must catch up first: one
   * of two owners, because being in sync says that it has all writes, and an owner that was
   * forgotten.
   */
  #needsConsent({ owners, holders, master }: ReplicaSet): boolean {
    const { view } = this.#deps;
    if (!owners.includes(view.self)) return false;
    const hasMaster = holders.inSync.length > 0 || view.isAlive(master);
    return hasMaster || holders.needsAll || holders.forgotten.includes(view.self);
  }

  /**
   * The master's side of `hasCaughtUp`. It consents if node `id` is linked in all partitions that
   * they share. One of two owners joins the quorum by its restoration, which takes a promise.
   */
  mayRestore(id: string, body: Uint8Array): boolean {
    const { topology, own, isSettled } = this.#deps.term();
    const request = field.decodeIfValid(restorationCodec, body);
    if (request?.cluster !== topology.cluster || request.version !== topology.version) return false;
    const isSelf = id === this.#deps.view.self;
    if (!isSettled || (!isSelf && request.runId !== this.#deps.forwarder.runOf(id))) return false;
    for (const [partition, { owners }] of own) {
      if (!owners.includes(id)) continue;
      if (!this.#master.sets.has(partition) || !this.#master.has(id, partition)) return false;
    }
    return this.#master.promise(({ holders }) =>
      holders.needsAll && holders.owners.includes(id)
        ? { owners: [id], quorum: { voters: [id], size: 1 } }
        : { owners: [], quorum: holders.quorum },
    );
  }

  /** Whether writes would stop if this node were demoted before another that is catching up. */
  get awaitsRestoration(): boolean {
    const { view } = this.#deps;
    const isReturning = (id: string): boolean =>
      !view.isInSync(id) && view.isAlive(id) && !view.isStopping(id);
    const { distinctSets } = this.#deps.term();
    return distinctSets.some(
      ({ owners, holders: { inSync, majority, needsAll } }) =>
        inSync.length <= (needsAll ? 1 : majority) &&
        inSync.includes(view.self) &&
        owners.some(isReturning),
    );
  }

  /** The masters of the durable partitions, which must all consent to the end of a migration. */
  get masters(): string[] {
    return [...new Set(this.#deps.term().distinctSets.map(({ master }) => master))];
  }

  /**
   * Whether this node consents to the end of the migration: the target owners have caught up in all
   * partitions of which it is the master. Consenting promises their quorum (`Master.promise`).
   */
  mayCommitMigration(): boolean {
    const { own, isSettled, topology } = this.#deps.term();
    if (topology.previous === undefined || own.size === 0) return true;
    if (!isSettled || this.#master.sets.size < own.size) return false;
    const hasQuorum = ({ target }: ReplicaSet) => target.inSync.length >= target.quorum.size;
    if (![...new Set(own.values())].every(hasQuorum)) return false;
    return this.#master.promise(({ target }) => ({ owners: target.inSync, quorum: target.quorum }));
  }
}
