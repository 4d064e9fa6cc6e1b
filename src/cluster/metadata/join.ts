/**
 * Adds a running one-node cluster to this cluster. The node receives the addresses of the members,
 * dissolves its own cluster and sends join requests to those members only. A member of a larger
 * cluster declines. So does a node that is already joining another cluster, because it may have
 * been admitted there without knowing it yet. One with strong keys must be told to discard them,
 * and one with cache keys declines if the cluster's clears would remove them (`clearCheck.ts`).
 * One that clients write to declines too: until it has handed a key over, an update would start
 * from the owners' absent value, and replace the real one.
 */

import {
  SUPPORTED_VERSIONS,
  supports,
  unsupportedVersionError,
} from '../../base/clusterVersion.js';
import { parseHostPort } from '../../base/hosts.js';
import { isMemberId } from '../../base/memberId.js';
import { clusterVersionOf } from '../../topology/versions.js';
import type { ClusterView } from '../../topology/view.js';
import { type Discovery, normalizeAddress } from '../discovery/discovery.js';
import type { AdminRpc } from '../transport/adminRpc.js';
import type { ClearCheck } from './clearCheck.js';
import { addressOf } from './consensusState.js';
import type { Controller } from './controller.js';
import { MAX_JOIN_TARGETS } from './hardState.js';
import { unshardedConflict } from './unshardedCheck.js';

export interface JoinServiceDeps {
  readonly rpc: AdminRpc;
  readonly view: ClusterView;
  readonly controller: Pick<Controller, 'metadata' | 'dissolve'>;
  readonly holdsStrongKeys?: (() => boolean) | undefined;
  readonly clearCheck?: ClearCheck | undefined;
  /** Watches the store for so long, and resolves to whether a client has written to it. */
  readonly seesWrites?: ((durationMs: number) => Promise<boolean>) | undefined;
  /** The mask of this node's unsharded databases. */
  readonly unsharded?: number | undefined;
  readonly discovery: Discovery;
  /** This node's gossip address. */
  readonly ownAddress: string;
}

/** A client that writes less often may go unnoticed. */
const WRITE_CHECK_MS = 1000;
const JOIN_TIMEOUT_MS = WRITE_CHECK_MS + 2000;
const HAS_WRITERS =
  'clients are writing to the node, and would lose its values while they move: stop the ' +
  'clients until it has joined, or add empty nodes to it instead';

function isValidTarget(name: string): boolean {
  if (!name.startsWith('@')) return isMemberId(name);
  return parseHostPort(name.slice(1))?.port !== undefined;
}

function parseTargets(hosts: unknown): string[] {
  if (!Array.isArray(hosts)) return [];
  return hosts
    .filter((host) => typeof host === 'string' && isValidTarget(host))
    .slice(0, MAX_JOIN_TARGETS);
}

/** Sends and serves requests to join a cluster. */
export class JoinService {
  readonly #deps: JoinServiceDeps;

  constructor(deps: JoinServiceDeps) {
    this.#deps = deps;
    deps.rpc.serve('join', (request) => {
      const respond = (conflict = '') => ({ refusal: this.#onJoinRequest(request, conflict) });
      if (request?.clears === undefined && deps.seesWrites === undefined) return respond();
      return this.#findKeyConflict(request?.clears).then(respond);
    });
  }

  /** The reason why joining would lose this node's keys, if any. Rejects malformed `clears`. */
  async #findKeyConflict(clears: readonly string[] | undefined): Promise<string | undefined> {
    const { clearCheck, seesWrites } = this.#deps;
    if (await seesWrites?.(WRITE_CHECK_MS)) return HAS_WRITERS;
    if (clears === undefined || clearCheck === undefined) return undefined;
    return new Promise((done) => clearCheck.check(clears.map(BigInt), done));
  }

  /**
   * Asks the node with gossip address `address` to join. Resolves to an empty string if it accepts,
   * to the reason if it declines, and to undefined on timeout.
   */
  async addNode(address: string, discardStrongKeys = false): Promise<string | undefined> {
    const { rpc, discovery, view, ownAddress } = this.#deps;
    const plain = normalizeAddress(address);
    if (plain === ownAddress) return "that is this node's own address";
    const members = view.topology?.target.members ?? [];
    // The address works before gossip has found a member, and the id after an address change.
    const others = members.flatMap((member) => [member.id, addressOf(member)]);
    const hosts = [...new Set([`@${ownAddress}`, ...others])].slice(0, MAX_JOIN_TARGETS);
    const clusterVersion = view.topology && clusterVersionOf(view.topology);
    const clears = this.#deps.clearCheck?.own()?.map(String);
    const request = { hosts, cluster: this.#cluster, clusterVersion, discardStrongKeys, clears };
    const args = { ...request, unsharded: view.unsharded };
    const response = await rpc.call(`@${plain}`, 'join', args, JOIN_TIMEOUT_MS);
    const { refusal } = response ?? {};
    // Not before: once their gossip has met, two clusters merge or report each other.
    if (refusal === '') discovery.add([plain]);
    return typeof refusal === 'string' ? refusal : undefined;
  }

  get #cluster(): string {
    return this.#deps.view.topology?.cluster ?? '';
  }

  #onJoinRequest(request: unknown, keyConflict: string): string {
    const { controller, discovery, view, holdsStrongKeys, unsharded: own } = this.#deps;
    const { metadata } = controller;
    const fields = (request ?? {}) as Record<string, unknown>;
    const { cluster, clusterVersion, discardStrongKeys, unsharded } = fields;
    const hosts = parseTargets(fields.hosts);
    if (hosts.length === 0) return 'the request lists no members to join';
    if (cluster === this.#cluster && this.#cluster !== '') return '';
    if (typeof clusterVersion === 'number' && !supports(SUPPORTED_VERSIONS, clusterVersion))
      return unsupportedVersionError('this cluster', clusterVersion).message;
    const conflict = unshardedConflict('this cluster', Number(unsharded ?? 0), own);
    if (conflict !== undefined) return conflict.message;
    if (view.topology !== undefined && !metadata.isAlone) {
      return 'the node is a member of another multi-node cluster and must leave it first';
    }
    const { joinTargets: pending } = metadata;
    if (pending.length > 0 && !hosts.some((host) => pending.includes(host))) {
      return 'the node is already joining another cluster and is waiting to be admitted';
    }
    if (pending.length === 0 && discardStrongKeys !== true && holdsStrongKeys?.()) {
      return (
        'the node has strong keys or locks, which it would lose: add the other node to it ' +
        'instead, or confirm with "orlop cluster add --discard-strong-keys"'
      );
    }
    if (pending.length === 0 && keyConflict !== '') return keyConflict;
    discovery.add(hosts.filter((host) => host.startsWith('@')).map((host) => host.slice(1)));
    if (metadata.isAlone) controller.dissolve(hosts);
    return '';
  }
}
