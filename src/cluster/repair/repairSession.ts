/**
 * One anti-entropy repair session: pulls every key for which a peer has a newer version. Both nodes
 * build a hash tree (`hashTree.ts`) over the keys they share. If the top levels match, the session
 * ends after about 1.5 KB of traffic. Otherwise it descends into the differing branches:
 *
 *   groups ─▶ slots ─▶ leaves ─▶ keys ─▶ records
 *
 * Any missed CLEAR is applied first. If too many keys differ to list them, the session scans all
 * the peer's keys and filters by leaf. A concurrent write looks like a difference and costs one
 * extra key lookup.
 *
 * Repair only pulls; the peer runs its own session for the other direction. If both nodes have the
 * same version with different contents, each fetches the other's and the merge picks the winner.
 */
import type { Random } from '../../base/random.js';
import { slotOf } from '../../base/slot.js';
import { entriesOf, type KeyFilter, type ScanEntry, selectEntries } from '../../pipeline/scan.js';
import type { RpcCallback } from '../transport/rpc.js';
import { countKeys, type Depth, DIGEST_WORDS, diffDigests, FANOUT, HashTree } from './hashTree.js';
import {
  buildHashTree,
  LIST_KEYS_MAX,
  listLeafKeys,
  type SharedKeyFilter,
} from './hashTreeBuilder.js';
import { pullKeysInUse } from './keysInUse.js';
import { type Applied, RecordFetcher } from './recordFetcher.js';
import {
  decodeRepairResponse,
  decodeWords,
  encodeRepairRequest,
  LIST_LEAVES_MAX,
  type RepairRequest,
  type RepairResponse,
} from './repairMessage.js';
import { applyMissedClear, type StreamDeps, streamFrom } from './streaming.js';
import { compareVersions } from './versionComparison.js';

export interface RepairSessionDeps extends StreamDeps {
  readonly random: Random;
  /** Sends a request to the peer's `RepairHandler`. Calls back exactly once, asynchronously. */
  readonly sendToHandler: (request: Uint8Array, callback: RpcCallback) => void;
  /** Identifies the topology that determines which keys are shared. */
  readonly cluster: string;
  readonly topologyVersion: number;
  readonly isShared: SharedKeyFilter;
  /** Also takes over the keys that a healthy peer has in use; see `pullKeysInUse`. */
  readonly pullsKeysInUse?: boolean;
  /** Returning false aborts the session. */
  readonly shouldContinue: () => boolean;
}

export interface RepairReport extends Applied {
  /** Whether all keys were compared and fetched, apart from those with future timestamps. */
  readonly complete: boolean;
  /** Whether some keys remain unchecked because a request failed. */
  readonly failed: boolean;
  /** Whether the peer was not recovering when the session began. */
  readonly peerHealthy: boolean;
  /** Slots that differed, and keys examined. */
  readonly slots: number;
  readonly keys: number;
  /** Bytes of digests and key lists, in both directions. */
  readonly digestBytes: number;
}

/** Attempts per request before the session fails. */
const MAX_ATTEMPTS = 4;
/** Polling interval while the peer is scanning. */
const POLL_INTERVAL_MS = 100;
/** Digests per request, about 25 KB. */
const DIGESTS_PER_REQUEST = 2048;
/** Pause between streamed pages, to limit the impact on client traffic. */
const STREAM_PAUSE_MS = 4;

const keyString = ({ key }: ScanEntry): string => Buffer.from(key).toString('latin1');

/** Runs a repair session against one peer. Never throws. */
export class RepairSession {
  readonly #deps: RepairSessionDeps;
  readonly #done: (report: RepairReport) => void;
  readonly #tree: HashTree;
  readonly #seed: number;
  readonly #fetcher: RecordFetcher;
  readonly #localKeys = new Map<string, ScanEntry>();
  readonly #totals = {
    deferredUntilMs: Number.POSITIVE_INFINITY,
    peerHealthy: false,
    slots: 0,
    keys: 0,
    digestBytes: 0,
    repaired: 0,
    bytes: 0,
  };
  #treeId = 0;
  #hasUncheckedKeys = false;

  constructor(deps: RepairSessionDeps, done: (report: RepairReport) => void) {
    this.#deps = deps;
    this.#done = done;
    this.#seed = deps.random.below(2 ** 32);
    this.#tree = new HashTree(this.#seed);
    const onBatch = (applied: Applied): number => {
      this.#addApplied(applied);
      return 0;
    };
    this.#fetcher = new RecordFetcher(deps, { shouldContinue: deps.shouldContinue, onBatch });
  }

  start(): void {
    const { cluster, topologyVersion } = this.#deps;
    this.#request({ kind: 'begin', cluster, topologyVersion, seed: this.#seed }, ({ body }) => {
      const [treeId = 0, recovering = 1] = decodeWords(body);
      this.#treeId = treeId;
      this.#totals.peerHealthy = recovering === 0;
      applyMissedClear(this.#deps, ({ failed, deferredUntilMs }) => {
        this.#totals.deferredUntilMs = deferredUntilMs;
        if (failed) this.#finish(false);
        else this.#pullKeysInUse(() => this.#buildLocalTree());
      });
    });
  }

  #pullKeysInUse(done: () => void): void {
    const { pullsKeysInUse, isShared, shouldContinue } = this.#deps;
    const isWanted: KeyFilter = (bytes, start, end) =>
      isShared(slotOf(bytes, start, end), bytes, start, end);
    if (!pullsKeysInUse || !this.#totals.peerHealthy) done();
    else pullKeysInUse(this.#deps, this.#fetcher, isWanted, shouldContinue, done);
  }

  #buildLocalTree(): void {
    buildHashTree(this.#deps, this.#tree, (complete) => {
      if (complete) this.#compareTrees();
      else this.#finish(false);
    });
  }

  #finish(complete: boolean): void {
    if (complete && this.#totals.repaired > 0) this.#pullKeysInUse(() => this.#report(true));
    else this.#report(complete);
  }

  #report(complete: boolean): void {
    const failed = this.#hasUncheckedKeys;
    this.#done({ ...this.#totals, failed, complete: complete && !failed });
  }

  /** Sends a request, retrying and polling as needed. Ends the session on failure. */
  #request(request: RepairRequest, next: (response: RepairResponse) => void): void {
    const bytes = encodeRepairRequest(request);
    const { sendToHandler, timers, shouldContinue } = this.#deps;
    const step = (attempts: number): void => {
      if (attempts === MAX_ATTEMPTS || !shouldContinue()) {
        this.#finish(false);
        return;
      }
      this.#totals.digestBytes += bytes.length;
      sendToHandler(bytes, (received) => {
        this.#totals.digestBytes += received?.length ?? 0;
        const response = decodeRepairResponse(received);
        if (response === undefined) step(attempts + 1);
        else if (response.kind === 'pending') timers.after(POLL_INTERVAL_MS, () => step(0));
        else if (response.kind === 'rejected') this.#finish(false);
        else next(response);
      });
    };
    step(0);
  }

  #compareTrees(): void {
    this.#diffLevel('groups', [0], (groups) => {
      this.#diffLevel('slots', groups, (slots) => {
        this.#totals.slots = slots.length;
        this.#diffLevel('leaves', slots, (leaves, keys) => this.#repairLeaves(leaves, keys));
      });
    });
  }

  /** Finds the children of `parents` that differ, and the number of keys the peer has in them. */
  #diffLevel(
    depth: Depth,
    parents: readonly number[],
    next: (indexes: number[], keys: number) => void,
  ): void {
    const width = FANOUT[depth];
    const batchSize = Math.max(1, Math.floor(DIGESTS_PER_REQUEST / width));
    const found: number[] = [];
    let keys = 0;
    const step = (at: number): void => {
      if (at >= parents.length) {
        next(found, keys);
        return;
      }
      const batch = parents.slice(at, at + batchSize);
      this.#request(
        { kind: 'digests', treeId: this.#treeId, depth, parents: batch },
        ({ body }) => {
          const words = decodeWords(body);
          for (const [n, parent] of batch.entries()) {
            const theirs = words.subarray(n * DIGEST_WORDS * width, (n + 1) * DIGEST_WORDS * width);
            const indexes = diffDigests(this.#tree.children(depth, parent), theirs);
            keys += countKeys(theirs, indexes);
            for (const index of indexes) found.push(parent * width + index);
          }
          step(at + batch.length);
        },
      );
    };
    step(0);
  }

  #repairLeaves(leaves: readonly number[], keys: number): void {
    if (leaves.length === 0) this.#finish(true);
    else if (leaves.length > LIST_LEAVES_MAX || keys > LIST_KEYS_MAX) this.#streamLeaves(leaves);
    else {
      this.#request({ kind: 'list', treeId: this.#treeId, leaves }, ({ kind }) => {
        if (kind === 'tooMany') this.#streamLeaves(leaves);
        else this.#listLocalKeys(leaves);
      });
    }
  }

  /** Lists the local keys in `leaves` to detect ties: the same version with different contents. */
  #listLocalKeys(leaves: readonly number[]): void {
    listLeafKeys(this.#deps, this.#tree, new Set(leaves), (keys) => {
      for (const entry of keys ?? []) this.#localKeys.set(keyString(entry), entry);
      this.#repairPage(0);
    });
  }

  #repairPage(from: number): void {
    this.#request({ kind: 'page', treeId: this.#treeId, from }, ({ body }) => {
      const page = { cursor: 0n, body };
      const entries = selectEntries(page, () => true);
      if (entries.length === 0) {
        this.#finish(true);
        return;
      }
      const listed = entriesOf(page);
      const ties = new Set(entries.filter((_, n) => this.#isTie(listed[n] as ScanEntry)));
      compareVersions(this.#deps.sendLocalBatch, page, entries, false, ({ missing, known }) => {
        const wanted = missing.concat(known.filter((entry) => ties.has(entry)));
        this.#fetcher.fetch(page, wanted, (isComplete) => {
          this.#hasUncheckedKeys ||= !isComplete || missing.length + known.length < entries.length;
          this.#totals.keys += entries.length;
          this.#repairPage(from + entries.length);
        });
      });
    });
  }

  #isTie(entry: ScanEntry): boolean {
    const local = this.#localKeys.get(keyString(entry));
    return local?.version === entry.version && local.fingerprint !== entry.fingerprint;
  }

  #addApplied({ repaired, bytes, deferredUntilMs }: Applied): void {
    this.#totals.deferredUntilMs = Math.min(this.#totals.deferredUntilMs, deferredUntilMs);
    this.#totals.repaired += repaired;
    this.#totals.bytes += bytes;
  }

  #streamLeaves(leaves: readonly number[]): void {
    const { isShared, shouldContinue } = this.#deps;
    const leafSet = new Set(leaves);
    const isWanted = (key: Uint8Array): boolean => {
      const slot = slotOf(key);
      if (!isShared(slot, key, 0, key.length)) return false;
      return leafSet.has(this.#tree.leafOf(slot, key, 0, key.length));
    };
    const onPage = (page: Applied & { readonly keys: number }): number => {
      this.#totals.keys += page.keys;
      this.#addApplied(page);
      return STREAM_PAUSE_MS;
    };
    streamFrom(this.#deps, {
      cursor: 0n,
      isWanted,
      onPage,
      shouldContinue,
      done: ({ complete }) => this.#finish(complete),
    });
  }
}
