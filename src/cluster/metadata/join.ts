/**
 * Adds a running one-node cluster to this cluster. The node receives the addresses of the members,
 * dissolves its own cluster and sends join requests to those members only. A member of a larger
 * cluster declines. So does a node that is already joining another cluster, because it may have
 * been admitted there without knowing it yet. One with strong keys must be told to discard them,
 * and one with cache keys declines (`joinCheck.ts`).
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
import { addressOf } from './consensusState.js';
import type { Controller } from './controller.js';
import { MAX_JOIN_TARGETS } from './hardState.js';

export interface JoinServiceDeps {
  readonly rpc: AdminRpc;
  readonly view: ClusterView;
  readonly controller: Pick<Controller, 'metadata' | 'departures' | 'dissolve' | 'requireEmpty'>;
  readonly holdsStrongKeys: () => boolean;
  readonly discovery: Discovery;
  /** This node's gossip address. */
  readonly ownAddress: string;
}

/** Leaves the node time to scan its store. */
const JOIN_TIMEOUT_MS = 3000;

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
      const refusal = this.#onJoinRequest(request ?? {});
      return typeof refusal === 'string' ? { refusal } : refusal.then((it) => ({ refusal: it }));
    });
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
    const request = { hosts, cluster: this.#cluster, clusterVersion, discardStrongKeys };
    const response = await rpc.call(`@${plain}`, 'join', request, JOIN_TIMEOUT_MS);
    const { refusal } = response ?? {};
    // Not before: once their gossip has met, two clusters merge or report each other.
    if (refusal === '') discovery.add([plain]);
    return typeof refusal === 'string' ? refusal : undefined;
  }

  get #cluster(): string {
    return this.#deps.view.topology?.cluster ?? '';
  }

  #onJoinRequest(request: Record<string, unknown>): string | Promise<string> {
    const { controller } = this.#deps;
    const hosts = parseTargets(request.hosts);
    if (hosts.length === 0) return 'the request lists no members to join';
    if (request.cluster === this.#cluster && this.#cluster !== '') {
      if (!controller.metadata.isMember) this.#join(hosts);
      return '';
    }
    const refusal = this.#refusalOf(request, hosts);
    if (refusal !== '') return refusal;
    if (controller.metadata.isDissolved) {
      this.#join(hosts);
      return '';
    }
    return new Promise((resolve) => {
      controller.requireEmpty((keyRefusal) => {
        // The node may have got strong keys or another request in the meantime.
        const result = keyRefusal || this.#refusalOf(request, hosts);
        if (result === '') this.#join(hosts);
        resolve(result);
      });
    });
  }

  #join(hosts: readonly string[]): void {
    const { controller, discovery } = this.#deps;
    controller.departures.setHasLeft(false);
    discovery.add(hosts.filter((host) => host.startsWith('@')).map((host) => host.slice(1)));
    if (controller.metadata.isAlone) controller.dissolve(hosts);
  }

  /** The reason to decline, apart from cache keys, or an empty string. */
  #refusalOf(request: Record<string, unknown>, hosts: readonly string[]): string {
    const { controller, view, holdsStrongKeys } = this.#deps;
    const { metadata } = controller;
    const { clusterVersion, discardStrongKeys } = request;
    if (typeof clusterVersion === 'number' && !supports(SUPPORTED_VERSIONS, clusterVersion))
      return unsupportedVersionError('this cluster', clusterVersion).message;
    if (view.topology !== undefined && !metadata.isAlone) {
      return 'the node is a member of another multi-node cluster and must leave it first';
    }
    const { joinTargets: pending } = metadata;
    if (pending.length > 0 && !hosts.some((host) => pending.includes(host))) {
      return 'the node is already joining another cluster and is waiting to be admitted';
    }
    if (pending.length === 0 && discardStrongKeys !== true && holdsStrongKeys()) {
      return (
        'the node has strong keys or locks, which it would lose: add the other node to it ' +
        'instead, or confirm with "orlop cluster add --discard-strong-keys"'
      );
    }
    return '';
  }
}
