/**
 * Stable storage for all of a node's Raft groups, in one block file (`blockFile.ts`), so that one
 * sync serves them all. Each block is the records of one group commit. A record is either the whole
 * state of a replica, which replaces all earlier records of its shard, or an update of that state.
 *
 * The file is rewritten at every start, after a failed write, and when it has doubled in size. The
 * replacement gets one replica's state per group commit, and the later updates of the replicas that
 * it has, so appends continue meanwhile. An empty block marks it as complete.
 *
 *   state    shard u8 | 0 u8 | cluster u64 | generation u64 | id | term u64 | vote
 *            snapshot | entries
 *   update   shard u8 | 1 u8 | term u64 | vote | first index u64 | entries
 *
 * A member that starts without the file has forgotten its votes, so it deletes its cluster state
 * and gets a new instance id.
 */
import { InputError, messageOf } from '../base/errors.js';
import { FieldReader, FieldWriter, FormatError, tryDecode } from '../base/fields.js';
import { ignore } from '../base/ignore.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import type { AppendFile } from '../persistence/disk/appendFile.js';
import { isResourceExhausted } from '../persistence/disk/device.js';
import type { DataKeys } from '../persistence/disk/encryption.js';
import { BlockWriter, hasBlockAfter, readBlocks } from '../persistence/format/blockFile.js';
import { STATUS } from '../protocol/status.js';
import { persistentStateCodec, stateUpdateCodec } from './raft/codec.js';
import type { Entry, PersistentState, StateUpdate } from './raft/types.js';

/** The state of one replica, with the identity that it belongs to. */
export interface SavedReplica {
  readonly cluster: string;
  readonly generation: number;
  /** The replica's Raft id. */
  readonly id: string;
  readonly state: PersistentState;
}

export interface RaftStorage {
  /** The replicas that were found at startup, by shard. Their new owners take them out. */
  readonly recovered: Map<number, SavedReplica>;
  /** `DISK_FULL` or `DISK_FAILED` while nothing can be saved, otherwise 0. */
  readonly failure: number;
  /** Call it before a strong key is stored. Returns false if there is nowhere to keep it. */
  keep?(): boolean;
  /** Sets the functions that return the current state of each shard's replica. */
  track(replicas: readonly (() => SavedReplica)[]): void;
  saveState(shard: number, replica: SavedReplica): void;
  saveUpdate(shard: number, update: StateUpdate): void;
  /** Calls back, perhaps at once, when everything that was saved before is durable. */
  whenSynced(callback: () => void): void;
  /** Starts writing what has been saved. */
  flush(): void;
  /**
   * Keeps the keys of replicas that are being replaced, given as `StateMachine.dump` does. Returns
   * the path of a backup file that is durable by then, or undefined if none could be written.
   */
  setAside(dumps: readonly Uint8Array[]): string | undefined;
}

/** For a node that keeps no state, whose Raft ids end with its process. */
export function volatileStorage(): RaftStorage {
  return {
    recovered: new Map(),
    failure: 0,
    track: ignore,
    saveState: ignore,
    saveUpdate: ignore,
    whenSynced: (callback) => callback(),
    flush: ignore,
    setAside: () => undefined,
  };
}

/** "ORLR", little-endian. */
const MAGIC = 0x524c524f;
const RECORD = { state: 0, update: 1 } as const;
const MIN_REWRITE_BYTES = 4 * 1024 * 1024;
/** With this much waiting, the disk counts as failed, or a leader could add to it forever. */
const MAX_WAITING_UPDATE_BYTES = 16 * 1024 * 1024;
const RETRY_MS = 1_000;

function encodeState(shard: number, replica: SavedReplica): Uint8Array {
  const writer = new FieldWriter();
  writer.u8(shard);
  writer.u8(RECORD.state);
  writer.hex64(replica.cluster);
  writer.count(replica.generation);
  writer.text(replica.id);
  persistentStateCodec.write(writer, replica.state);
  return writer.view();
}

function replayRecord(reader: FieldReader, replicas: Map<number, SavedReplica>): void {
  const shard = reader.u8();
  const kind = reader.u8();
  if (kind === RECORD.state) {
    const cluster = reader.hex64();
    const generation = reader.count();
    const id = reader.text();
    replicas.set(shard, { cluster, generation, id, state: persistentStateCodec.read(reader) });
    return;
  }
  if (kind !== RECORD.update) throw new FormatError(`unknown record kind ${kind}`);
  const replica = replicas.get(shard);
  if (replica === undefined) throw new FormatError('an update precedes the state of its shard');
  const { term, votedFor, firstIndex, entries: added } = stateUpdateCodec.read(reader);
  const { snapshot } = replica.state;
  const entries = replica.state.entries as Entry[];
  entries.length = firstIndex - snapshot.index - 1;
  for (const entry of added) entries.push(entry);
  replicas.set(shard, { ...replica, state: { term, votedFor, snapshot, entries } });
}

/**
 * Decodes a file. Only its last block may be invalid, which is a write that was never acknowledged.
 * Throws `InputError` for any other damage, or if the file's key is missing.
 */
export function readRaftFile(
  file: Uint8Array,
  keys: DataKeys,
  path: string,
): Map<number, SavedReplica> {
  const replicas = new Map<number, SavedReplica>();
  const isIntact = tryDecode(() => {
    let validBytes = 0;
    let isComplete = false;
    for (const [block, end] of readBlocks(MAGIC, file, keys, path)) {
      for (const reader = new FieldReader(block); reader.remaining > 0; )
        replayRecord(reader, replicas);
      isComplete ||= block.length === 0;
      validBytes = end;
    }
    return isComplete && !hasBlockAfter(file, validBytes);
  });
  if (isIntact) return replicas;
  throw new InputError(
    `${path} is corrupt; delete it to rejoin the cluster as a new member, which gets the strong ` +
      'keys from the other replicas, if there are any',
  );
}

/** Encodes a complete file. */
export function encodeRaftFile(
  replicas: ReadonlyMap<number, SavedReplica>,
  keys: DataKeys,
  random: Runtime['random'],
): Uint8Array {
  const blocks = new BlockWriter(MAGIC, keys, random);
  const states = [...replicas].map(([shard, it]) => blocks.next([encodeState(shard, it)]));
  return Buffer.concat([blocks.header, ...states, blocks.next([])]);
}

export interface FileStorageDeps extends Pick<Runtime, 'timers' | 'random'> {
  readonly file: AppendFile;
  readonly keys: DataKeys;
  readonly log: Logger;
  readonly setAside?: RaftStorage['setAside'];
  /** The size below which the file is not rewritten. Default: 4 MiB. */
  readonly minRewriteBytes?: number | undefined;
  readonly isDiskHung?: () => boolean;
}

/** One operation on the file. */
type Write = (done: (error?: unknown) => void) => void;

export class FileStorage implements RaftStorage {
  readonly recovered: Map<number, SavedReplica>;
  readonly #deps: FileStorageDeps;
  #replicas: ReadonlyMap<number, () => SavedReplica>;
  /** The first byte of a record is its shard. */
  #records: Uint8Array[] = [];
  readonly #writer = new FieldWriter();
  #waitingUpdateBytes = 0;
  /** The status for the last write, if it failed. */
  #writeFailure = 0;
  #callbacks: (() => void)[] = [];
  /** Undefined while the file cannot be appended to. */
  #current: BlockWriter | undefined;
  #replacement: { readonly blocks: BlockWriter; readonly shards: Set<number> } | undefined;
  #rewriteAtBytes = 0;
  #isWriting = false;
  #isClosed = false;
  #onOpen: (() => void) | undefined;

  constructor(deps: FileStorageDeps, recovered: Map<number, SavedReplica>) {
    this.#deps = deps;
    this.recovered = recovered;
    this.#replicas = new Map([...recovered].map(([shard, replica]) => [shard, () => replica]));
  }

  get failure(): number {
    const isStalled = this.#waitingUpdateBytes > MAX_WAITING_UPDATE_BYTES;
    return this.#writeFailure || (isStalled || this.#deps.isDiskHung?.() ? STATUS.DISK_FAILED : 0);
  }

  /** Calls back, perhaps more than once, when the first rewrite has succeeded or failed. */
  whenOpen(callback: () => void): void {
    this.#onOpen = callback;
    this.whenSynced(callback);
  }

  track(replicas: readonly (() => SavedReplica)[]): void {
    this.#replicas = new Map(replicas.entries());
  }

  saveState(shard: number, replica: SavedReplica): void {
    this.#records.push(encodeState(shard, replica));
  }

  saveUpdate(shard: number, update: StateUpdate): void {
    const writer = this.#writer;
    writer.clear();
    writer.u8(shard);
    writer.u8(RECORD.update);
    stateUpdateCodec.write(writer, update);
    this.#records.push(Buffer.from(writer.view()));
    this.#waitingUpdateBytes += writer.length;
  }

  setAside(dumps: readonly Uint8Array[]): string | undefined {
    return this.#deps.setAside?.(dumps);
  }

  whenSynced(callback: () => void): void {
    const isSynced = !this.#isWriting && this.#records.length === 0 && this.#current !== undefined;
    if (isSynced && this.#callbacks.length === 0) callback();
    else this.#callbacks.push(callback);
  }

  flush(): void {
    if (this.#isWriting || this.#isClosed) return;
    const { file } = this.#deps;
    const current = this.#current;
    const records = this.#records.splice(0);
    this.#waitingUpdateBytes = 0;
    // Without a usable file, nothing is durable before the replacement is complete.
    const callbacks = current === undefined ? [] : this.#callbacks.splice(0);
    const append: Write[] = [];
    if (current !== undefined && records.length > 0) {
      const block = current.next(records);
      append.push((done) => file.append(block, done));
    }
    const isRewriting = current === undefined || current.bytes >= this.#rewriteAtBytes;
    const rewrite = isRewriting ? this.#continueRewrite(records) : [];
    this.#isWriting = true;
    this.#run(append, callbacks, () => {
      for (const callback of callbacks) callback();
      this.#run(rewrite, [], () => {
        this.#isWriting = false;
        if (isRewriting || this.#records.length + this.#callbacks.length > 0) this.flush();
      });
    });
  }

  /** The state must be captured now: `records` are all that has been saved up to this moment. */
  #continueRewrite(records: readonly Uint8Array[]): Write[] {
    const { file, keys, random, minRewriteBytes = MIN_REWRITE_BYTES } = this.#deps;
    const writes: Write[] = [];
    if (this.#replacement === undefined) {
      const blocks = new BlockWriter(MAGIC, keys, random);
      this.#replacement = { blocks, shards: new Set() };
      writes.push((done) => file.createReplacement(blocks.header, done));
    }
    const { blocks, shards } = this.#replacement;
    const copied = records.filter(([shard = 0]) => shards.has(shard));
    const [next, ...later] = [...this.#replicas].filter(([shard]) => !shards.has(shard));
    if (next !== undefined) {
      shards.add(next[0]);
      copied.push(encodeState(next[0], next[1]()));
    }
    const added = copied.length > 0 ? [blocks.next(copied)] : [];
    if (later.length === 0) added.push(blocks.next([]));
    for (const block of added) writes.push((done) => file.appendToReplacement(block, done));
    if (later.length > 0) return writes;
    const adopt: Write = (done) => {
      this.#current = blocks;
      this.#replacement = undefined;
      this.#rewriteAtBytes = blocks.bytes + Math.max(blocks.bytes, minRewriteBytes);
      if (this.#writeFailure !== 0) this.#deps.log.info({}, 'the Raft log can be written again');
      this.#writeFailure = 0;
      done();
    };
    return [...writes, (done) => file.commitReplacement(done), adopt];
  }

  /** After a failure, `callbacks` wait for the next attempt and `then` is not called. */
  #run([write, ...rest]: readonly Write[], callbacks: (() => void)[], then: () => void): void {
    if (write === undefined) then();
    else {
      write((error) => {
        if (error === undefined) this.#run(rest, callbacks, then);
        else this.#onFailure(error, callbacks);
      });
    }
  }

  /** The end of the file is in doubt, but the state in memory is not: write all of it again. */
  #onFailure(error: unknown, callbacks: readonly (() => void)[]): void {
    const { log, timers } = this.#deps;
    if (this.#writeFailure === 0) {
      const message =
        'failed to write the Raft log; strong writes need the other nodes until it works';
      log.error({ reason: messageOf(error) }, message);
    }
    this.#writeFailure = isResourceExhausted(error) ? STATUS.DISK_FULL : STATUS.DISK_FAILED;
    this.#onOpen?.();
    this.#callbacks.unshift(...callbacks);
    this.#current = undefined;
    this.#replacement = undefined;
    const retry = (): void => {
      this.#isWriting = false;
      this.flush();
    };
    timers.after(RETRY_MS, retry).unref();
  }

  /** Stops writing. A final empty block lets the next start tell damage from a torn write. */
  close(done: () => void): void {
    this.#isClosed = true;
    const { file } = this.#deps;
    if (this.#isWriting || this.#current === undefined) file.close(done);
    else file.append(this.#current.next([]), () => file.close(done));
  }
}
