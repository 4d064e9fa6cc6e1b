/**
 * `POST /cache/backup`: streams every item while the thread keeps serving.
 *
 * A backup is an ordinary pipeline session. It walks the store, and sends each page of records
 * before requesting the next, one page per event loop iteration. A walk returns every key that
 * exists for its whole duration, and each record is atomic. So the backup contains every write
 * acknowledged before the request; a key modified meanwhile appears as it was at some instant
 * during the backup. A backup of the cluster gets its items from `clusterItems.ts` instead. The
 * durable databases precede the cache, and each is copied as of one moment
 * (`pointInTimeReader.ts`). The strong keys follow it, one shard at a time.
 *
 *   walk ─▶ page ─┬ records ────────────────────────────┬▶ blocks ─▶ client
 *                 └ keys (large or on disk) ─▶ gets ────┘            paused under backpressure
 */

import { ALL_DATABASES } from '../../base/databases.js';
import { messageOf } from '../../base/errors.js';
import { ignore } from '../../base/ignore.js';
import { withResolvers } from '../../base/promises.js';
import type { Runtime } from '../../base/runtime.js';
import { sleep, type Timer } from '../../base/timers.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import { recordOfResponse } from '../../persistence/format/record.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { Session } from '../../pipeline/sessions/session.js';
import { PAGE_HEADER_BYTES, walkRequest } from '../../pipeline/walk.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { nextPartCursor, readPartRequest } from '../../protocol/parts.js';
import { encodeRequest } from '../../protocol/request.js';
import { RequestReader } from '../../protocol/requestReader.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import { FLAG_PEEK, FLAG_WITH_EXPIRY, FLAG_WITH_META, OP_GET } from '../../protocol/wire.js';
import { BACKUP } from '../../security/principal.js';
import { FETCH_KEYS } from './listedKey.js';
import type { PointInTimeReader } from './pointInTimeReader.js';
import { MAX_RESTARTS } from './sourceNodes.js';
import type { ReplyStream } from './streams.js';
import { firstSelected, readShard, type ShardSelection } from './strongShards.js';

/** How long a client may stop reading. It may be blocked on a disk or a downstream consumer. */
export const MAX_PAUSE_MS = 600_000;
/** The delay while the store has no free snapshot. */
const BUSY_RETRY_MS = 100;
/** Written per event loop iteration, so that other sessions on the thread are not delayed. */
const SHARD_PAGE_BYTES = 64 * 1024;

/** A local request goes to this node's store. */
type Path = 'local' | 'routed';

export interface BackupContents {
  /** The whole cluster's items as merges. Without them, the backup has those of this node. */
  readonly clusterItems: AsyncIterable<Uint8Array[]> | undefined;
  /** Its databases are not among the other items. */
  readonly durable?: PointInTimeReader;
  readonly shards: ShardSelection;
}

export interface BackupDeps extends BackupContents, Pick<Runtime, 'clock' | 'timers'> {
  readonly pipeline: Pipeline;
  readonly salt: Uint8Array;
  /** The first key encrypts the backup. With no keys it is written in plaintext. */
  readonly keys: DataKeys;
  readonly stream: ReplyStream;
  /** Called once, with the error if the backup is incomplete. */
  readonly done: (failure: Error | undefined) => void;
}

export class Backup extends Session {
  readonly #deps: BackupDeps;
  readonly #writer: BackupWriter;
  readonly #frame = new FrameWriter();
  readonly #reader = new ResponseReader();
  /** Takes the responses to the frame in flight. */
  #onResponse: (response: ResponseReader) => void = ignore;
  /** Ends the wait in `#nextTurn`. */
  #proceed: () => void = ignore;
  #pendingResponses = 0;
  #backpressured = false;
  #ended = false;
  #pauseTimer: Timer | undefined;

  constructor(deps: BackupDeps) {
    super(BACKUP);
    this.#deps = deps;
    const send = (bytes: Uint8Array): void => {
      if (!deps.stream.write(bytes)) this.#onBackpressure();
    };
    this.#writer = new BackupWriter(deps.salt, deps.clock.nowMs(), send, deps.keys);
  }

  /** An error goes to `done`. The promise of a backup that is stopped never settles. */
  async run(): Promise<void> {
    const { pipeline, clusterItems, shards, stream } = this.#deps;
    pipeline.open(this);
    try {
      await this.#copyDurable();
      await (clusterItems === undefined ? this.#copyStore() : this.#copyCluster(clusterItems));
      for (let shard = firstSelected(shards, 0); shard !== undefined; ) {
        const next = await this.#copyShard(shard);
        shard = next === 0 ? undefined : firstSelected(shards, next);
      }
      this.#writer.finish();
      stream.end();
      this.#end(undefined);
    } catch (error) {
      this.stop(messageOf(error));
    }
  }

  async #copyDurable(): Promise<void> {
    for await (const page of this.#deps.durable?.pages() ?? []) {
      this.#writer.putPage(page);
      this.#writer.flush(page.length === 0);
      await this.#nextTurn();
    }
  }

  async #copyStore(): Promise<void> {
    const databases = ALL_DATABASES & ~(this.#deps.durable?.databases ?? 0);
    let cursor = 0n;
    let keys: Uint8Array[] = [];
    const onPage = (response: ResponseReader): void => {
      if (response.status !== STATUS.OK)
        throw new Error(`SCAN failed with status ${response.status}`);
      cursor = response.cursor() ?? 0n;
      keys = this.#writer.putPage(
        response.bytes.subarray(response.bodyAt + PAGE_HEADER_BYTES, response.bodyEnd),
      );
    };
    do {
      this.#onResponse = onPage;
      await this.#submit(walkRequest({ databases }, { kind: 'puts' }, cursor), 1, 'local');
      while (keys.length > 0) await this.#copyKeys(keys.splice(0, FETCH_KEYS));
    } while (cursor !== 0n);
  }

  /** A GET's request id is the index of its key. */
  async #copyKeys(keys: readonly Uint8Array[]): Promise<void> {
    const flags = FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY;
    this.#frame.clear();
    for (const [id, key] of keys.entries())
      encodeRequest(this.#frame, { id, opcode: OP_GET, flags, key });
    const oversized: Uint8Array[] = [];
    this.#onResponse = (response) => {
      const key = keys[response.id] as Uint8Array;
      if (response.status === STATUS.TOO_LARGE) oversized.push(key);
      else this.#put(key, response);
    };
    await this.#submit(this.#frame.frame(), keys.length, 'local');
    for (const key of oversized) await this.#copyParts(key);
  }

  async #copyParts(key: Uint8Array): Promise<void> {
    let cursor = 0n;
    let restarts = 0;
    let mustOpen = false;
    this.#onResponse = (response) => {
      const { status } = response;
      mustOpen = status === STATUS.BUSY || (status === STATUS.TIMEOUT && restarts++ < MAX_RESTARTS);
      if (!mustOpen) this.#put(key, response);
      cursor = nextPartCursor(response);
    };
    do {
      if (mustOpen) await sleep(this.#deps.timers, BUSY_RETRY_MS);
      if (this.#ended) throw new Error('the backup has been stopped');
      await this.#submit(readPartRequest(key, cursor), 1, 'local');
    } while (mustOpen || cursor !== 0n);
  }

  #put(key: Uint8Array, response: ResponseReader): void {
    // The key was removed after the walk.
    if (response.status === STATUS.NOT_FOUND) return;
    if (response.status !== STATUS.OK) throw new Error(`GET failed with status ${response.status}`);
    const record = recordOfResponse(key, response);
    this.#writer.put(record, key, record.value);
  }

  async #copyCluster(batches: AsyncIterable<Uint8Array[]>): Promise<void> {
    await this.#nextTurn();
    for await (const batch of batches) {
      if (!this.#ended) {
        for (const frame of batch) this.#writer.putMerges(frame);
        // The next batch may take long.
        this.#writer.flush();
      }
      await this.#nextTurn();
    }
    await this.#nextTurn();
  }

  /** Holds the shard in memory meanwhile. Resolves to the next shard, or to 0 after the last. */
  async #copyShard(shard: number): Promise<number> {
    const snapshot = await readShard(shard, (request) => this.#request(request));
    // Counting the TTLs from after the snapshot never shortens them.
    const nowMs = this.#deps.clock.nowMs();
    const bytes = snapshot.bytes.subarray(snapshot.bodyAt, snapshot.bodyEnd);
    let pageAt = 0;
    for (const keys = new RequestReader(bytes); keys.next(); ) {
      this.#writer.putStrong(bytes, keys, nowMs);
      if (keys.end - pageAt < SHARD_PAGE_BYTES && keys.end < bytes.length) continue;
      pageAt = keys.end;
      await this.#nextTurn();
    }
    return Number(snapshot.cursor() ?? 0);
  }

  #onBackpressure(): void {
    if (this.#backpressured) return;
    this.#backpressured = true;
    this.#pauseTimer = this.#deps.timers.after(MAX_PAUSE_MS, () =>
      this.stop('the client stopped reading'),
    );
  }

  /** Resumes the backup once the client's output buffer has drained. */
  onDrain(): void {
    if (!this.#backpressured || this.#ended) return;
    this.#backpressured = false;
    this.#pauseTimer?.cancel();
    this.#deps.pipeline.resume(this);
    this.#scheduleTurn();
  }

  /** Aborts the backup. */
  stop(reason: string): void {
    this.#end(new Error(reason));
  }

  #end(failure: Error | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#pauseTimer?.cancel();
    this.#deps.durable?.stop();
    this.#deps.pipeline.close(this);
    this.#deps.done(failure);
  }

  /** Resolves to a copy of the response. */
  async #request(request: Uint8Array): Promise<ResponseReader> {
    const { promise, resolve } = withResolvers<ResponseReader>();
    this.#onResponse = (response) => resolve(response.copy());
    await this.#submit(request, 1, 'routed');
    return promise;
  }

  #submit(frame: Uint8Array, requests: number, path: Path): Promise<void> {
    const { pipeline } = this.#deps;
    this.#pendingResponses = requests;
    if (path === 'routed') pipeline.submit(this, frame);
    else {
      pipeline.submitLocal(this, frame);
      pipeline.flush();
    }
    return this.#nextTurn();
  }

  override get isBackpressured(): boolean {
    return this.#backpressured;
  }

  override overflow(): void {
    this.stop('a page of keys exceeds the limit on pipelined bytes');
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#ended) return false;
    try {
      if (closeCode !== 0)
        throw new Error(`the core closed the backup session with code ${closeCode}`);
      this.#reader.reset(responses);
      for (; this.#reader.next(); this.#pendingResponses--) this.#onResponse(this.#reader);
      this.#reader.release();
      this.#scheduleTurn();
    } catch (error) {
      this.stop(messageOf(error));
    }
    return this.#backpressured;
  }

  /** Waits for all responses, for the client to read, and for another event loop iteration. */
  #nextTurn(): Promise<void> {
    return new Promise((resolve) => {
      this.#proceed = resolve;
      this.#scheduleTurn();
    });
  }

  #scheduleTurn(): void {
    if (this.#backpressured || this.#pendingResponses > 0) return;
    const proceed = this.#proceed;
    this.#deps.timers.soon(() => this.#ended || proceed());
  }
}
