/**
 * `orlop backup --cluster`: one backup of all keys of a cluster.
 *
 *   list the keys of every owner ─▶ remove duplicates ─▶ read each key at `quorum` ─▶ backup
 *
 * A write acknowledged at `quorum` is on a majority of its key's owners, so the lists of any
 * majority contain the key. A list counts only if its node was not recovering and had the same
 * topology before and after, because keys move when the topology changes. Lists may contain too
 * much, such as keys deleted elsewhere or left on a former owner: the read decides what exists, and
 * it is correct under any topology.
 *
 * Taking each key from one chosen owner would be cheaper, but that owner may lag. Taking it from
 * the first owner that has it loses a key that is repaired between two owners' scans.
 *
 * The strong keys follow. They come from one node, because any node can read all shards.
 */
import type { BackupSourceDocument } from '../../admin/backupSource.js';
import { systemClock } from '../../base/clock.js';
import { InputError, messageOf } from '../../base/errors.js';
import { systemRandom } from '../../base/random.js';
import { BackupDamageError, BackupReader } from '../../persistence/backup/backupReader.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import { type DataKeys, NO_KEYS } from '../../persistence/disk/encryption.js';
import { SALT_BYTES } from '../../persistence/format/fileHeader.js';
import { OrlopError } from '../../protocol/errors.js';
import { clientAddressOf, type Topology } from '../../topology/topology.js';
import { topologyDigest } from '../../topology/topologyCodec.js';
import { type ConnectionFlags, resolveConnection } from '../connectionFlags.js';
import { type Context, warn } from '../context.js';
import { type Item, ItemReader } from '../itemReader.js';
import { httpUrl, tokenFromAddress } from '../nodeAddress.js';
import { type Chunks, fetchFromNode, pickReachableNode } from '../nodeHttp.js';
import { DistinctKeys } from './distinctKeys.js';
import { requestBackup } from './nodeBackup.js';
import { hasQuorumEverywhere, listingProblem, ownersIn } from './sources.js';

const SOURCE_PATH = '/cache/backup/source';
const KEY_MEMORY_BYTES = 32 * 1024 * 1024;
/** The number of concurrent reads, and so of values in memory. */
const BATCH_KEYS = 64;

export interface ClusterBackupFlags extends ConnectionFlags {
  readonly plain?: boolean;
  /** Leaves out the shards of the strong keyspace that cannot be read. */
  readonly incomplete?: boolean;
}

interface Source {
  readonly id: string;
  /** Connects to this node. */
  readonly flags: ConnectionFlags;
  /** The node's run id when its keys were listed. */
  run?: string;
  /** Why the backup cannot rely on this node. */
  problem?: string | undefined;
}

function* batchesOf(keys: Iterable<Uint8Array>): Generator<Uint8Array[]> {
  const batch: Uint8Array[] = [];
  for (const key of keys) if (batch.push(key) === BATCH_KEYS) yield batch.splice(0);
  yield batch;
}

/** The owners at their client addresses, with the scheme and credentials of the seed node. */
function sourcesOf(topology: Topology, seed: ConnectionFlags, context: Context): Source[] {
  const { url, token = tokenFromAddress(url) } = resolveConnection(seed, context);
  const { protocol } = new URL(httpUrl(url, '/'));
  const { timeout, tlsCa, tlsCert, tlsKey } = seed;
  const shared = {
    timeout,
    tlsCa,
    tlsCert,
    tlsKey,
    ...(token === undefined ? {} : { authToken: token }),
  };
  return ownersIn(topology).map((member) => {
    return { id: member.id, flags: { ...shared, url: `${protocol}//${clientAddressOf(member)}` } };
  });
}

class ClusterBackup {
  readonly #seed: ClusterBackupFlags;
  readonly #dataKeys: DataKeys;
  readonly #context: Context;
  readonly #reader: ItemReader;
  readonly #keys = new DistinctKeys(KEY_MEMORY_BYTES, systemRandom);
  #topology: Topology | undefined;
  #sources: Source[] = [];

  constructor(seed: ClusterBackupFlags, dataKeys: DataKeys, context: Context) {
    this.#seed = seed;
    this.#dataKeys = dataKeys;
    this.#context = context;
    this.#reader = new ItemReader(resolveConnection(seed, context), 'quorum');
  }

  /** Collects the keys of all usable owners. Throws if those are too few. */
  async listKeys(): Promise<void> {
    const { node } = await this.#describe(this.#seed);
    const topology = await this.#reader.topology();
    const isAlone = topology === undefined || (!topology.previous && !topology.target.members[1]);
    this.#topology = topology;
    this.#sources = isAlone
      ? [{ id: node, flags: this.#seed }]
      : sourcesOf(topology, this.#seed, this.#context);
    await this.#forEachSource((source) => this.#list(source));
  }

  /** Yields the backup. Its footer is written only if the backup is complete. */
  async *write(onCount: (items: number) => void): Chunks {
    const output: Uint8Array[] = [];
    const send = (bytes: Uint8Array): void => void output.push(bytes.slice());
    const salt = systemRandom.bytes(SALT_BYTES);
    const writer = new BackupWriter(salt, systemClock.nowMs(), send, this.#dataKeys);
    for (const batch of batchesOf(this.#keys.drain())) {
      for (const { fields, key, value } of await this.#read(batch)) writer.put(fields, key, value);
      yield* output.splice(0);
    }
    const strongKeys = new BackupReader(Infinity, (record) => writer.copy(record));
    for await (const chunk of await this.#requestStrongKeys()) {
      strongKeys.push(chunk);
      yield* output.splice(0);
    }
    strongKeys.finish();
    // Owners that have restarted without their data report the listed keys as absent.
    await this.#forEachSource(async ({ flags, run }) =>
      (await this.#describe(flags)).run === run ? undefined : 'it has restarted',
    );
    for (const problem of this.#problems()) {
      warn(this.#context, `${problem}; the backup is complete without it`);
    }
    writer.finish();
    yield* output;
    onCount(writer.items);
  }

  async close(): Promise<void> {
    this.#keys.close();
    await this.#reader.close();
  }

  async #describe(flags: ConnectionFlags): Promise<BackupSourceDocument> {
    const body: unknown = await fetchFromNode(SOURCE_PATH, flags, this.#context);
    const document = body as BackupSourceDocument;
    if (!document.encrypted || this.#seed.plain || this.#dataKeys !== NO_KEYS) return document;
    throw new InputError(
      'the data log is encrypted, and a cluster backup cannot use the key of a node: ' +
        'pass --data-key-file, or --plain for an unencrypted backup',
    );
  }

  /** Resolves to the reason why the node's list does not count, if there is one. */
  async #list(source: Source): Promise<string | undefined> {
    const { id, flags } = source;
    const before = await this.#describe(flags);
    const topology = this.#topology === undefined ? null : topologyDigest(this.#topology);
    const expected = { node: id, run: before.run, topology };
    const problem = listingProblem(before, expected);
    if (problem !== undefined) return problem;
    source.run = before.run;
    const reader = new BackupReader(Infinity, (record) => this.#keys.add(record.key()));
    const chunks = await requestBackup(['keys'], flags, this.#context);
    for await (const chunk of chunks) reader.push(chunk);
    reader.finish();
    return listingProblem(await this.#describe(flags), expected);
  }

  /** Asks each usable node in turn, because a node may have failed since it listed its keys. */
  async #requestStrongKeys(): Promise<Chunks> {
    const options = ['strong', 'plain', ...(this.#seed.incomplete ? ['incomplete'] : [])];
    const failures: unknown[] = [];
    for (const { flags } of this.#sources.filter(({ problem }) => problem === undefined)) {
      try {
        return await requestBackup(options, flags, this.#context);
      } catch (error) {
        failures.push(error);
      }
    }
    throw failures[0];
  }

  /** Runs a step on each usable node and drops those that fail. Throws once too few are left. */
  async #forEachSource(step: (source: Source) => Promise<string | undefined>): Promise<void> {
    for (const source of this.#sources.filter(({ problem }) => problem === undefined)) {
      source.problem = await step(source).catch((error: unknown) => {
        if (error instanceof OrlopError || error instanceof BackupDamageError) return error.message;
        throw error;
      });
      if (source.problem !== undefined) this.#requireQuorum();
    }
  }

  #requireQuorum(): void {
    const usable = this.#sources.filter(({ problem }) => problem === undefined);
    const ids = new Set(usable.map(({ id }) => id));
    if (this.#topology && hasQuorumEverywhere(this.#topology, (id) => ids.has(id))) return;
    const problems = this.#problems().join('; ');
    const message = `the backup needs a majority of the owners of every key, but ${problems}`;
    throw new OrlopError('UNAVAILABLE', message);
  }

  #problems(): string[] {
    return this.#sources.flatMap(({ id, problem }) =>
      problem === undefined ? [] : [`${id ? `node ${id}` : 'the node'} is unusable: ${problem}`],
    );
  }

  async #read(keys: readonly Uint8Array[]): Promise<Item[]> {
    try {
      return await this.#reader.read(keys);
    } catch (error) {
      if (!(error instanceof OrlopError)) throw error;
      const message = `the backup failed to read a key at level quorum: ${messageOf(error)}`;
      throw new OrlopError(error.code, message);
    }
  }
}

/** Yields a backup of the cluster, encrypted with `dataKeys`, or throws before its footer. */
export async function* clusterBackup(
  flags: ClusterBackupFlags,
  dataKeys: DataKeys,
  context: Context,
  onCount: (items: number) => void,
): Chunks {
  const seed = { ...flags, ...(await pickReachableNode(SOURCE_PATH, flags, context)) };
  const backup = new ClusterBackup(seed, dataKeys, context);
  try {
    await backup.listKeys();
    yield* backup.write(onCount);
  } finally {
    await backup.close();
  }
}
