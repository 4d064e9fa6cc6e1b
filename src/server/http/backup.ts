/**
 * `POST /cache/backup`: every item, as a stream, while the thread goes on serving.
 *
 * The backup is a party like any other: it scans a page of keys, gets their items, and sends them
 * on before it asks for the next page, one page in a turn of the event loop. A scan finds every key
 * that is there all the time, and a get is one instant; so what was confirmed before the request is
 * in, unless it was changed meanwhile, and then as it was at some instant of the backup.
 *
 *   scan ─▶ page of keys ─▶ gets ─▶ records ─▶ blocks ─▶ client      paused while it does not read
 *     ▲                                   │
 *     └──────────── next page ◀───────────┘
 */
import type { Clock } from '../../base/clock.js';
import type { Timer, Timers } from '../../base/timers.js';
import { BackupWriter } from '../../persistence/backup/backupWriter.js';
import type { DataKeys } from '../../persistence/disk/dataKeys.js';
import type { Gather } from '../../pipeline/executor.js';
import { Party } from '../../pipeline/session.js';
import { ResponseReader } from '../../protocol/answerReader.js';
import { FrameWriter } from '../../protocol/frameWriter.js';
import { encodeRequest } from '../../protocol/request.js';
import { decodeRawScanPage } from '../../protocol/scanPage.js';
import { STATUS } from '../../protocol/status.js';
import {
  FLAG_CURSOR,
  FLAG_LIMIT,
  FLAG_PEEK,
  FLAG_WITH_META,
  OP_GET,
  OP_SCAN,
} from '../../protocol/wire.js';
import type { ReplyStream } from './exchange.js';

/** Keys of a page: few enough that others on the thread hardly notice. */
const PAGE_KEYS = 256;
/** A client may read nothing for so long: perhaps it waits for a disk, or for who reads from it. */
const MOST_PAUSE_MS = 600_000;
/** So often the connection is told to wait for it. */
const WAIT_MS = 4_000;

/** What a backup works with. */
export interface BackupDeps {
  readonly gather: Gather;
  /** Grants that include peeking. */
  readonly grants: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly salt: Uint8Array;
  /** The key that it is encrypted with is the first; without any it is not. */
  readonly keys: DataKeys;
  readonly stream: ReplyStream;
  /** It has ended; with everything, or because something went wrong. */
  readonly done: (failure: Error | undefined) => void;
}

/** One backup on its way; see the top of this file. */
export class Backup extends Party {
  readonly #deps: BackupDeps;
  readonly #writer: BackupWriter;
  readonly #frame = new FrameWriter();
  readonly #reader = new ResponseReader();
  /** Those of the page; a get has the place of its key as its id. */
  #keys: readonly Uint8Array[] = [];
  #cursor = 0n;
  /** What was asked last is a page of keys, not their items. */
  #scanned = false;
  /** Answers that are still to come. */
  #owed = 0;
  /** The client does not read as fast. */
  #choked = false;
  #over = false;
  #patience: Timer | undefined;

  constructor(deps: BackupDeps) {
    super();
    this.grants = deps.grants;
    this.#deps = deps;
    const send = (bytes: Uint8Array): void => {
      if (!deps.stream.write(bytes)) this.#choke();
    };
    this.#writer = new BackupWriter(deps.salt, deps.clock.nowMs(), send, deps.keys);
  }

  /** Begins. */
  start(): void {
    this.#deps.gather.join(this);
    this.#scan();
  }

  #choke(): void {
    if (this.#choked) return;
    this.#choked = true;
    let pausedMs = 0;
    this.#patience = this.#deps.timers.every(WAIT_MS, () => {
      pausedMs += WAIT_MS;
      if (pausedMs < MOST_PAUSE_MS) this.#deps.stream.wait();
      else this.#end(new Error('the client does not read'));
    });
  }

  /** The client can take more. */
  onRoom(): void {
    if (!this.#choked || this.#over) return;
    this.#choked = false;
    this.#patience?.cancel();
    this.#deps.gather.resume(this);
    if (this.#owed === 0) this.#soon();
  }

  /** The client has gone. */
  stop(): void {
    this.#end(new Error('the client has gone'));
  }

  #end(failure: Error | undefined): void {
    if (this.#over) return;
    this.#over = true;
    this.#patience?.cancel();
    this.#deps.gather.leave(this);
    this.#deps.done(failure);
  }

  #scan(): void {
    const flags = FLAG_CURSOR | FLAG_LIMIT;
    this.#frame.clear();
    const fields = { cursor: this.#cursor, limit: PAGE_KEYS, key: '' };
    encodeRequest(this.#frame, { id: 0, opcode: OP_SCAN, flags, ...fields });
    this.#scanned = true;
    this.#submit(1);
  }

  #get(): void {
    const flags = FLAG_PEEK | FLAG_WITH_META;
    this.#frame.clear();
    this.#keys.forEach((key, id) => {
      encodeRequest(this.#frame, { id, opcode: OP_GET, flags, key });
    });
    this.#scanned = false;
    this.#submit(this.#keys.length);
  }

  #submit(requests: number): void {
    this.#owed = requests;
    this.#deps.gather.submit(this, this.#frame.frame());
    this.#deps.gather.run();
  }

  override get choked(): boolean {
    return this.#choked;
  }

  override ease(): void {
    // Reads wait for no disk.
  }

  override overflow(): void {
    this.#end(new Error('a page of keys is longer than what a connection may have waiting'));
  }

  override deliver(responses: Uint8Array, closeCode: number): boolean {
    if (this.#over) return false;
    try {
      if (closeCode !== 0) throw new Error(`the core closed a backup with ${closeCode}`);
      this.#reader.reset(responses);
      while (this.#reader.next()) this.#take(this.#reader);
      this.#reader.release();
      if (this.#owed === 0 && !this.#choked) this.#soon();
    } catch (error) {
      this.#end(error instanceof Error ? error : new Error(String(error)));
    }
    return this.#choked;
  }

  #take(response: ResponseReader): void {
    this.#owed--;
    if (response.opcode === OP_SCAN) {
      if (response.status !== STATUS.OK) throw new Error(`a scan ended with ${response.status}`);
      this.#cursor = response.cursor() ?? 0n;
      this.#keys = decodeRawScanPage(response.bytes, response.bodyAt, response.bodyEnd);
      return;
    }
    const key = this.#keys[response.id];
    // What is gone by now is no item any more.
    if (key === undefined || response.status === STATUS.NOT_FOUND) return;
    if (response.status !== STATUS.OK) throw new Error(`a read ended with ${response.status}`);
    const ttlMs = response.ttlMs();
    const expiryMs = ttlMs === undefined ? 0 : this.#deps.gather.nowMs + ttlMs;
    const version = response.version() ?? 0n;
    const fields = { kind: 'put', encoding: response.encoding, version, expiryMs } as const;
    const value = response.bytes.subarray(response.bodyAt, response.bodyEnd);
    this.#writer.put(fields, key, value);
  }

  /** Goes on in the next turn of the event loop. */
  #soon(): void {
    this.#deps.timers.soon(() => {
      if (!this.#over) this.#step();
    });
  }

  #step(): void {
    if (this.#choked || this.#owed > 0) return;
    if (this.#scanned && this.#keys.length > 0) this.#get();
    else if (this.#cursor !== 0n) this.#scan();
    else {
      this.#writer.finish();
      this.#deps.stream.end();
      this.#end(undefined);
    }
  }
}
