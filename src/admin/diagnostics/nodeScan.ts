/**
 * One node's page of a scan of the cluster. The node filters its keys itself, so that a search for
 * a rare pattern sends little. The core reads only the headers of the items: the scan is no access
 * for eviction, counts no hits, and loads nothing from disk.
 */
import { asBuffer } from '../../base/asBuffer.js';
import type { Clock } from '../../base/clock.js';
import { prefixLength } from '../../base/databases.js';
import { ARENA_CURSORS, fromStoreCursor } from '../../base/numericCursor.js';
import { DEFAULT_WORK_LIMITS, OverBudgetError, WorkBudget } from '../../base/workBudget.js';
import type { SendRequest } from '../../pipeline/scan.js';
import { viewOf } from '../../protocol/bytes.js';
import { matchesGlob } from '../../protocol/resp/glob.js';
import { FLAG_PEEK, FLAG_WITH_EXPIRY, FLAG_WITH_META, TYPE_MASK } from '../../protocol/wire.js';
import { KeyScope } from '../../security/roles.js';
import type { StoreLane } from '../../store/lane.js';
import type { ClusterView } from '../../topology/view.js';
import type { KeyCursor } from './clusterScanCursor.js';
import { commonPrefixOf } from './keyListRequest.js';
import { KeyShare } from './keyShare.js';
import { scanLocally } from './localScan.js';
import type { KeyListRequest } from './messages.js';
import { PrefixCounter, type PrefixTotals } from './prefixTotals.js';

/** SCAN requests for one page. The core bounds the work of each. */
const MAX_STEPS = 32;
/** On a busy node, a search ends its page early, so that the caller's RPC does not time out. */
const MAX_SEARCH_MS = 500;
const MIN_STEPS = 4;
/** The keys of a step, unless most of them will be listed. */
const SEARCH_STEP_KEYS = 2000;
/** The keys of a page. The longest key fits, and in base64 they fit an RPC response. */
const MAX_PAGE_BYTES = 96 * 1024;
/** The main thread matches the pattern, and must not be held up for long. */
const MAX_PAGE_WORK = 50_000;
/** Enough to match a long key, so that a step fits a low budget. */
const WORK_PER_KEY = 10;

const FLAGS = FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY;
/** The description that follows each key: see `assembly/commands/scan.ts`. */
const LENGTH_AT = 8;
const MEMORY_AT = 12;
const KIND_AT = 16;
const IS_STUB_AT = 17;
const DESCRIPTION_BYTES = 18;
/** An upper bound of the size of `KeyDetails` in JSON. */
const DETAILS_BYTES = 48;

export interface NodePageRequest extends KeyCursor, Omit<KeyListRequest, 'cursor' | 'user'> {
  /** The page has no keys, and `limit` only sizes each step. Its only filter is `readable`. */
  readonly isCount?: boolean;
  /** The page has `totals`, and its keys are up to `limit` examples of the leaves. */
  readonly separator?: string;
}

type KeyDetails = readonly [
  kind: number,
  bytes: number,
  memoryBytes: number,
  ttlMs: number | null,
  isOnDisk: boolean,
];

export interface NodeKeys {
  /** Names in base64. */
  readonly keys: readonly string[];
  /** One for each key. */
  readonly details?: readonly KeyDetails[] | undefined;
  readonly totals?: PrefixTotals | undefined;
  /** The selected keys, whether they are listed or not. */
  readonly count: number;
  readonly run: string;
  /** 0 after the node's last page. */
  readonly position: string;
  /** The part of the node's keys that lies before `position`; 1 after its last page. */
  readonly progress: number;
}

export type NodePage =
  | NodeKeys
  | { readonly refusal: 'incomplete' | 'topology' | 'cursor' | 'work' };

export interface NodeScanDeps {
  readonly view: ClusterView;
  readonly clock: Clock;
  readonly send: SendRequest;
  readonly runId: string;
  readonly lane: StoreLane;
  /** The node's budget for one request. */
  readonly maxWork: () => number;
  /** Why this node's keys may be incomplete, if they may be. */
  readonly incompleteReason: () => string | undefined;
}

/** A key in the body of a step. Its description starts at `end`. */
interface Entry {
  readonly nameAt: number;
  readonly end: number;
}

/** Returns a function that selects the keys of a step, and charges the running budget. */
function selectorOf(view: ClusterView, request: NodePageRequest): (body: Buffer) => Entry[] {
  const { database, types, skipped, match } = request;
  const scope = request.readable && new KeyScope(request.readable);
  const excluded = request.exclude === undefined ? undefined : new KeyScope([request.exclude]);
  const pattern = match === undefined ? undefined : Buffer.from(match);
  return (body) => {
    const entries: Entry[] = [];
    const share = KeyShare.of(view, skipped);
    const data = viewOf(body);
    // A part of a plain array is much cheaper to create than one of a `Buffer`.
    const bytes = new Uint8Array(body.buffer, body.byteOffset, body.length);
    for (let keyAt = 2, end = 0; keyAt < body.length; keyAt = end + DESCRIPTION_BYTES + 2) {
      end = keyAt + data.getUint16(keyAt - 2, true);
      const nameAt = keyAt + prefixLength(body, keyAt, end);
      // This comes first, or the cursor and the cost would reveal which hidden keys match.
      if (scope?.includesName(database, data, nameAt, end) === false) continue;
      if (excluded?.includesName(database, data, nameAt, end)) continue;
      if (types?.includes(data.getUint8(end + KIND_AT) & TYPE_MASK) === false) continue;
      if (pattern !== undefined && !matchesGlob(pattern, bytes.subarray(nameAt, end))) continue;
      if (share.includes(bytes, keyAt, end)) entries.push({ nameAt, end });
    }
    return entries;
  };
}

/** Collects the selected keys of the steps of one page. */
class PageBuilder {
  readonly #request: NodePageRequest;
  readonly #nowMs: number;
  readonly #counter: PrefixCounter | undefined;
  readonly #keys: string[] = [];
  readonly #details: KeyDetails[] = [];
  #bytes = 0;
  #count = 0;

  constructor(request: NodePageRequest, nowMs: number) {
    const { prefix, separator } = request;
    this.#request = request;
    this.#nowMs = nowMs;
    this.#counter = separator === undefined ? undefined : new PrefixCounter(prefix, separator);
  }

  /** The number of keys that can still be added. */
  get room(): number {
    const isCounting = this.#request.isCount || this.#counter !== undefined;
    return isCounting ? Number.POSITIVE_INFINITY : this.#request.limit - this.#keys.length;
  }

  hasBytesFor(entries: readonly Entry[]): boolean {
    if (this.room === Number.POSITIVE_INFINITY) return true;
    return entries.reduce((sum, it) => sum + this.#bytesOf(it), this.#bytes) <= MAX_PAGE_BYTES;
  }

  #bytesOf({ nameAt, end }: Entry): number {
    return end - nameAt + (this.#request.hasDetails ? DETAILS_BYTES : 2);
  }

  add(body: Buffer, entries: readonly Entry[]): void {
    this.#count += entries.length;
    if (this.#request.isCount) return;
    for (const entry of entries) {
      if (this.#counter === undefined) this.#list(body, entry);
      else this.#countPrefix(this.#counter, body, entry);
    }
  }

  #countPrefix(counter: PrefixCounter, body: Buffer, entry: Entry): void {
    const { nameAt, end } = entry;
    const isLeaf = counter.add(body, nameAt, end, body.readUInt32LE(end + MEMORY_AT));
    if (!isLeaf || this.#keys.length >= this.#request.limit) return;
    // The prefixes need the other half of the response.
    if (this.#bytes + this.#bytesOf(entry) <= MAX_PAGE_BYTES / 2) this.#list(body, entry);
  }

  #list(body: Buffer, entry: Entry): void {
    const { nameAt, end } = entry;
    this.#keys.push(body.toString('base64', nameAt, end));
    this.#bytes += this.#bytesOf(entry);
    if (!this.#request.hasDetails) return;
    const expiryMs = Number(body.readBigUInt64LE(end));
    this.#details.push([
      body.readUInt8(end + KIND_AT),
      body.readUInt32LE(end + LENGTH_AT),
      body.readUInt32LE(end + MEMORY_AT),
      expiryMs === 0 ? null : Math.max(0, Math.floor(expiryMs - this.#nowMs)),
      body[end + IS_STUB_AT] === 1,
    ]);
  }

  build(): Pick<NodeKeys, 'keys' | 'details' | 'totals' | 'count'> {
    const totals = this.#counter?.totals();
    return { keys: this.#keys, details: this.#details, totals, count: this.#count };
  }
}

/** Undefined if the task exceeds the budget. */
function within<T>(budget: WorkBudget, task: () => T): T | undefined {
  try {
    return budget.run(task);
  } catch (error) {
    if (error instanceof OverBudgetError) return undefined;
    throw error;
  }
}

/** The result of a count of all keys of a database, if the store's counters have it. */
export function countShare(
  { view, lane }: Pick<NodeScanDeps, 'view' | 'lane'>,
  request: Pick<NodePageRequest, 'isCount' | 'readable' | 'database' | 'version' | 'skipped'>,
  isFirstPage: boolean,
): number | undefined {
  if (!isFirstPage || !request.isCount || request.readable !== undefined) return undefined;
  if (request.version !== (view.topology?.version ?? 0)) return undefined;
  return KeyShare.of(view, request.skipped).count(lane, request.database);
}

/** The next keys that this node is responsible for. After a restart, it lists them all again. */
export async function scanNode(deps: NodeScanDeps, request: NodePageRequest): Promise<NodePage> {
  const { view, send, lane, runId } = deps;
  if (deps.incompleteReason() !== undefined) return { refusal: 'incomplete' };
  const count = countShare(deps, request, request.position === '0');
  if (count !== undefined) return { keys: [], count, run: runId, position: '0', progress: 1 };
  const maxWork = Math.min(MAX_PAGE_WORK, deps.maxWork(), request.maxWork ?? MAX_PAGE_WORK);
  const budget = new WorkBudget({ ...DEFAULT_WORK_LIMITS, maxWork });
  const select = selectorOf(view, request);
  const page = new PageBuilder(request, deps.clock.nowMs());
  const scan = { database: request.database, key: commonPrefixOf(request), flags: FLAGS };
  const isSearch = (request.match ?? request.separator) !== undefined || request.hasDetails;
  const start = request.run === runId ? BigInt(request.position) : 0n;
  const deadlineMs = deps.clock.monotonicMs() + MAX_SEARCH_MS;
  let cursor = start;
  let limit = isSearch
    ? Math.min(SEARCH_STEP_KEYS, Math.ceil(maxWork / WORK_PER_KEY))
    : request.limit;
  for (let steps = 0; steps < MAX_STEPS && page.room > 0; steps++) {
    const step = await scanLocally(send, { ...scan, cursor, limit });
    if (step === undefined) return { refusal: 'cursor' };
    if (request.version !== (view.topology?.version ?? 0)) return { refusal: 'topology' };
    const body = asBuffer(step.body);
    const entries = within(budget, () => select(body));
    if (entries === undefined && cursor === start) return { refusal: 'work' };
    if (entries === undefined) break;
    // Keys with the same position share a step, which can therefore exceed its limit.
    const isTooMany = entries.length > page.room && limit > page.room;
    if (isTooMany || !page.hasBytesFor(entries)) {
      if (page.room < request.limit) break;
      limit = Math.max(1, Math.floor(limit * (isTooMany ? page.room / entries.length : 0.5)));
      continue;
    }
    page.add(body, entries);
    cursor = step.cursor;
    if (cursor === 0n) break;
    if (!isSearch) limit = Math.min(limit, page.room);
    else if (steps >= MIN_STEPS && deps.clock.monotonicMs() >= deadlineMs) break;
  }
  const progress =
    cursor === 0n ? 1 : fromStoreCursor(cursor) / (lane.arenaLanes.length * ARENA_CURSORS);
  return { ...page.build(), run: runId, position: String(cursor), progress };
}
