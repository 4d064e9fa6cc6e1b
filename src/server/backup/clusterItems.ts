/**
 * Reads every item of a cluster for a backup, in memory that does not depend on their number.
 *
 *   each source walks its partitions    and a page is compared with   a key in sync is
 *   with a later owner, as offers       their last owners             left to that owner
 *   without one, as records             their other owners            taken as it is
 *
 *   any other key ─▶ dropped if a later source has it ─▶ versions compared ─▶ newest value read
 *
 * A key is thus taken from the last source that has it. The check comes before that source's scan,
 * which returns every key that exists throughout. Leaving a key to an earlier source instead would
 * lose one that is repaired between the two scans, and one fixed owner per key may lag.
 *
 * Keys are left to later sources, so none may drop out, and none may give up keys: the backup fails
 * if a source does, or if the owners change.
 */
import { asBuffer } from '../../base/asBuffer.js';
import { ALL_DATABASES } from '../../base/databases.js';
import { cached } from '../../base/memoize.js';
import { routingSlotOf, SLOTS } from '../../base/slot.js';
import { OFFER } from '../../cluster/repair/batches.js';
import { isAmong, type MemberGroups, selectByOwners } from '../../cluster/repair/keySelection.js';
import { resolveVersions } from '../../cluster/replication/readRepair.js';
import { mergeRequest, type ReplicaResponse } from '../../cluster/replication/replicaRequests.js';
import { joinReplicas } from '../../cluster/replication/siblingReplicas.js';
import { hasValue, OFFERS, RECORDS, selectsNothing } from '../../pipeline/walk.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { TYPE_SIBLINGS } from '../../protocol/wire.js';
import {
  FETCH_KEYS,
  framesOf,
  keyOf,
  type ListedKey,
  listedKey,
  offersOf,
  valueBytesOf,
  versionOf,
} from './listedKey.js';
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

/** An owner that responds to a record's offer with one of these has nothing newer. */
const CONFIRMING: readonly number[] = [OFFER.tied, OFFER.evicted];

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
      valueBytesOf(listed),
      newest.version === versionOf(listed) ? 0 : UNKNOWN_VALUE_BYTES,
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
  readonly #databases: number;
  readonly #unsharded: number;
  /** Undefined if partitions are ranges. */
  readonly #ownersBySlot: readonly (readonly Source[])[] | undefined;
  /** The keys that were taken although a later source owns them, and so may yet receive them. */
  readonly #takenEarly = new Set<string>();
  /** Their slots, which spare most keys the conversion to a string. */
  readonly #takenSlots = new Set<number>();
  #takenBytes = 0;
  #lastTakenMs: number;

  constructor(deps: SourceDeps, selection: Selection, databases = ALL_DATABASES) {
    this.#databases = databases;
    this.#deps = deps;
    this.#selection = selection;
    this.#unsharded = deps.view.unsharded;
    // Slots with the same owners share one list.
    const lists = new Map<string, Source[]>();
    const ownersOf = (_: unknown, slot: number): Source[] => {
      const owners = this.#ownersAmong(deps.view.groupsOfSlot(slot));
      return cached(lists, owners.map(({ id }) => id).join(), () => owners);
    };
    if (selection.topology.partitioner === 'hash')
      this.#ownersBySlot = Array.from({ length: SLOTS }, ownersOf);
    this.#lastTakenMs = deps.clock.monotonicMs();
  }

  /** Yields frames of merges, and reads nothing ahead. Throws if items may be missing. */
  async *batches(): AsyncGenerator<Uint8Array[]> {
    for (const source of this.#selection.sources) {
      yield* this.#walk(source, false);
      yield* this.#walk(source, true);
      await source.check();
      this.#checkOwners();
    }
  }

  /** Walks the source's partitions of which it is the last owner, or else its other ones. */
  async *#walk(source: Source, isLast: boolean): AsyncGenerator<Uint8Array[]> {
    const { sources } = this.#selection;
    const later = sources.slice(sources.indexOf(source) + 1);
    const partitions = selectByOwners(this.#deps.view, (groups) => {
      const owners = this.#ownersAmong(groups);
      return owners.includes(source) && isLast === (owners.at(-1) === source);
    });
    const keys = { ...partitions, databases: this.#databases };
    if (selectsNothing(keys)) return;
    let cursor = 0n;
    do {
      const page = await source.page(keys, isLast ? RECORDS : OFFERS, cursor);
      this.#checkOwners();
      const listed = this.#keysOf(page.frame);
      if (!isLast) yield* this.#read(this.#takeIfSilent(listed));
      const unsettled = await (isLast
        ? this.#unconfirmed(listed, source)
        : this.#differing(listed));
      if (isLast) yield framesOf(listed.filter((it) => !unsettled.has(it)));
      for (const rest = [...unsettled]; rest.length > 0; )
        yield* this.#read(await this.#take(rest.splice(0, FETCH_KEYS), later));
      cursor = page.cursor;
    } while (cursor !== 0n);
  }

  /** The offered keys of which the last owner has no equal copy. */
  async #differing(listed: readonly ListedKey[]): Promise<Set<ListedKey>> {
    const isAsked = (source: Source, { owners }: ListedKey): boolean => owners.at(-1) === source;
    return new Set(await this.#compare(listed, isAsked, [OFFER.equal]));
  }

  /** The keys of the `last` owner whose values are not in the page, or may not be the newest. */
  async #unconfirmed(listed: readonly ListedKey[], last: Source): Promise<Set<ListedKey>> {
    const isWhole = (key: ListedKey): boolean => key.isRecord && key.encoding !== TYPE_SIBLINGS;
    const isAsked = (source: Source, key: ListedKey): boolean =>
      source !== last && key.owners.includes(source) && isWhole(key);
    const disputed = await this.#compare(listed, isAsked, CONFIRMING);
    return new Set([...disputed, ...listed.filter((key) => !isWhole(key))]);
  }

  /** Offers each source its keys, and returns those that get a status other than the `expected`. */
  async #compare(
    keys: readonly ListedKey[],
    isAsked: (source: Source, key: ListedKey) => boolean,
    expected: readonly number[],
  ): Promise<ListedKey[]> {
    const calls = this.#selection.sources.map(async (source) => {
      const asked = keys.filter((key) => isAsked(source, key));
      const statuses = await source.compare(offersOf(asked));
      return asked.filter((_, at) => !expected.includes(statuses[at] as number));
    });
    return (await Promise.all(calls)).flat();
  }

  #ownersAmong(groups: MemberGroups): Source[] {
    return this.#selection.sources.filter(({ id }) => groups.some((group) => isAmong(group, id)));
  }

  #checkOwners(): void {
    const before = this.#selection.topology;
    const now = this.#deps.view.topology;
    const isSame = now?.cluster === before.cluster && now.epoch === before.epoch;
    if (isSame && (now.previous === undefined) === (before.previous === undefined)) return;
    throw new Error('the owners of the keys have changed');
  }

  /** Omits tombstones, and the keys that have been taken. */
  #keysOf(frame: Uint8Array): ListedKey[] {
    const listed: ListedKey[] = [];
    for (const request = new RequestReader(frame); request.next(); ) {
      const slot = routingSlotOf(this.#unsharded, frame, request.keyAt, request.valueAt);
      const isTaken = this.#takenSlots.has(slot) && this.#takenEarly.has(textOf(request.key()));
      if (isTaken || !hasValue(request)) continue;
      const owners =
        this.#ownersBySlot?.[slot] ?? this.#ownersAmong(this.#deps.view.groupsOf(request.key()));
      listed.push(listedKey(frame, request, owners));
    }
    return listed;
  }

  /** Removes a key from `listed` and returns it, once in every `MAX_SILENCE_MS`. */
  #takeIfSilent(listed: ListedKey[]): ListedKey[] {
    const nowMs = this.#deps.clock.monotonicMs();
    const first = nowMs - this.#lastTakenMs >= MAX_SILENCE_MS ? listed.shift() : undefined;
    if (first === undefined) return [];
    this.#lastTakenMs = nowMs;
    this.#remember(keyOf(first));
    return [first];
  }

  /** Returns the keys that are not left to one of the `later` sources. */
  async #take(listed: ListedKey[], later: readonly Source[]): Promise<ListedKey[]> {
    const rest = new Set(listed);
    for (const source of later.toReversed()) {
      const owned = [...rest].filter(({ owners }) => owners.includes(source));
      const replicas = await source.versions(owned.map(keyOf));
      for (const [at, key] of owned.entries()) if (isLive(replicas[at])) rest.delete(key);
    }
    for (const key of rest) {
      const hasRoom = this.#takenBytes < MAX_TAKEN_BYTES;
      if (hasRoom && key.owners.some((owner) => later.includes(owner))) this.#remember(keyOf(key));
    }
    return [...rest];
  }

  #remember(key: Uint8Array): void {
    this.#takenSlots.add(routingSlotOf(this.#unsharded, key));
    this.#takenEarly.add(textOf(key));
    this.#takenBytes += key.length + ENTRY_BYTES;
  }

  /** Resolves each key as a quorum read does, but transfers its value only once. */
  async *#read(keys: readonly ListedKey[]): AsyncGenerator<Uint8Array[]> {
    const versions = await this.#ask('versions', keys, (source, key) =>
      key.owners.includes(source),
    );
    for (const batch of batchesOf(versions)) {
      const values = await this.#ask('values', batch, (source, key) =>
        isReadFrom(source, versions.get(key) ?? []),
      );
      const oversized = new Map<ListedKey, string>();
      yield [...values].flatMap(([listed, replicas]) => {
        // Only the first responses name the last clear, which drops older siblings.
        const absent = versions.get(listed)?.filter((replica) => !isLive(replica)) ?? [];
        const item = joinReplicas(keyOf(listed), newestOf(replicas), [...replicas, ...absent]);
        if (item?.isOversized) oversized.set(listed, item.id);
        return item?.isOversized ? [] : this.#mergesOf(listed, item);
      });
      for (const [listed, id] of oversized) {
        const source = listed.owners.find((owner) => owner.id === id) as Source;
        for await (const part of source.parts(keyOf(listed))) yield this.#mergesOf(listed, part);
      }
    }
  }

  #mergesOf(listed: ListedKey, item: ReplicaResponse | undefined): Uint8Array[] {
    return isLive(item) ? [mergeRequest(keyOf(listed), item, this.#deps.clock.nowMs())] : [];
  }

  /** Asks all sources at once, each for its keys. A key's responses are in the sources' order. */
  async #ask(
    method: 'versions' | 'values',
    keys: readonly ListedKey[],
    isAsked: (source: Source, key: ListedKey) => boolean,
  ): Promise<Replicas> {
    const calls = this.#selection.sources.map(async (source) => {
      const asked = keys.filter((key) => isAsked(source, key));
      return { asked, responses: await source[method](asked.map(keyOf)) };
    });
    const replicas: Replicas = new Map(keys.map((key) => [key, []]));
    for (const { asked, responses } of await Promise.all(calls)) {
      for (const [at, key] of asked.entries())
        replicas.get(key)?.push(responses[at] as ReplicaResponse);
    }
    return replicas;
  }
}
