/**
 * `GET /v1/keys`: lists the keys of the whole cluster. The owners are scanned one after another,
 * and each lists only the keys of which it is the first owner that is not skipped. An owner that is
 * down or may lack keys is skipped. If one has to be skipped later, or the topology changes, keys
 * move to owners that have been scanned already, so the scan starts again and repeats keys.
 */

import { nameOf } from '../../base/databases.js';
import { jsonKeyOf } from '../../pipeline/sampledKey.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { viewOf } from '../../protocol/bytes.js';
import type { KeyPage } from '../../protocol/diagnostics.js';
import { StatusError } from '../../protocol/errors.js';
import { decodeRawScanPage } from '../../protocol/scanPage.js';
import { STATUS } from '../../protocol/status.js';
import { KeyScope } from '../../security/roles.js';
import type { ClusterView } from '../../topology/view.js';
import { decodeCursor, encodeCursor, type KeyCursor } from './clusterScanCursor.js';
import { keysOfTypes, scanLocally } from './localScan.js';
import { type KeyListRequest, STANDALONE } from './messages.js';

/** SCAN requests for one page of one node. The core bounds the work of each. */
const MAX_SCANS = 32;
/** Pages of nodes for one page of the cluster. */
const MAX_NODE_PAGES = 4;
/** The keys of a node's page. The longest key fits, and in base64 they fit an RPC response. */
const MAX_PAGE_BYTES = 96 * 1024;

export interface NodePageRequest extends KeyCursor {
  readonly database: number;
  readonly prefix: string;
  readonly limit: number;
  /** Selects the keys whose kind has one of these `TYPE_…` values; 0 is a string. */
  readonly types?: readonly number[] | undefined;
  /** The page has `count` in place of keys, and `limit` only sets the size of each step. */
  readonly isCount?: boolean;
}

export type NodePage =
  /** `keys` are names in base64, and `position` is 0 after the node's last page. */
  | {
      readonly keys: readonly string[];
      readonly count?: number;
      readonly run: string;
      readonly position: string;
    }
  | { readonly refusal: 'incomplete' | 'topology' | 'cursor' };

export interface ClusterScanDeps {
  readonly view: ClusterView;
  readonly send: SendRequest;
  readonly runId: string;
  /** Why this node's keys may be incomplete, if they may be. */
  readonly incompleteReason: () => string | undefined;
  /** Resolves to the member's `nodePage`, or to undefined if it does not respond. */
  readonly call: (id: string, request: NodePageRequest) => Promise<NodePage | undefined>;
}

const badCursor = (): StatusError =>
  new StatusError(STATUS.BAD_REQUEST, 'cursor must be one from an earlier page');

/** The error of a scan that would miss keys. */
export function incompleteScan(reason: string): StatusError {
  return new StatusError(STATUS.UNAVAILABLE, `the list of keys cannot be complete: ${reason}`);
}

export class ClusterScan {
  readonly #deps: ClusterScanDeps;

  constructor(deps: ClusterScanDeps) {
    this.#deps = deps;
  }

  get #self(): string {
    return this.#deps.view.self || STANDALONE;
  }

  get #version(): number {
    return this.#deps.view.topology?.version ?? 0;
  }

  /** Rejects with `StatusError` for a bad cursor, or if keys would be missing. */
  async page(request: KeyListRequest): Promise<KeyPage> {
    const { database, prefix, limit } = request;
    const given = request.cursor === undefined ? undefined : decodeCursor(request.cursor);
    if (given === undefined && request.cursor !== undefined) throw badCursor();
    let cursor: KeyCursor | undefined = given?.version === this.#version ? given : this.#start([]);
    const keys: Buffer[] = [];
    for (let n = 0; n < MAX_NODE_PAGES && cursor !== undefined && keys.length < limit; n++) {
      this.#check(cursor);
      const page = await this.fetch({ ...cursor, database, prefix, limit: limit - keys.length });
      if (page === undefined || 'refusal' in page) {
        if (page?.refusal === 'cursor') throw badCursor();
        if (page?.refusal === 'topology')
          throw incompleteScan('the topology is changing; try again');
        cursor = this.#start([...cursor.skipped, cursor.node]);
        keys.length = 0;
        continue;
      }
      keys.push(...page.keys.map((key) => Buffer.from(key, 'base64')));
      const { run, position } = page;
      cursor = position === '0' ? this.#nextNode(cursor) : { ...cursor, run, position };
    }
    const scope = new KeyScope(request.readable);
    return {
      keys: keys
        .filter((key) => scope.includesName(database, viewOf(key), 0, key.length))
        .map(jsonKeyOf),
      cursor: cursor === undefined ? null : encodeCursor(cursor),
    };
  }

  /** The members that hold keys and are not skipped, in the order in which they are scanned. */
  owners(skipped: readonly string[]): string[] {
    const { topology } = this.#deps.view;
    const members = (topology?.previous ?? topology?.target)?.members;
    const ids = members?.filter(({ weight }) => weight > 0).map(({ id }) => id) ?? [this.#self];
    return ids.filter((id) => !skipped.includes(id)).sort();
  }

  #start(failed: readonly string[]): KeyCursor {
    const skipped = [...new Set([...failed, ...this.#deps.view.down])];
    const node = this.owners(skipped)[0] ?? '';
    return { version: this.#version, skipped, node, run: '', position: '0' };
  }

  #nextNode(cursor: KeyCursor): KeyCursor | undefined {
    const node = this.owners(cursor.skipped).find((id) => id > cursor.node);
    return node === undefined ? undefined : { ...cursor, node, run: '', position: '0' };
  }

  /** Why a scan without these members would miss keys, if it would. */
  gapOf(skipped: readonly string[]): string | undefined {
    const { view, incompleteReason } = this.#deps;
    if (view.topology === undefined && this.owners(skipped).length === 0)
      return incompleteReason() ?? 'this node was not ready; start again';
    for (const holders of skipped.length === 0 ? [] : view.holders()) {
      const ids = holders.map(({ id }) => id);
      if (ids.every((id) => skipped.includes(id)))
        return `all owners of some keys are down or recovering (${ids.join(', ')})`;
    }
    return undefined;
  }

  #check({ skipped, node }: KeyCursor): void {
    const gap = this.gapOf(skipped);
    if (gap !== undefined) throw incompleteScan(gap);
    // This also keeps a forged cursor from naming an address for the RPC.
    if (!this.owners(skipped).includes(node)) throw badCursor();
  }

  /** The page of the member that the request names; undefined if it does not respond. */
  async fetch(request: NodePageRequest): Promise<NodePage | undefined> {
    const { view, call } = this.#deps;
    if (request.node === this.#self) return this.nodePage(request);
    return view.isAlive(request.node) ? call(request.node, request) : undefined;
  }

  /** The next keys that this node is responsible for. After a restart, it lists them all again. */
  async nodePage(request: NodePageRequest): Promise<NodePage> {
    const { send, runId, incompleteReason } = this.#deps;
    if (incompleteReason() !== undefined) return { refusal: 'incomplete' };
    const { database, skipped, types, isCount } = request;
    const keys: string[] = [];
    let cursor = request.run === runId ? BigInt(request.position) : 0n;
    let [limit, bytes, count] = [request.limit, 0, 0];
    for (let n = 0; n < MAX_SCANS && limit > 0; n++) {
      const page = await scanLocally(send, { database, key: request.prefix, cursor, limit });
      if (page === undefined) return { refusal: 'cursor' };
      if (request.version !== this.#version) return { refusal: 'topology' };
      if (bytes + page.body.length > MAX_PAGE_BYTES) {
        if (bytes > 0) break;
        limit = Math.ceil(limit / 2);
        continue;
      }
      const own = decodeRawScanPage(page.body).filter((key) => this.#isResponsible(key, skipped));
      const selected = types === undefined ? own : await keysOfTypes(send, own, types);
      if (selected === undefined) return { refusal: 'incomplete' };
      count += selected.length;
      for (const key of isCount ? [] : selected) {
        keys.push(Buffer.from(nameOf(key)).toString('base64'));
        bytes += key.length;
      }
      cursor = page.cursor;
      if (cursor === 0n) break;
      limit = Math.min(limit, request.limit - keys.length);
    }
    return { keys, ...(isCount && { count }), run: runId, position: String(cursor) };
  }

  #isResponsible(key: Uint8Array, skipped: readonly string[]): boolean {
    const [holders] = this.#deps.view.groupsOf(key);
    return !holders || holders.find(({ id }) => !skipped.includes(id))?.id === this.#self;
  }
}
