/**
 * The server side of the repair protocol (`repairMessage.ts`). Holds at most one hash tree per
 * requesting peer. Scans run one at a time, and idle trees expire.
 */

import type { ClearVersions } from '../../base/databases.js';
import { FieldWriter } from '../../base/fields.js';
import { SLOTS } from '../../base/slot.js';
import type { ScanEntry } from '../../pipeline/scan.js';
import { encodeU64 } from '../replication/replicaRequests.js';
import { RPC_TOPICS, type Rpc } from '../transport/rpc.js';
import { FANOUT, GROUPS, HashTree, LEAVES } from './hashTree.js';
import {
  buildHashTree,
  LIST_KEYS_MAX,
  listLeafKeys,
  type SharedKeyFilter,
  type TreeScanDeps,
} from './hashTreeBuilder.js';
import {
  decodeRepairRequest,
  encodeRepairResponse,
  encodeWords,
  type RepairRequest,
} from './repairMessage.js';

export interface RepairHandlerDeps extends Pick<TreeScanDeps, 'clock' | 'timers' | 'sendLocal'> {
  /** The filter for keys shared with a peer; undefined if this node has a different topology. */
  readonly sharedWith: (
    peer: string,
    cluster: string,
    topologyVersion: number,
  ) => SharedKeyFilter | undefined;
  /** Called when a peer asks this node to repair from it. */
  readonly onRepairRequested: (peer: string) => void;
  /** The Unix time in milliseconds up to which this node knows of all deletions. */
  readonly deletionHorizonMs: () => number;
  /** The latest clears that this node knows. */
  readonly clearVersions: () => ClearVersions;
  /** A number that changes when the store gains or loses an item, or is cleared. */
  readonly changeCount: () => number;
  /** See `ReplicaState`. */
  readonly isRecovering: () => boolean;
}

interface PeerTree {
  readonly id: number;
  readonly tree: HashTree;
  readonly isShared: SharedKeyFilter;
  state: 'building' | 'done' | 'failed';
  keys: readonly ScanEntry[] | undefined | 'listing';
  usedMs: number;
}

/** A tree expires after this long without a request. */
const IDLE_TIMEOUT_MS = 60_000;
/** Approximate maximum size of a response. */
const PAGE_BYTES = 48 * 1024;

const PARENT_COUNT = { groups: 1, slots: GROUPS, leaves: SLOTS } as const;

function okWith(...values: bigint[]): Uint8Array {
  return encodeRepairResponse('ok', Buffer.concat(values.map(encodeU64)));
}

export class RepairHandler {
  readonly #deps: RepairHandlerDeps;
  readonly #trees = new Map<string, PeerTree>();
  /** The running scan, and those that wait for it. */
  readonly #scans: ((next: () => void) => void)[] = [];
  #nextId = 1;
  #stopped = false;

  constructor(deps: RepairHandlerDeps) {
    this.#deps = deps;
  }

  serve(links: Rpc): void {
    links.serve(RPC_TOPICS.replication, (from, body, reply) => {
      const request = decodeRepairRequest(body);
      if (request !== undefined && !this.#stopped) reply(this.#respond(from, request));
    });
  }

  /** Aborts running scans. */
  stop(): void {
    this.#stopped = true;
    this.#trees.clear();
  }

  #respond(from: string, request: RepairRequest): Uint8Array {
    if (request.kind === 'repair') {
      this.#deps.onRepairRequested(from);
      return encodeRepairResponse('ok');
    }
    const { deletionHorizonMs, clearVersions, changeCount } = this.#deps;
    if (request.kind === 'deletionHorizon') return okWith(BigInt(Math.floor(deletionHorizonMs())));
    if (request.kind === 'clearVersion') return okWith(...clearVersions());
    this.#expireIdle();
    if (request.kind === 'changeCount') return okWith(BigInt(changeCount() >>> 0));
    if (request.kind === 'begin') return this.#begin(from, request);
    const peerTree = this.#trees.get(from);
    if (peerTree?.id !== request.treeId || peerTree.state === 'failed')
      return encodeRepairResponse('rejected');
    peerTree.usedMs = this.#deps.clock.monotonicMs();
    if (peerTree.state === 'building') return encodeRepairResponse('pending');
    if (request.kind === 'digests') return this.#digests(peerTree, request);
    if (request.kind === 'list') return this.#list(from, peerTree, request.leaves);
    return this.#page(peerTree, request.from);
  }

  #expireIdle(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const [id, { usedMs }] of this.#trees) {
      if (nowMs - usedMs > IDLE_TIMEOUT_MS) this.#trees.delete(id);
    }
  }

  #begin(
    from: string,
    { cluster, topologyVersion, seed }: RepairRequest & { kind: 'begin' },
  ): Uint8Array {
    const isShared = this.#deps.sharedWith(from, cluster, topologyVersion);
    if (isShared === undefined) return encodeRepairResponse('rejected');
    const peerTree: PeerTree = {
      id: this.#nextId++,
      tree: new HashTree(seed),
      isShared,
      state: 'building',
      keys: undefined,
      usedMs: this.#deps.clock.monotonicMs(),
    };
    this.#trees.set(from, peerTree);
    this.#enqueue((next) => {
      buildHashTree(this.#scanDeps(from, peerTree), peerTree.tree, (complete) => {
        peerTree.state = complete ? 'done' : 'failed';
        next();
      });
    });
    const recovering = this.#deps.isRecovering() ? 1 : 0;
    return encodeRepairResponse('ok', encodeWords([Uint32Array.of(peerTree.id, recovering)]));
  }

  #scanDeps(from: string, peerTree: PeerTree): TreeScanDeps {
    const shouldContinue = (): boolean => !this.#stopped && this.#trees.get(from) === peerTree;
    return { ...this.#deps, isShared: peerTree.isShared, shouldContinue };
  }

  /** Runs `work` after all previously queued scans. */
  #enqueue(work: (next: () => void) => void): void {
    if (this.#scans.push(work) === 1) this.#runScans();
  }

  #runScans(): void {
    this.#scans[0]?.(() => {
      this.#scans.shift();
      this.#runScans();
    });
  }

  #digests(
    { tree }: PeerTree,
    { depth, parents }: RepairRequest & { kind: 'digests' },
  ): Uint8Array {
    const count = PARENT_COUNT[depth];
    if (parents.length * FANOUT[depth] > SLOTS || parents.some((parent) => parent >= count)) {
      return encodeRepairResponse('rejected');
    }
    const words = parents.map((parent) => tree.children(depth, parent));
    return encodeRepairResponse('ok', encodeWords(words));
  }

  /** Starts listing the keys in `leaves`, or reports the status of that scan. */
  #list(from: string, peerTree: PeerTree, leaves: readonly number[]): Uint8Array {
    if (peerTree.keys === 'listing') return encodeRepairResponse('pending');
    if (peerTree.keys !== undefined) {
      return encodeRepairResponse(peerTree.keys.length > LIST_KEYS_MAX ? 'tooMany' : 'ok');
    }
    peerTree.keys = 'listing';
    const valid = new Set(leaves.filter((leaf) => leaf < LEAVES));
    this.#enqueue((next) => {
      listLeafKeys(this.#scanDeps(from, peerTree), peerTree.tree, valid, (keys) => {
        peerTree.keys = keys;
        if (keys === undefined) peerTree.state = 'failed';
        next();
      });
    });
    return encodeRepairResponse('pending');
  }

  #page({ keys }: PeerTree, from: number): Uint8Array {
    if (keys === undefined || keys === 'listing') return encodeRepairResponse('rejected');
    const writer = new FieldWriter();
    for (let at = from; at < keys.length && writer.length < PAGE_BYTES; at++) {
      const { key, version, fingerprint } = keys[at] as ScanEntry;
      writer.sized(() => writer.raw(key));
      writer.u64(version);
      writer.u32(fingerprint);
    }
    return encodeRepairResponse('ok', writer.view());
  }
}
