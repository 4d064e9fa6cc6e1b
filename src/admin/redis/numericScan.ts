/**
 * `ClusterScan` for Redis clients, whose cursors are integers below 2^53. A cursor holds a
 * position, and in place of the rest of a `KeyCursor` a checksum of it, so any node can continue
 * the scan:
 *
 *   52                          32 31                       0
 *   +-----------------------------+--------------------------+
 *   | checksum * arenas + arena   | position                 |
 *   +-----------------------------+--------------------------+
 *
 * `arena` counts through the arenas of all scanned members. The checksum covers the topology
 * version and the members with complete data, with their run ids. If it differs, the scan starts
 * again.
 *
 * Each server thread has its own instance. It reads the pages of its node from its lane, and asks
 * the main thread for the others.
 */

import type { Clock } from '../../base/clock.js';
import { prefixLength, storedKey } from '../../base/databases.js';
import { ARENA_CURSORS, fromStoreCursor, toStoreCursor } from '../../base/numericCursor.js';
import { incompleteReason, type ReplicaStates } from '../../cluster/replication/completeness.js';
import { badRequest } from '../../protocol/badRequest.js';
import { StatusError } from '../../protocol/errors.js';
import { STATUS } from '../../protocol/status.js';
import type { Lane, StoreLane } from '../../store/lane.js';
import type { ClusterView } from '../../topology/view.js';
import { incompleteScan, type UserPageRequest } from '../diagnostics/clusterScan.js';
import { countKeys, KeyShare } from '../diagnostics/keyShare.js';
import { countShare } from '../diagnostics/nodeScan.js';
import type { AdminHandler } from '../operations.js';
import type { ScanPlan, ScanSource } from './messages.js';

type Selection = 'limit' | 'database' | 'prefix' | 'types' | 'readable' | 'isCount' | 'user';

export interface ScanRequest extends Pick<UserPageRequest, Selection> {
  /** 0, or a cursor of an earlier page from any node. */
  readonly cursor: number;
  /** The members whose share of the keys is scanned; by default all. */
  readonly members: readonly string[] | undefined;
}

export interface ScanPage {
  readonly bytes: Buffer;
  /** The start and the end of each name in `bytes`. They may include keys beyond `readable`. */
  readonly bounds: readonly number[];
  /** With `isCount`, the keys that were counted instead of listed. */
  readonly unlisted: number;
  /** Below 2^53; 0 after the last page. */
  readonly cursor: number;
  /** The given cursor was out of date, so this is the first page again. */
  readonly isRestarted: boolean;
}

export interface NumericScanDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly lane: StoreLane;
  /** Absent on a standalone node. */
  readonly progress: ReplicaStates | undefined;
  readonly handleAdmin: AdminHandler;
  /** Fails the thread if `work` throws, as it does after a trap of the core. */
  guard(work: () => void): void;
}

/** Where a cursor points. */
interface Place {
  readonly source: ScanSource;
  /** The cursors of the source's first page, and beyond the last page of all sources. */
  readonly start: number;
  readonly end: number;
  /** Arena and position in the source. */
  readonly offset: number;
  readonly isRestarted: boolean;
}

/** For this long, nodes may disagree on whether a member has recovered. */
const PLAN_LIFETIME_MS = 1000;
const MAX_ATTEMPTS = 3;
const ALL_TYPES = 0xffff;
const NO_BYTES = Buffer.alloc(0);

export const EMPTY_PAGE: ScanPage = {
  bytes: NO_BYTES,
  bounds: [],
  unlisted: 0,
  cursor: 0,
  isRestarted: false,
};

const cursorsOf = ({ arenas }: ScanSource): number => arenas * ARENA_CURSORS;

/** Undefined if there is nothing to scan. */
function placeOf(plan: ScanPlan, { members, cursor }: ScanRequest): Place | undefined {
  const sources = members ? plan.sources.filter(({ id }) => members.includes(id)) : plan.sources;
  const span = sources.reduce((sum, source) => sum + cursorsOf(source), 0);
  // The version is added, so that consecutive topologies never have the same checksum.
  let start = span * (1 + ((plan.digest + plan.version) % (Math.floor(2 ** 53 / span) - 1)));
  const end = start + span;
  const isCurrent = cursor >= start && cursor < end;
  for (const source of sources) {
    const offset = isCurrent ? cursor - start : 0;
    if (offset < cursorsOf(source))
      return { source, start, end, offset, isRestarted: !isCurrent && cursor !== 0 };
    start += cursorsOf(source);
  }
  return undefined;
}

/** `offset` is that of the source's next page, or 0 after its last one. */
function pageAt(place: Place, offset: number, bytes: Buffer, bounds: number[], unlisted = 0) {
  const next = place.start + (offset || cursorsOf(place.source));
  const cursor = next === place.end ? 0 : next;
  return { bytes, bounds, unlisted, cursor, isRestarted: place.isRestarted };
}

export class NumericScan {
  readonly #deps: NumericScanDeps;
  #plan: ScanPlan | undefined;
  #planExpiryMs = 0;
  #planning: Promise<ScanPlan> | undefined;

  constructor(deps: NumericScanDeps) {
    this.#deps = deps;
  }

  /** For a node without peers, which needs no plan: the keys of a database, if they are counted. */
  countAlone(database: number): number | undefined {
    const { view, lane, progress } = this.#deps;
    if (incompleteReason(progress, view) !== undefined) return undefined;
    return countKeys(lane, database);
  }

  /** The page, if this thread can read it now. It has no effects. */
  localPage(request: ScanRequest): ScanPage | undefined {
    const { view, clock, lane, progress } = this.#deps;
    const plan = this.#currentPlan();
    if (plan?.version !== (view.topology?.version ?? 0) || plan.gap !== undefined) return undefined;
    const place = placeOf(plan, request);
    if (place?.source.id !== view.name) return undefined;
    if (incompleteReason(progress, view) !== undefined) return undefined;
    const { database, prefix, types, limit, isCount } = request;
    const count = isCount
      ? countShare(this.#deps, { ...request, ...plan }, !place.offset)
      : undefined;
    if (count !== undefined) return pageAt(place, 0, NO_BYTES, [], count);
    const arena = Math.floor(place.offset / ARENA_CURSORS);
    const key = storedKey(database, prefix === '' ? NO_BYTES : Buffer.from(prefix));
    const typeMask = types?.reduce((mask, type) => mask | (1 << (type >> 4)), 0) ?? ALL_TYPES;
    const position = place.offset % ARENA_CURSORS;
    let step: ReturnType<Lane['listKeys']>;
    this.#deps.guard(() => {
      step = lane.arenaLanes[arena]?.listKeys(
        'direct',
        key,
        typeMask,
        position,
        limit,
        clock.nowMs(),
      );
    });
    if (step === undefined) return undefined;
    const { body } = step;
    const share = KeyShare.of(view, plan.skipped);
    const bounds: number[] = [];
    for (let at = 2, end = 0; at < body.length; at = end + 2) {
      end = at + body.readUInt16LE(at - 2);
      if (share.includes(body, at, end)) bounds.push(at + prefixLength(body, at, end), end);
    }
    return pageAt(place, arena * ARENA_CURSORS + (step.cursor || ARENA_CURSORS), body, bounds);
  }

  /** The page of any member. Throws `StatusError` for a bad cursor, or if keys would be missing. */
  async page(request: ScanRequest): Promise<ScanPage> {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const plan = this.#currentPlan() ?? (await this.#nextPlan());
      const result = plan.gap === undefined ? await this.#pageUnder(plan, request) : undefined;
      if (result !== undefined) return result;
      this.#plan = undefined;
      if (plan.gap !== undefined && attempt > 0) throw incompleteScan(plan.gap);
    }
    throw new StatusError(STATUS.BUSY, 'the cluster is changing');
  }

  /** Undefined if the plan is out of date. */
  async #pageUnder(plan: ScanPlan, request: ScanRequest): Promise<ScanPage | undefined> {
    const { members: _, cursor, ...filter } = request;
    const { version, skipped } = plan;
    const place = placeOf(plan, request);
    if (place === undefined) return { ...EMPTY_PAGE, isRestarted: cursor !== 0 };
    const { id: node, run } = place.source;
    const at = { version, skipped, node, run, position: String(toStoreCursor(place.offset)) };
    const page = await this.#deps.handleAdmin('respKeyPage', { ...filter, ...at });
    if (page === undefined) return undefined;
    if ('refusal' in page && page.refusal === 'cursor') throw badRequest('invalid cursor');
    if ('refusal' in page || page.run !== run) return undefined;
    const names = page.keys.map((key) => Buffer.from(key, 'base64'));
    const bounds: number[] = [];
    for (const { length } of names) bounds.push(bounds.at(-1) ?? 0, (bounds.at(-1) ?? 0) + length);
    const offset = fromStoreCursor(BigInt(page.position));
    return pageAt(place, offset, Buffer.concat(names), bounds, page.count - names.length);
  }

  #currentPlan(): ScanPlan | undefined {
    return this.#deps.clock.monotonicMs() < this.#planExpiryMs ? this.#plan : undefined;
  }

  async #nextPlan(): Promise<ScanPlan> {
    this.#planning ??= this.#deps.handleAdmin('respScanPlan', null).finally(() => {
      this.#planning = undefined;
    });
    this.#plan = await this.#planning;
    this.#planExpiryMs = this.#deps.clock.monotonicMs() + PLAN_LIFETIME_MS;
    return this.#plan;
  }
}
