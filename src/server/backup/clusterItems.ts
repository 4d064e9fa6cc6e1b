/**
 * Reads every item of a cluster for a backup, in memory that does not depend on their number.
 *
 *   for each source, page by page:  list its keys ─▶ drop those that a later source has
 *                                   ─▶ compare the owners' versions ─▶ read the newest value
 *
 * A key is thus taken from the last source that has it. The check comes before that source's scan,
 * which returns every key that exists throughout. Leaving a key to an earlier source instead would
 * lose one that is repaired between the two scans, and one fixed owner per key may lag.
 *
 * Keys are left to later sources, so none may drop out, and none may give up keys: the backup fails
 * if a source does, or if the owners change.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { resolveVersions } from '../../cluster/replication/readRepair.js';
import type { ReplicaResponse } from '../../cluster/replication/replicaRequests.js';
import { joinReplicas } from '../../cluster/replication/siblingReplicas.js';
import type { RecordFields } from '../../persistence/format/record.js';
import { entriesOf, type Page } from '../../pipeline/scan.js';
import { TYPE_SIBLINGS } from '../../protocol/wire.js';
import type { Selection, Source, SourceDeps } from './sourceNodes.js';

/** Values are read in batches of this size, plus at most one value. */
const BATCH_BYTES = 512 * 1024;
/** Stands for the size of a value that is newer than the listed one. */
const UNKNOWN_VALUE_BYTES = BATCH_BYTES / 8;
/** The memory for `#takenEarly`. Once it is used up, a key may be in the backup twice. */
const MAX_TAKEN_BYTES = 4 * 1024 * 1024;
/** Approximate cost of a string in a `Set`, excluding its characters. */
const ENTRY_BYTES = 64;
/**
 * Where all copies are in sync, the first source leaves every key to the others. It takes one after
 * this time, or else clients and proxies would give up on the silent response.
 */
const MAX_SILENCE_MS = 1_000;

export interface BackupItem {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly fields: RecordFields;
}

interface ListedKey {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly valueBytes: number;
  /** The sources that own it. */
  readonly owners: readonly Source[];
}

/** Each key has the responses of the sources that were asked. */
type Replicas = Map<ListedKey, ReplicaResponse[]>;

const isLive = (replica: ReplicaResponse | undefined): replica is ReplicaResponse =>
  replica?.version !== undefined && !replica.tombstone;

const textOf = (key: Uint8Array): string => asBuffer(key).toString('latin1');

function newestOf(replicas: readonly ReplicaResponse[]): ReplicaResponse | undefined {
  const { newest } = resolveVersions(replicas);
  return replicas.find((replica) => replica === newest);
}

/** Splits keys into batches. */
function* batchesOf(versions: Replicas): Generator<ListedKey[]> {
  const batch: ListedKey[] = [];
  let bytes = 0;
  for (const [listed, replicas] of versions) {
    const newest = newestOf(replicas);
    if (!isLive(newest)) continue;
    batch.push(listed);
    bytes += Math.max(
      listed.valueBytes,
      newest.version === listed.version ? 0 : UNKNOWN_VALUE_BYTES,
    );
    if (bytes < BATCH_BYTES) continue;
    yield batch.splice(0);
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}

/** Whether to read a key's value from `source`, given the owners' versions in their order. */
function isReadFrom({ id }: Source, versions: readonly ReplicaResponse[]): boolean {
  const newest = newestOf(versions);
  // Any owner may have siblings that the others lack.
  if (newest?.encoding === TYPE_SIBLINGS) return versions.some((replica) => replica.id === id);
  return versions.findLast((it) => isLive(it) && it.version === newest?.version)?.id === id;
}

export class ClusterItems {
  readonly #deps: SourceDeps;
  readonly #selection: Selection;
  /** The keys that were taken although a later source owns them, and so may yet receive them. */
  readonly #takenEarly = new Set<string>();
  #takenBytes = 0;
  #lastTakenMs: number;

  constructor(deps: SourceDeps, selection: Selection) {
    this.#deps = deps;
    this.#selection = selection;
    this.#lastTakenMs = deps.clock.monotonicMs();
  }

  /** Yields the items in batches, and reads nothing ahead. Throws if some may be missing. */
  async *batches(): AsyncGenerator<BackupItem[]> {
    const { sources } = this.#selection;
    for (const [at, source] of sources.entries()) {
      let cursor = 0n;
      do {
        const page = await source.page(cursor);
        this.#checkOwners();
        yield* this.#read(await this.#take(this.#keysOf(page, source), sources.slice(at + 1)));
        cursor = page.cursor;
      } while (cursor !== 0n);
      await source.check();
      this.#checkOwners();
    }
  }

  #checkOwners(): void {
    const before = this.#selection.topology;
    const now = this.#deps.view.topology;
    const isSame = now?.cluster === before.cluster && now.epoch === before.epoch;
    if (isSame && (now.previous === undefined) === (before.previous === undefined)) return;
    throw new Error('the owners of the keys have changed');
  }

  /** Omits the keys that have been taken, and those that a former owner has yet to clean up. */
  #keysOf(page: Page, source: Source): ListedKey[] {
    return entriesOf(page).flatMap(({ key, version, fingerprint: valueBytes }) => {
      if (this.#takenEarly.has(textOf(key))) return [];
      const groups = this.#deps.view.groupsOf(key);
      const owners = this.#selection.sources.filter(({ id }) =>
        groups.some((group) => group.some((member) => member.id === id)),
      );
      return owners.includes(source) ? [{ key, version, valueBytes, owners }] : [];
    });
  }

  /** Returns the keys that are not left to one of the `later` sources. */
  async #take(listed: ListedKey[], later: readonly Source[]): Promise<ListedKey[]> {
    const nowMs = this.#deps.clock.monotonicMs();
    const taken = nowMs - this.#lastTakenMs >= MAX_SILENCE_MS ? listed.splice(0, 1) : [];
    for (const { key } of taken) this.#takenEarly.add(textOf(key));
    const rest = new Set(listed);
    for (const source of later.toReversed()) {
      const owned = [...rest].filter(({ owners }) => owners.includes(source));
      const replicas = await source.versions(owned.map(({ key }) => key));
      for (const [at, key] of owned.entries()) if (isLive(replicas[at])) rest.delete(key);
    }
    for (const { key, owners } of rest) {
      if (owners.some((owner) => later.includes(owner))) this.#remember(key);
    }
    if (taken.push(...rest) > 0) this.#lastTakenMs = nowMs;
    return taken;
  }

  #remember(key: Uint8Array): void {
    if (this.#takenBytes >= MAX_TAKEN_BYTES) return;
    this.#takenEarly.add(textOf(key));
    this.#takenBytes += key.length + ENTRY_BYTES;
  }

  /** Resolves each key as a quorum read does, but transfers its value only once. */
  async *#read(keys: readonly ListedKey[]): AsyncGenerator<BackupItem[]> {
    const versions = await this.#ask('versions', keys, (source, key) =>
      key.owners.includes(source),
    );
    for (const batch of batchesOf(versions)) {
      const values = await this.#ask('values', batch, (source, key) =>
        isReadFrom(source, versions.get(key) ?? []),
      );
      yield [...values].flatMap(([listed, replicas]) => {
        // Only the first responses name the last clear, which drops older siblings.
        const absent = versions.get(listed)?.filter((replica) => !isLive(replica)) ?? [];
        const item = joinReplicas(listed.key, newestOf(replicas), [...replicas, ...absent]);
        if (!isLive(item)) return [];
        const { encoding, version = 0n, expiryMs, value } = item;
        return [{ key: listed.key, value, fields: { kind: 'put', encoding, version, expiryMs } }];
      });
    }
  }

  /** Asks all sources at once, each for its keys. A key's responses are in the sources' order. */
  async #ask(
    method: 'versions' | 'values',
    keys: readonly ListedKey[],
    isAsked: (source: Source, key: ListedKey) => boolean,
  ): Promise<Replicas> {
    const calls = this.#selection.sources.map(async (source) => {
      const asked = keys.filter((key) => isAsked(source, key));
      return { asked, responses: await source[method](asked.map(({ key }) => key)) };
    });
    const replicas: Replicas = new Map(keys.map((key) => [key, []]));
    for (const { asked, responses } of await Promise.all(calls)) {
      for (const [at, key] of asked.entries())
        replicas.get(key)?.push(responses[at] as ReplicaResponse);
    }
    return replicas;
  }
}
