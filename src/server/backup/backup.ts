/**
 * `POST /cache/backup`: streams every item while the thread keeps serving.
 *
 * A backup is an ordinary pipeline session. It scans a page of keys, reads their items and sends
 * them before requesting the next page, one page per event loop iteration. A scan returns every key
 * that exists for its whole duration, and each read is atomic. So the backup contains every write
 * acknowledged before the request; a key modified meanwhile appears as it was at some instant
 * during the backup. A backup of the cluster gets its items from `clusterItems.ts` instead. The
 * strong keys follow the cache, one shard at a time.
 *
 *   scan ─▶ page of keys ─▶ gets ─▶ records ─▶ blocks ─▶ client      paused under backpressure
 *     ▲                                   │
 *     └──────────── next page ◀───────────┘
 */

import type { Clock } from '../../base/clock.js';
import { messageOf } from '../../base/errors.js';
import type { Timer, Timers } from '../../base/timers.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { DataKeys } from '../../persistence/disk/encryption.js';
import type { Pipeline } from '../../pipeline/pipeline.js';
import { entriesOf } from '../../pipeline/scan.js';
import { Session } from '../../pipeline/session.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { ResponseReader } from '../../protocol/responseReader.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_PEEK,
  FLAG_WITH_EXPIRY,
  FLAG_WITH_META,
  OP_DUMP_SHARD,
  OP_GET,
  OP_SCAN,
} from '../../protocol/wire.js';
import { BACKUP } from '../../security/principal.js';
import type { BackupItem } from './clusterItems.js';
import { liveKeysRequest } from './sourceNodes.js';
import type { ReplyStream } from './streams.js';
import { ShardCopier, type ShardSelection } from './strongShards.js';

/** How long a client may stop reading. It may be blocked on a disk or a downstream consumer. */
const MAX_PAUSE_MS = 600_000;

export interface BackupContents {
  /** The items of the whole cluster. Without them, the backup has those of this node. */
  readonly clusterItems: AsyncIterator<BackupItem[]> | undefined;
  readonly shards: ShardSelection;
}

export interface BackupDeps extends BackupContents {
  readonly pipeline: Pipeline;
  readonly clock: Clock;
  readonly timers: Timers;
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
  readonly #shards: ShardCopier;
  /** Undefined once they have all been written. */
  #clusterItems: BackupContents['clusterItems'];
  readonly #frame = new FrameWriter();
  readonly #reader = new ResponseReader();
  /** Keys of the current page. A GET's request id is the index of its key. */
  #keys: readonly Uint8Array[] = [];
  #cursor = 0n;
  /** Whether the last frame submitted was a SCAN rather than GETs. */
  #lastWasScan = false;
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
    this.#shards = new ShardCopier(deps.clock, this.#writer, deps.shards);
    this.#clusterItems = deps.clusterItems;
  }

  start(): void {
    this.#deps.pipeline.open(this);
    if (this.#clusterItems === undefined) this.#scan();
    else this.#scheduleStep();
  }

  #onBackpressure(): void {
    if (this.#backpressured) return;
    this.#backpressured = true;
    this.#pauseTimer = this.#deps.timers.after(MAX_PAUSE_MS, () =>
      this.#end(new Error('the client stopped reading')),
    );
  }

  /** Resumes the backup once the client's output buffer has drained. */
  onDrain(): void {
    if (!this.#backpressured || this.#ended) return;
    this.#backpressured = false;
    this.#pauseTimer?.cancel();
    this.#deps.pipeline.resume(this);
    if (this.#pendingResponses === 0) this.#scheduleStep();
  }

  /** Aborts the backup. */
  stop(reason: string): void {
    this.#end(new Error(reason));
  }

  #end(failure: Error | undefined): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#pauseTimer?.cancel();
    this.#deps.pipeline.close(this);
    this.#deps.done(failure);
  }

  #scan(): void {
    this.#lastWasScan = true;
    this.#submit(liveKeysRequest(this.#cursor), 1);
  }

  #get(): void {
    const flags = FLAG_PEEK | FLAG_WITH_META | FLAG_WITH_EXPIRY;
    this.#frame.clear();
    this.#keys.forEach((key, id) => {
      encodeRequest(this.#frame, { id, opcode: OP_GET, flags, key });
    });
    this.#lastWasScan = false;
    this.#submit(this.#frame.frame(), this.#keys.length);
  }

  #submit(frame: Uint8Array, requests: number): void {
    this.#pendingResponses = requests;
    this.#deps.pipeline.submitLocal(this, frame);
    this.#deps.pipeline.flush();
  }

  override get isBackpressured(): boolean {
    return this.#backpressured;
  }

  override overflow(): void {
    this.#end(new Error('a page of keys exceeds the limit on pipelined bytes'));
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#ended) return false;
    try {
      if (closeCode !== 0)
        throw new Error(`the core closed the backup session with code ${closeCode}`);
      this.#reader.reset(responses);
      while (this.#reader.next()) this.#onResponse(this.#reader);
      this.#reader.release();
      if (this.#pendingResponses === 0 && !this.#backpressured) this.#scheduleStep();
    } catch (error) {
      this.#end(new Error(messageOf(error)));
    }
    return this.#backpressured;
  }

  #onResponse(response: ResponseReader): void {
    this.#pendingResponses--;
    if (response.opcode === OP_DUMP_SHARD) {
      this.#shards.onResponse(response);
      return;
    }
    if (response.opcode === OP_SCAN) {
      if (response.status !== STATUS.OK)
        throw new Error(`SCAN failed with status ${response.status}`);
      this.#cursor = response.cursor() ?? 0n;
      this.#keys = entriesOf({ cursor: this.#cursor, body: response.body() }).map(({ key }) => key);
      return;
    }
    const key = this.#keys[response.id];
    // The key was removed after the scan.
    if (key === undefined || response.status === STATUS.NOT_FOUND) return;
    if (response.status !== STATUS.OK) throw new Error(`GET failed with status ${response.status}`);
    const expiryMs = response.expiryMs();
    const version = response.version() ?? 0n;
    const fields = { kind: 'put', encoding: response.encoding, version, expiryMs } as const;
    const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
    this.#writer.put(fields, key, value);
  }

  #scheduleStep(): void {
    this.#deps.timers.soon(() => {
      if (!this.#ended) this.#step();
    });
  }

  #step(): void {
    if (this.#backpressured || this.#pendingResponses > 0) return;
    if (this.#clusterItems !== undefined) void this.#writeBatch(this.#clusterItems);
    else if (this.#lastWasScan && this.#keys.length > 0) this.#get();
    else if (this.#cursor !== 0n) this.#scan();
    else if (this.#shards.writePage()) this.#scheduleStep();
    else this.#requestShardOrFinish();
  }

  async #writeBatch(items: AsyncIterator<BackupItem[]>): Promise<void> {
    this.#pendingResponses = 1;
    try {
      const batch = await items.next();
      if (this.#ended) return;
      if (batch.done) this.#clusterItems = undefined;
      else for (const { fields, key, value } of batch.value) this.#writer.put(fields, key, value);
      // The next batch may take long.
      this.#writer.flush();
      this.#pendingResponses = 0;
      this.#scheduleStep();
    } catch (error) {
      this.#end(new Error(messageOf(error)));
    }
  }

  #requestShardOrFinish(): void {
    const request = this.#shards.nextRequest();
    if (request === undefined) {
      this.#writer.finish();
      this.#deps.stream.end();
      this.#end(undefined);
      return;
    }
    this.#pendingResponses = 1;
    this.#deps.pipeline.submit(this, request);
  }
}
