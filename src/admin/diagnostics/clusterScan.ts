/**
 * `GET /v1/keys` and `/v1/prefixes`: list and count the keys of the whole cluster. The owners are
 * scanned one after another, and each lists only the keys of which it is the first owner that is
 * not skipped. An owner that is down or may lack keys is skipped. If one has to be skipped later,
 * or the topology changes, keys move to owners that have been scanned already, so the scan starts
 * again and repeats keys. The scan also starts again if the owner that is being scanned restarts.
 */

import { createHash } from 'node:crypto';
import { ignore } from '../../base/ignore.js';
import { jsonKeyOf } from '../../pipeline/monitoring/sampledKey.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import type { DescribedKey, KeyPage, PrefixPage } from '../../protocol/http/diagnostics.js';
import { keyTypeOf } from '../../protocol/keyTypes.js';
import { STATUS } from '../../protocol/status.js';
import { VALUE_ENCODINGS } from '../../protocol/typedValue.js';
import { ENCODING_GZIP } from '../../protocol/wire.js';
import type { PeerRpc } from '../peerMethods.js';
import type { ScanPlan, ScanSource } from '../redis/messages.js';
import { decodeCursor, encodeCursor, type KeyCursor } from './clusterScanCursor.js';
import type { KeyListRequest, PrefixRequest } from './messages.js';
import {
  type NodeKeys,
  type NodePage,
  type NodePageRequest,
  type NodeScanDeps,
  scanNode,
} from './nodeScan.js';
import { estimateTotals, sumTotals } from './prefixTotals.js';

/** One page of the cluster is made from at most this many pages of nodes. */
const MAX_NODE_PAGES = 4;

export interface ClusterScanDeps extends NodeScanDeps {
  /** Undefined while the node is standalone. */
  readonly rpc: () => Pick<PeerRpc, 'call' | 'callAll'> | undefined;
}

export type UserPageRequest = NodePageRequest & Pick<KeyListRequest, 'user'>;

type ScanState = Omit<KeyPage, 'keys'>;

const badCursor = (): StatusError => badRequest('cursor must be one from an earlier page');

/** The error of a scan that would miss keys. */
export function incompleteScan(reason: string): StatusError {
  return new StatusError(STATUS.UNAVAILABLE, `the list of keys cannot be complete: ${reason}`);
}

/** Undefined if the node has to be skipped. Throws the error for any other refusal. */
function keysOf(page: NodePage | undefined): NodeKeys | undefined {
  if (page === undefined || !('refusal' in page)) return page;
  if (page.refusal === 'cursor') throw badCursor();
  if (page.refusal === 'topology') throw incompleteScan('the topology is changing; try again');
  if (page.refusal === 'work')
    throw new StatusError(STATUS.TOO_LARGE, 'the pattern exceeds the budget of work; simplify it');
  return undefined;
}

const nameOf = (base64: string) => jsonKeyOf(Buffer.from(base64, 'base64'));

function describedKeysOf({ keys, details = [] }: NodeKeys): DescribedKey[] {
  return details.map(([kind, bytes, memoryBytes, ttlMs, isOnDisk], at) => {
    const encoding = VALUE_ENCODINGS[kind & ~ENCODING_GZIP];
    return {
      ...nameOf(keys[at] as string),
      type: keyTypeOf(kind),
      ...(encoding && { encoding }),
      bytes,
      memory_bytes: memoryBytes,
      ttl_ms: ttlMs,
      ...(isOnDisk && { on_disk: true }),
    };
  });
}

export class ClusterScan {
  readonly #deps: ClusterScanDeps;
  /** By member and user, the end of the last page that is running or waiting. */
  readonly #queues = new Map<string, Promise<void>>();

  constructor(deps: ClusterScanDeps) {
    this.#deps = deps;
  }

  get #version(): number {
    return this.#deps.view.topology?.version ?? 0;
  }

  /** Rejects with `StatusError` for a bad cursor, or if keys would be missing. */
  async page(request: KeyListRequest): Promise<KeyPage> {
    const [pages, state] = await this.#advance(request);
    const keys = request.hasDetails
      ? pages.flatMap(describedKeysOf)
      : pages.flatMap((page) => page.keys.map(nameOf));
    return { keys, ...state };
  }

  /** Rejects like `page`. */
  async prefixes(request: PrefixRequest): Promise<PrefixPage> {
    const [pages, state] = await (request.isSample
      ? this.#sample(request)
      : this.#advance(request));
    return {
      ...(request.isSample ? estimateTotals(pages) : sumTotals(pages)),
      examples: pages.flatMap(describedKeysOf).slice(0, request.limit),
      counted: pages.reduce((sum, { count }) => sum + count, 0),
      ...state,
    };
  }

  /** Continues a scan by some pages of nodes. */
  async #advance(request: KeyListRequest | PrefixRequest): Promise<[NodeKeys[], ScanState]> {
    const { cursor: text, ...selection } = request;
    const given = text === undefined ? undefined : decodeCursor(text);
    if (given === undefined && text !== undefined) throw badCursor();
    let cursor: KeyCursor | undefined = given?.version === this.#version ? given : this.#start([]);
    let isRestarted = cursor !== given;
    let pages: NodeKeys[] = [];
    let limit = request.limit;
    let progress = 0;
    for (let n = 0; n < MAX_NODE_PAGES && cursor !== undefined && limit > 0; n++) {
      this.#check(cursor);
      const page = keysOf(await this.fetch({ ...selection, ...cursor, limit }));
      if (page === undefined || (cursor.run !== '' && page.run !== cursor.run)) {
        cursor = this.#start(
          page === undefined ? [...cursor.skipped, cursor.node] : cursor.skipped,
        );
        [pages, limit, progress, isRestarted] = [[], request.limit, 0, true];
        continue;
      }
      pages.push(page);
      if (!('separator' in request)) limit -= page.keys.length;
      const owners = this.#owners(cursor.skipped);
      progress = (owners.indexOf(cursor.node) + page.progress) / owners.length;
      const { run, position } = page;
      cursor = position === '0' ? this.#nextNode(cursor) : { ...cursor, run, position };
    }
    const state = { cursor: cursor === undefined ? null : encodeCursor(cursor), progress };
    return [pages, isRestarted && given !== undefined ? { ...state, restarted: true } : state];
  }

  /**
   * The first page of every owner. The order of a node's keys is that of their hashes, so each page
   * is a fair sample of its node. One node is no fair sample of a cluster with ranges or hash tags.
   */
  async #sample(request: PrefixRequest, failed: string[] = []): Promise<[NodeKeys[], ScanState]> {
    const start = this.#start(failed);
    this.#check(start);
    const owners = this.#owners(start.skipped);
    const results = await Promise.all(
      owners.map(async (node) => keysOf(await this.fetch({ ...request, ...start, node }))),
    );
    const missing = owners.filter((_, at) => results[at] === undefined);
    if (missing.length > 0) return this.#sample(request, [...failed, ...missing]);
    const pages = results.filter((page) => page !== undefined);
    const progress = pages.reduce((sum, page) => sum + page.progress, 0) / pages.length;
    return [pages, { cursor: null, progress }];
  }

  /** The members that hold keys and are not skipped, in the order in which they are scanned. */
  #owners(skipped: readonly string[]): string[] {
    const { topology, name } = this.#deps.view;
    const members = (topology?.previous ?? topology?.target)?.members;
    const ids = members?.filter(({ weight }) => weight > 0).map(({ id }) => id) ?? [name];
    return ids.filter((id) => !skipped.includes(id)).sort();
  }

  #start(failed: readonly string[]): KeyCursor {
    const skipped = [...new Set([...failed, ...this.#deps.view.down])];
    const node = this.#owners(skipped)[0] ?? '';
    return { version: this.#version, skipped, node, run: '', position: '0' };
  }

  #nextNode(cursor: KeyCursor): KeyCursor | undefined {
    const node = this.#owners(cursor.skipped).find((id) => id > cursor.node);
    return node === undefined ? undefined : { ...cursor, node, run: '', position: '0' };
  }

  /** Why a scan without these members would miss keys, if it would. */
  #gapOf(skipped: readonly string[]): string | undefined {
    const { view, incompleteReason } = this.#deps;
    if (view.topology === undefined && this.#owners(skipped).length === 0)
      return incompleteReason() ?? 'this node was not ready; start again';
    for (const holders of skipped.length === 0 ? [] : view.distinctHolders()) {
      const ids = holders.map(({ id }) => id);
      if (ids.every((id) => skipped.includes(id)))
        return `all owners of some keys are down or recovering (${ids.join(', ')})`;
    }
    return undefined;
  }

  #check({ skipped, node }: KeyCursor): void {
    const gap = this.#gapOf(skipped);
    if (gap !== undefined) throw incompleteScan(gap);
    // This also keeps a forged cursor from naming an address for the RPC.
    if (!this.#owners(skipped).includes(node)) throw badCursor();
  }

  /**
   * The page of the member that the request names; undefined if it does not respond. A user gets
   * one page of a member at a time, or many connections would keep its main thread from others.
   */
  fetch({ user, ...request }: UserPageRequest): Promise<NodePage | undefined> {
    const queue = `${request.node} ${user}`;
    const page = Promise.resolve(this.#queues.get(queue)).then(() => this.#fetchNow(request));
    const end: Promise<void> = page.then(ignore, ignore).then(() => {
      if (this.#queues.get(queue) === end) this.#queues.delete(queue);
    });
    this.#queues.set(queue, end);
    return page;
  }

  async #fetchNow(request: NodePageRequest): Promise<NodePage | undefined> {
    const { view, rpc } = this.#deps;
    if (request.node === view.name) return this.nodePage(request);
    return view.isAlive(request.node) ? rpc()?.call(request.node, 'keyPage', request) : undefined;
  }

  /** This node's part of a scan. */
  nodePage(request: NodePageRequest): Promise<NodePage> {
    return scanNode(this.#deps, request);
  }

  /** Asks all owners for their state, to plan a scan of the Redis port (`numericScan.ts`). */
  async plan(): Promise<ScanPlan> {
    const version = this.#version;
    const owners = this.#owners([]);
    const described = await Promise.all(owners.map((id) => this.#describe(id)));
    const sources = described.filter((source) => source !== undefined);
    const skipped = owners.filter((_, at) => described[at] === undefined);
    const identity = sources.map(({ id, run }) => `${id} ${run}`).join();
    const digest = createHash('sha256').update(identity).digest().readUInt32LE();
    return { version, sources, skipped, digest, gap: this.#gapOf(skipped) };
  }

  /** Resolves to undefined if the member does not respond, or may lack keys. */
  async #describe(id: string): Promise<ScanSource | undefined> {
    const { view, rpc } = this.#deps;
    if (!view.isAlive(id)) return undefined;
    return id === view.name ? this.source() : rpc()?.call(id, 'scanSource', null);
  }

  /** Describes this node for a plan. Returns undefined if the node may lack keys. */
  source(): ScanSource | undefined {
    const { view, runId, lane, incompleteReason } = this.#deps;
    if (incompleteReason() !== undefined) return undefined;
    return { id: view.name, run: runId, arenas: lane.arenaLanes.length };
  }
}
